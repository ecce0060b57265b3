package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"

	"nsqraft/internal/admin/hostops"
)

// StartMemoryCluster is StartCluster with the data paths in memory, where writes are never slow.
func StartMemoryCluster(t *testing.T, flags ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, func(id string) string { return filepath.Join(MemoryDir(t), id) }, flags...)
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	return c
}

// Resize changes the size of a volume from NewTmpfs. size is a value of the tmpfs size option, such
// as "64m".
func (v *Volume) Resize(size string) {
	v.t.Helper()
	if err := hostops.Run("mount", "-o", "remount,size="+size, v.Dir); err != nil {
		v.t.Fatal(err)
	}
}

// NoSpace is the text of ENOSPC, which every error about a full disk contains.
const NoSpace = "no space left on device"

// A Volume is a small file system that a test mounts at Dir.
type Volume struct {
	t     testing.TB
	Dir   string
	mount []string // arguments of mount
}

// NewVolume mounts a file system on a temporary directory until the test ends. mount holds the
// arguments of mount(8), without the mount point. The test is skipped if mounting fails, for
// example without root.
func NewVolume(t testing.TB, mount ...string) *Volume {
	t.Helper()
	v := &Volume{t: t, Dir: t.TempDir(), mount: mount}
	if err := v.attach(); err != nil {
		t.Skipf("needs root and mount: %v", err)
	}
	t.Cleanup(func() { v.detach() }) // fails if the test has already unmounted it
	return v
}

func (v *Volume) attach() error { return hostops.Run("mount", append(v.mount, v.Dir)...) }

func (v *Volume) detach() error { return hostops.Run("umount", v.Dir) }

// NewTmpfs mounts a tmpfs volume. size is a value of the tmpfs size option, such as "64m".
func NewTmpfs(t testing.TB, size string) *Volume {
	t.Helper()
	return NewVolume(t, "-t", "tmpfs", "-o", "size="+size, "nsqraft-test")
}

// NewExt4 mounts a 64 MiB ext4 volume on a loop device. The volume supports CutPower. The test is
// skipped if the volume cannot be created or mounted.
func NewExt4(t testing.TB) *Volume {
	t.Helper()
	// commit=600 postpones periodic journal commits, so that data becomes durable only when
	// the program under test syncs it.
	return NewVolume(t, "-t", "ext4", "-o", "loop,commit=600", newImage(t, 64<<20, "mkfs.ext4", "-F"))
}

// NewXFS is like NewExt4 for an XFS volume of the smallest size, 300 MiB.
func NewXFS(t testing.TB) *Volume {
	t.Helper()
	return NewVolume(t, "-t", "xfs", "-o", "loop,nouuid", newImage(t, 300<<20, "mkfs.xfs", "-f")) // RestorePower mounts a copy
}

// newImage returns the path of a new file system with the size in bytes.
func newImage(t testing.TB, size int64, mkfs, force string) string {
	t.Helper()
	image := filepath.Join(MemoryDir(t), "disk")
	if err := os.WriteFile(image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(image, size); err != nil {
		t.Fatal(err)
	}
	if err := hostops.Run(mkfs, "-q", force, image); err != nil {
		t.Skipf("needs %s: %v", mkfs, err)
	}
	return image
}

// MemoryDir returns a temporary directory in /dev/shm, where writes are not delayed by other users
// of the disk. It falls back to t.TempDir if /dev/shm is unusable or has less than 1 GiB free.
func MemoryDir(t testing.TB) string {
	t.Helper()
	const shm, minFree = "/dev/shm", 1 << 30
	var stat syscall.Statfs_t
	if err := syscall.Statfs(shm, &stat); err != nil || stat.Bavail*uint64(stat.Bsize) < minFree {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(shm, "nsqraft-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// CutPower simulates a power failure on a volume from NewExt4 or NewXFS. Unsynced data is lost, and I/O fails
// until RestorePower.
func (v *Volume) CutPower() error { return CutPower(v.Dir) }

// CutPower shuts down the ext4 or XFS volume at mountPoint. Halt the processes that use it first: ext4
// can confirm an fsync that overlaps the shutdown, and still lose its data.
func CutPower(mountPoint string) error {
	dir, err := os.Open(mountPoint)
	if err != nil {
		return err
	}
	defer dir.Close()
	const ext4Shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, which equals XFS_IOC_GOINGDOWN
	flags := uint32(noLogFlush)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, dir.Fd(), ext4Shutdown, uintptr(unsafe.Pointer(&flags))); errno != 0 {
		return fmt.Errorf("cut the power of %s: %w", mountPoint, errno)
	}
	return nil
}

// RestorePower mounts the volume again after CutPower, from a copy of its disk image. The copy is
// needed because another mount namespace, such as that of a documentation test, may still hold the
// shut-down file system. Mounting the original image would then reuse that file system.
func (v *Volume) RestorePower() error {
	disk := v.mount[len(v.mount)-1]
	return errors.Join(v.detach(), hostops.Run("cp", "--sparse=always", disk, disk+".copy"), os.Rename(disk+".copy", disk), v.attach())
}

// Fill uses up all free space on the volume with one file. The returned function removes the file.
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

// ControlTries is the maximum number of power cuts in a control run, which disables fsync and must
// lose acknowledged data. One cut may lose nothing, because the kernel may have just written all
// data back.
const ControlTries = 5

// Freeze blocks all writes to the volume until thaw is called or the test ends. It skips the test
// if the volume cannot be frozen.
func (v *Volume) Freeze() (thaw func()) {
	v.t.Helper()
	unfreeze, err := hostops.Freeze(v.Dir)
	if err != nil {
		v.t.Skipf("needs fsfreeze: %v", err)
	}
	thaw = func() {
		if err := unfreeze(); err != nil {
			v.t.Error(err)
		}
	}
	v.t.Cleanup(thaw) // runs before the cleanups that kill the processes and unmount
	return thaw
}

// Free returns the available space on the volume in bytes.
func (v *Volume) Free() int64 {
	v.t.Helper()
	var stat syscall.Statfs_t
	if err := syscall.Statfs(v.Dir, &stat); err != nil {
		v.t.Fatal(err)
	}
	return int64(stat.Bavail) * int64(stat.Frsize)
}
