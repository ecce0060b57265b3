package main

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// cpuTime reads the CPU clock of a process. It has nanosecond resolution, whereas the times in
// /proc/PID/stat advance in steps of 10 ms.
func cpuTime(pid int) (time.Duration, error) {
	const schedulerClock = 2 // CPUCLOCK_SCHED, as in clock_getcpuclockid(3)
	var t unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|schedulerClock), &t); err != nil {
		return 0, fmt.Errorf("read the CPU clock of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}

// childProcesses returns the running children of this process, whose data is in dir.
func childProcesses(dir string) (processes, error) {
	children := processes{dir: dir}
	entries, err := os.ReadDir("/proc")
	for _, entry := range entries {
		status := "/proc/" + entry.Name() + "/status"
		pid, nameErr := strconv.Atoi(entry.Name())
		parent, parentErr := procValue(status, "PPid")
		_, memoryErr := procValue(status, "VmRSS") // a process that has exited has none
		if cmp.Or(nameErr, parentErr, memoryErr) == nil && int(parent) == os.Getpid() {
			children.pids = append(children.pids, pid)
		}
	}
	return children, err
}

func usageOfPID(pid int) (usage, error) {
	var u usage
	proc := fmt.Sprintf("/proc/%d/", pid)
	stat, err := os.ReadFile(proc + "stat")
	if err != nil {
		return u, err
	}
	// The name in parentheses may hold anything; field 3 follows it.
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	u.stopped = fields[0] == "T"
	if u.cpu, err = cpuTime(pid); err != nil {
		return u, err
	}
	if u.resident, err = procValue(proc+"status", "VmRSS"); err != nil {
		return u, err
	}
	u.resident <<= 10 // kB
	u.peakResident, err = procValue(proc+"status", "VmHWM")
	if err != nil {
		return u, err
	}
	u.peakResident <<= 10
	if u.threads, err = procValue(proc+"status", "Threads"); err != nil {
		return u, err
	}
	if u.written, err = procValue(proc+"io", "wchar"); err != nil {
		return u, err
	}
	if u.stored, err = procValue(proc+"io", "write_bytes"); err != nil {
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
