// Package capped provides ext4 volumes with the limits of a cloud volume: operations and bytes per second.
//
// A volume is a loop device on a file that this process serves with FUSE. The limits therefore apply to all
// I/O, including the kernel's writeback and the journal. Requests are served in order of arrival, and a
// flush is free. The package requires Linux 5.16, root and mkfs.ext4.
package capped

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"

	"nsqraft/internal/admin/hostops"
)

// A Volume is a block device with an ext4 file system. It can be passed to another process as JSON.
type Volume struct {
	Path    string // of the block device
	Control string // path of the file that holds the control block
}

// Mount creates dir and mounts v there. The caller must not be the process that called With: if that
// process were killed during its own I/O, it would wait for itself forever.
func (v Volume) Mount(dir string) error {
	if err := os.Mkdir(dir, 0o755); err != nil {
		return err
	}
	return hostops.Run("mount", "-t", "ext4", v.Path, dir)
}

// Volumes are the volumes of one call of With.
type Volumes []Volume

// Enforce applies the limits while load runs. At other times the volumes have none, so that the preparation
// and the cleanup of a test are fast.
func (vs Volumes) Enforce(load func() error) error {
	err := vs.each(func(c *control) { c.enforced.Store(true) })
	if err == nil {
		err = load()
	}
	return errors.Join(err, vs.each(func(c *control) { c.enforced.Store(false) }))
}

// Usage counts reads and writes.
type Usage struct{ Operations, Bytes int64 }

// Since returns the difference between u and earlier.
func (u Usage) Since(earlier Usage) Usage {
	return Usage{u.Operations - earlier.Operations, u.Bytes - earlier.Bytes}
}

// Usage returns the sums over all volumes since their creation.
func (vs Volumes) Usage() (sum Usage, err error) {
	err = vs.each(func(c *control) {
		sum.Operations += c.operations.Load()
		sum.Bytes += c.bytes.Load()
	})
	return sum, err
}

func (vs Volumes) each(use func(*control)) error {
	for _, v := range vs {
		if err := v.withControl(use); err != nil {
			return err
		}
	}
	return nil
}

// A control block is memory that the server of a Volume shares with the processes that use it.
type control struct {
	operations, bytes atomic.Int64
	enforced          atomic.Bool
}

const controlSize = int(unsafe.Sizeof(control{}))

// withControl maps the control block until use returns.
func (v Volume) withControl(use func(*control)) error {
	f, err := os.OpenFile(v.Control, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()

	memory, err := syscall.Mmap(int(f.Fd()), 0, controlSize, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return fmt.Errorf("map %s: %w", v.Control, err)
	}
	use((*control)(unsafe.Pointer(&memory[0])))
	return syscall.Munmap(memory)
}
