package main

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/hostops"
)

// machine describes the host for the report. fsync is the result of fsyncCost, or 0 if it failed.
func machine(fsync time.Duration) map[string]string {
	m := map[string]string{
		"os":    runtime.GOOS + "/" + runtime.GOARCH,
		"cores": fmt.Sprint(runtime.NumCPU()),
		"go":    runtime.Version(),
	}
	if text, err := os.ReadFile("/proc/sys/kernel/osrelease"); err == nil {
		m["kernel"] = strings.TrimSpace(string(text))
	}
	if text, err := os.ReadFile("/proc/loadavg"); err == nil {
		m["load before"], _, _ = strings.Cut(string(text), " ")
	}
	if fsync > 0 {
		m["fsync of 4 KiB"] = fsync.Round(10 * time.Microsecond).String()
	}
	return m
}

// runnable returns the number of threads on the machine that are running or waiting for a CPU, or
// 0 if that is unknown. Unlike the load average, it has no delay and ignores threads that wait for
// a disk, such as those of a member in disk-hang.
func runnable() int {
	text, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return 0
	}
	var average float64
	var threads int
	fmt.Sscanf(string(text), "%f %f %f %d", &average, &average, &average, &threads) // stays 0 if the field is missing

	return max(0, threads-1) // without the calling thread
}

// memory returns the memory limit in bytes for linearizability searches: a third of the
// available memory. It returns 0 if that is unknown, so that the checkers use their default.
func memory() int64 {
	text, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0
	}
	_, free, _ := strings.Cut(string(text), "MemAvailable:")
	var kib int64
	fmt.Sscan(free, &kib) // stays 0 if the field is missing
	return kib << 10 / 3
}

// fsyncs is the number of samples that fsyncCost takes.
const fsyncs = 20

// fsyncCost returns the median time to write and fsync 4 KiB in dir. Unlike the mean, it does not
// make a fast disk look slow after one delay.
func fsyncCost(dir string) (time.Duration, error) {
	took, err := hostops.TimeSyncs(dir, fsyncs)
	if err != nil {
		return 0, err
	}
	slices.Sort(took)
	return took[fsyncs/2], nil
}
