package main

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// fsyncEvents names the tracepoint that fsync and fdatasync pass in each file system. The tracepoints
// of the system calls themselves would slow down every other system call.
var fsyncEvents = map[uint32]string{
	unix.EXT4_SUPER_MAGIC:  "ext4/ext4_sync_file_enter",
	unix.XFS_SUPER_MAGIC:   "xfs/xfs_file_fsync",
	unix.BTRFS_SUPER_MAGIC: "btrfs/btrfs_sync_file",
}

// fsyncTracepoint returns the ID of the tracepoint for the file system of dir.
func fsyncTracepoint(dir string) (uint64, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return 0, err
	}
	event, ok := fsyncEvents[uint32(stat.Type)]
	if !ok {
		return 0, fmt.Errorf("counting fsyncs requires ext4, XFS or Btrfs in %s; choose another directory with -dir", dir)
	}
	text, err := readTracefs("events/" + event + "/id")
	if err != nil {
		return 0, fmt.Errorf("counting fsyncs requires root and tracefs: %w", err)
	}
	return strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
}

// readTracefs reads a file of tracefs through a detached mount, because not every host mounts it.
func readTracefs(name string) ([]byte, error) {
	config, err := unix.Fsopen("tracefs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return nil, err
	}
	defer unix.Close(config)
	if err := unix.FsconfigCreate(config); err != nil {
		return nil, err
	}
	root, err := unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return nil, err
	}
	defer unix.Close(root)
	return os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/%s", root, name))
}

// An fsyncCounter counts the fsync and fdatasync calls of processes. The zero value counts none.
type fsyncCounter struct {
	events []int // a file descriptor per thread, which also counts the threads that it creates
}

// attach adds the calls of a process on the type of file system that holds dir.
func (c *fsyncCounter) attach(pid int, dir string) error {
	tracepoint, err := fsyncTracepoint(dir)
	if err != nil {
		return err
	}
	attr := &unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: tracepoint, Bits: unix.PerfBitInherit}
	return eventually("the fsync counter is attached", func() error {
		var added fsyncCounter
		defer added.close()
		threads := threadsOf(pid)
		for _, thread := range threads {
			event, err := unix.PerfEventOpen(attr, thread, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
			if err != nil {
				return fmt.Errorf("perf_event_open: %w", err)
			}
			added.events = append(added.events, event)
		}
		if !slices.Equal(threads, threadsOf(pid)) { // a new thread may have inherited no event
			return fmt.Errorf("process %d is creating threads", pid)
		}
		c.events = append(c.events, added.events...)
		added.events = nil
		return nil
	})
}

func threadsOf(pid int) (threads []int) {
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // the pattern is valid
	for _, path := range paths {
		thread, _ := strconv.Atoi(filepath.Base(path)) // all names are numbers
		threads = append(threads, thread)
	}
	return threads
}

// read returns the number of calls so far.
func (c *fsyncCounter) read() (calls int64, err error) {
	for _, event := range c.events {
		var value [8]byte
		if _, err := unix.Read(event, value[:]); err != nil {
			return 0, fmt.Errorf("read the fsync counter: %w", err)
		}
		calls += int64(binary.NativeEndian.Uint64(value[:]))
	}
	return calls, nil
}

func (c *fsyncCounter) close() {
	for _, event := range c.events {
		unix.Close(event)
	}
}
