package main

import (
	"time"

	"nsqraft/interop/host"
)

// usage is the resource usage of a process.
type usage struct {
	cpu           time.Duration
	resident      int64 // bytes of memory
	peakResident  int64
	read, written int64 // bytes by system calls: sockets, files, logs
	stored        int64 // bytes that it has caused to be written to disks
	threads       int64
	stopped       bool // by SIGSTOP
}

// usageOf returns the resource usage of p so far.
func usageOf(p *host.Process) (usage, error) {
	if err := p.Alive(); err != nil {
		return usage{}, err
	}
	return usageOfPID(p.PID())
}

// since returns the difference between u and earlier.
func (u usage) since(earlier usage) usage {
	return usage{
		cpu:      u.cpu - earlier.cpu,
		resident: u.resident - earlier.resident,
		read:     u.read - earlier.read,
		written:  u.written - earlier.written,
	}
}
