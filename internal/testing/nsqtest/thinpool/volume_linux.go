package thinpool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"nsqraft/internal/admin/hostops"
	"nsqraft/internal/fsutil"
)

// A Volume is a file system that is mounted at Dir until the test ends. Its methods fail the test on an error.
type Volume struct {
	Dir string

	t       testing.TB
	pool    string // the mount point of the tmpfs
	options string // of mount
	size    int64  // in bytes
	limit   string // the sysfs file with the loop device's largest request; empty unless the pool is exhausted
	before  []byte // its earlier content
}

// NewExt4 returns a 64 MiB ext4 volume. It skips the test if it cannot create one.
func NewExt4(t testing.TB) *Volume {
	t.Helper()
	return newVolume(t, 64<<20, "loop,commit=600", "mkfs.ext4", "-q", "-b4096", "-Elazy_itable_init=0,lazy_journal_init=0")
}

// NewXFS is like NewExt4 for an XFS volume of the smallest size, 300 MiB.
func NewXFS(t testing.TB) *Volume {
	t.Helper()
	return newVolume(t, 300<<20, "loop,nouuid", "mkfs.xfs", "-q")
}

func newVolume(t testing.TB, size int64, options string, mkfs ...string) *Volume {
	t.Helper()
	v := &Volume{Dir: t.TempDir(), t: t, pool: t.TempDir(), options: options, size: size}
	if err := unix.Mount("nsqraft-test", v.pool, "tmpfs", 0, ""); err != nil {
		t.Skipf("needs root: %v", err)
	}
	t.Cleanup(func() {
		defer unix.Unmount(v.pool, unix.MNT_DETACH) // the removal of the directory reports a failure
		defer unix.Unmount(v.Dir, unix.MNT_DETACH)  // it may not be mounted
		v.Extend()
	})

	v.must(errors.Join(os.WriteFile(v.image(), nil, 0o600), os.Truncate(v.image(), size)))
	err := hostops.Run(mkfs[0], append(mkfs[1:], v.image())...)
	if err == nil {
		err = v.mount()
	}
	if err != nil {
		t.Skipf("needs %s and a loop device: %v", mkfs[0], err)
	}
	return v
}

func (v *Volume) must(err error) {
	v.t.Helper()
	if err != nil {
		v.t.Fatal(err)
	}
}

func (v *Volume) image() string { return filepath.Join(v.pool, "disk") }

// mount trims the volume before ext4 sets blocks aside for small files, which a later trim would skip.
func (v *Volume) mount() error {
	if err := errors.Join(hostops.Run("fallocate", "-l", fmt.Sprint(v.size), v.image()), hostops.Run("mount", "-o", v.options, v.image(), v.Dir)); err != nil {
		return err
	}
	return hostops.Run("fstrim", v.Dir)
}

func (v *Volume) resizePool(bytes int64) error {
	return unix.Mount("", v.pool, "", unix.MS_REMOUNT, fmt.Sprint("size=", bytes))
}

// Exhaust makes the writes of new blocks fail until Extend. They fail in fsync, and not in write.
func (v *Volume) Exhaust() {
	v.t.Helper()
	// The loop driver reports a partial write as complete, so a request must not exceed a page.
	var stat unix.Stat_t
	v.must(unix.Stat(v.Dir, &stat))
	limit := fmt.Sprintf("/sys/dev/block/%d:%d/queue/max_sectors_kb", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	before, err := os.ReadFile(limit)
	v.must(err)
	v.must(os.WriteFile(limit, fmt.Append(nil, os.Getpagesize()>>10), 0))
	v.limit, v.before = limit, before

	v.must(hostops.Run("fstrim", v.Dir))
	for { // a tmpfs cannot shrink below its content, which a concurrent write enlarges
		var pool unix.Statfs_t
		v.must(unix.Statfs(v.pool, &pool))
		if err := v.resizePool(int64(pool.Blocks-pool.Bfree) * int64(os.Getpagesize())); !errors.Is(err, unix.EINVAL) {
			v.must(err)
			return
		}
	}
}

// Extend ends the write errors, if there are any.
func (v *Volume) Extend() {
	v.t.Helper()
	if v.limit != "" {
		v.must(errors.Join(v.resizePool(4*v.size), os.WriteFile(v.limit, v.before, 0))) // with space for Remount's copies
		v.limit = ""
	}
}

// Evict drops the clean pages of all files from the page cache. Files may be open.
func (v *Volume) Evict() {
	v.t.Helper()
	v.must(filepath.WalkDir(v.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			var f *os.File
			if f, err = os.Open(path); err == nil {
				err = errors.Join(fsutil.Evict(f), f.Close())
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
}

// Remount mounts the volume again with an empty page cache, also after a forced shutdown. It must not be exhausted.
func (v *Volume) Remount() {
	v.t.Helper()
	// Another mount namespace, or a child process between fork and exec, may still hold the file system. An
	// unmount then neither syncs nor ends it, so this syncs it and mounts a copy.
	hostops.Run("sync", "-f", v.Dir) // reports the earlier write errors, or the shutdown
	v.must(unix.Unmount(v.Dir, unix.MNT_DETACH))
	v.must(hostops.Run("cp", "--sparse=always", v.image(), v.image()+".copy"))
	v.must(os.Rename(v.image()+".copy", v.image()))
	v.must(v.mount())
}
