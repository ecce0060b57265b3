package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"nsqraft/interop/host"
)

// clockTick is the unit of CPU times in /proc on all common Linux architectures.
const clockTick = 10 * time.Millisecond

// usageOf returns the resource usage of p so far.
func usageOf(p *host.Process) (usage, error) {
	var u usage
	proc := fmt.Sprintf("/proc/%d/", p.PID())
	stat, err := os.ReadFile(proc + "stat")
	if err != nil {
		return u, err
	}
	// The name in parentheses may hold anything; field 3 follows it.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	u.stopped = fields[0] == "T"
	for _, field := range fields[11:13] { // utime, stime
		ticks, err := strconv.Atoi(field)
		if err != nil {
			return u, fmt.Errorf("read %sstat: %w", proc, err)
		}
		u.cpu += time.Duration(ticks) * clockTick
	}
	if u.resident, err = procValue(proc+"status", "VmRSS"); err != nil {
		return u, err
	}
	u.resident <<= 10 // kB
	if u.written, err = procValue(proc+"io", "wchar"); err != nil {
		return u, err
	}
	u.read, err = procValue(proc+"io", "rchar")
	return u, err
}

// procValue returns the number after "key:" in a /proc file.
func procValue(path, key string) (int64, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, key+":"); ok {
			return strconv.ParseInt(strings.Fields(value)[0], 10, 64)
		}
	}
	return 0, fmt.Errorf("%s has no %s", path, key)
}

// loadAverage returns the one-minute load average.
func loadAverage() string {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return "unknown"
	}
	return strings.Fields(string(text))[0]
}
