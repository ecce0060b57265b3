// Package hostops has the operations on the local host that the tools, the drills and the benchmarks share: it
// runs system programs, times fsyncs, freezes file systems and creates TAP interfaces.
package hostops

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"time"
)

// Run runs a program to completion. An error includes its output.
func Run(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, bytes.TrimSpace(out))
	}
	return nil
}

// TimeSyncs returns the durations of n synced 4 KiB appends to a temporary file in dir.
func TimeSyncs(dir string, n int) (took []time.Duration, err error) {
	f, err := os.CreateTemp(dir, ".nsqraft-fsync-*")
	if err != nil {
		return nil, err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	block := make([]byte, 4<<10)
	for range n {
		begun := time.Now()
		if _, err := f.Write(block); err != nil {
			return nil, err
		}
		if err := f.Sync(); err != nil {
			return nil, err
		}
		took = append(took, time.Since(begun))
	}
	return took, nil
}
