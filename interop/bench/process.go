package main

import (
	"fmt"
	"path/filepath"
	"time"

	"nsqraft/interop/host"
)

// readyTimeout limits each wait for a daemon. It is long, because it only has to distinguish a
// broken daemon from a slow machine.
const readyTimeout = time.Minute

// newProcess prepares a daemon, which does not outlive the bench.
func (b *bench) newProcess(name, bin string, args ...string) *host.Process {
	p := &host.Process{Name: name, Bin: bin, Args: args, Log: b.path(name + ".log")}
	b.procs = append(b.procs, p)
	return p
}

// path returns a unique path in this run's directory.
func (b *bench) path(name string) string {
	b.paths++
	return filepath.Join(b.temp, fmt.Sprintf("%03d-%s", b.paths, name))
}

// anyPath returns the pattern of all paths that path has returned for name.
func (b *bench) anyPath(name string) string { return filepath.Join(b.temp, "*-"+name) }

// killAll kills all processes that the bench has started.
func (b *bench) killAll() {
	for _, p := range b.procs {
		p.Kill()
	}
	b.procs = nil
}

// eventually calls check until it returns nil or readyTimeout is over.
func eventually(what string, check func() error) error {
	return host.Eventually(readyTimeout, what, check)
}
