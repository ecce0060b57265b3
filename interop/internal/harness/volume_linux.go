package harness

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	"nsqraft/interop/host"
)

// StartMemoryCluster is StartCluster with the data paths in memory, where writes are never slow.
func StartMemoryCluster(t *testing.T) *Cluster {
	t.Helper()
	c := NewCluster(t, func(id string) string { return filepath.Join(MemoryDir(t), id) })
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	return c
}

// Resize gives a volume in memory another size.
func (v *Volume) Resize(size string) {
	v.t.Helper()
	if err := Command("mount", "-o", "remount,size="+size, v.Dir); err != nil {
		v.t.Fatal(err)
	}
}

// NoSpace is what every sentence about a full disk has in it.
const NoSpace = "no space left on device"

// A Volume is a small file system of a node's own.
type Volume struct {
	t     testing.TB
	Dir   string
	mount []string // arguments of mount
}

// NewVolume mounts a file system on a folder of the test. The test is skipped if
// this machine does not let it.
func NewVolume(t testing.TB, mount ...string) *Volume {
	t.Helper()
	v := &Volume{t: t, Dir: t.TempDir(), mount: mount}
	if err := v.attach(); err != nil {
		t.Skipf("needs root and mount: %v", err)
	}
	t.Cleanup(func() { v.detach() })
	return v
}

func (v *Volume) attach() error { return Command("mount", append(v.mount, v.Dir)...) }

func (v *Volume) detach() error { return Command("umount", v.Dir) }

// NewTmpfs is a volume of some size in memory.
func NewTmpfs(t testing.TB, size string) *Volume {
	t.Helper()
	return NewVolume(t, "-t", "tmpfs", "-o", "size="+size, "nsqraft-test")
}

// NewExt4 is a volume on a disk of its own, whose power can be cut.
func NewExt4(t testing.TB) *Volume {
	t.Helper()
	image := filepath.Join(MemoryDir(t), "disk")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, 64<<20); err != nil {
		t.Fatal(err)
	}
	if err := Command("mkfs.ext4", "-q", "-F", image); err != nil {
		t.Skipf("needs mkfs.ext4: %v", err)
	}
	// The journal is written when asked, and not before: what is synced is what
	// the node had synced.
	return NewVolume(t, "-t", "ext4", "-o", "loop,commit=600", image)
}

// MemoryDir is a folder of the test in memory, where there is room in it: what is there
// does not wait for a disk that whatever else runs here writes to.
func MemoryDir(t testing.TB) string {
	t.Helper()
	const shm, room = "/dev/shm", 1 << 30
	var stat syscall.Statfs_t
	if err := syscall.Statfs(shm, &stat); err != nil || stat.Bavail*uint64(stat.Bsize) < room {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(shm, "nsqraft-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// CutPower makes the volume forget all that was not synced, and refuse the rest.
func (v *Volume) CutPower() error {
	dir, err := os.Open(v.Dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	const ext4Shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN
	flags := uint32(noLogFlush)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, dir.Fd(), ext4Shutdown, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		return fmt.Errorf("cut the power of %s: %w", v.Dir, errno)
	}
	return nil
}

// RestorePower mounts the volume again after CutPower, from a copy of its disk: the one without power
// stays as it is for as long as anybody's copy of the mounts has it, as that of a story of the
// manual, and would be mounted once more.
func (v *Volume) RestorePower() error {
	disk := v.mount[len(v.mount)-1]
	return errors.Join(v.detach(), Command("cp", "--sparse=always", disk, disk+".copy"), os.Rename(disk+".copy", disk), v.attach())
}

// Fill leaves no room on the volume until the returned function is called.
func (v *Volume) Fill() (free func()) {
	v.t.Helper()
	path := filepath.Join(v.Dir, "ballast")
	f, err := os.Create(path)
	if err != nil {
		v.t.Fatal(err)
	}
	defer f.Close()
	for _, size := range []int{64 << 10, 4 << 10, 1} {
		for block := make([]byte, size); err == nil || errors.Is(err, syscall.EINTR); {
			_, err = f.Write(block)
		}
		if !errors.Is(err, syscall.ENOSPC) {
			v.t.Fatal(err)
		}
		err = nil
	}
	return func() {
		if err := os.Remove(path); err != nil {
			v.t.Error(err)
		}
	}
}

// Command runs a program to completion. An error includes its output.
func Command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", name, err, bytes.TrimSpace(out))
	}
	return nil
}

// ControlTries is how often something that does not sync has its power cut until it loses
// what was acknowledged: the system may have written just then all that there was.
const ControlTries = 5

// Freeze makes every write to the volume wait until thaw is called or the test has
// ended, in whichever way.
func (v *Volume) Freeze() (thaw func()) {
	v.t.Helper()
	unfreeze, err := host.Freeze(v.Dir)
	if err != nil {
		v.t.Skipf("needs fsfreeze: %v", err)
	}
	thaw = func() {
		if err := unfreeze(); err != nil {
			v.t.Error(err)
		}
	}
	v.t.Cleanup(thaw) // before those that end the processes and umount
	return thaw
}

// Free returns how many bytes of the volume nobody has.
func (v *Volume) Free() int64 {
	v.t.Helper()
	var stat syscall.Statfs_t
	if err := syscall.Statfs(v.Dir, &stat); err != nil {
		v.t.Fatal(err)
	}
	return int64(stat.Bavail) * int64(stat.Frsize)
}
