package env

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"nsqraft/internal/admin/hostops"
	"nsqraft/internal/escape"
)

const (
	volumeSize  = 128 << 20
	detachFor   = 3 * time.Second // a killed process may still hold the mount
	ballastFile = "ballast"
	proofFile   = "proof" // scratch file for write tests
	copySuffix  = ".copy"
)

// A volume is an ext4 file system mounted on the data directory of one process. It is not safe
// for concurrent use.
type volume struct {
	dir, image string
	attached   bool
	guard      *guardian
	undo       string       // guardian command that removes the volume
	thawing    func() error // nil unless frozen
}

// newVolume creates and mounts the file system of the named process. The guardian removes it
// if this process exits without calling close.
func newVolume(dir, name string, guard *guardian) (*volume, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	v := &volume{dir: filepath.Join(dir, name), image: filepath.Join(dir, name+".disk"), guard: guard}
	v.undo = fmt.Sprintf("umount --lazy %s; rm -f %s %s", escape.Shell(v.dir), escape.Shell(v.image), escape.Shell(v.image+copySuffix))

	if entries, err := os.ReadDir(v.dir); err == nil && len(entries) > 0 {
		return nil, fmt.Errorf("directory %s is not empty", v.dir)
	}
	if err := os.MkdirAll(v.dir, 0o755); err != nil {
		return nil, err
	}

	err = os.WriteFile(v.image, nil, 0o600)
	if err == nil {
		err = os.Truncate(v.image, volumeSize)
	}
	if err == nil {
		err = hostops.Run("mkfs.ext4", "-q", "-F", "-m", "0", v.image)
	}
	if err == nil {
		err = guard.expect(v.undo)
	}
	if err == nil {
		err = v.attach()
	}
	if err == nil {
		err = os.Remove(filepath.Join(v.dir, "lost+found"))
	}
	if err != nil {
		return nil, errors.Join(err, v.close())
	}
	return v, nil
}

// attach mounts the volume unless it is mounted. The long commit interval makes ext4 write its
// journal only on request, so only data that a process synced is durable.
func (v *volume) attach() error {
	if v.attached {
		return nil
	}
	if err := hostops.Run("mount", "-t", "ext4", "-o", "loop,commit=600", v.image, v.dir); err != nil {
		return err
	}
	v.attached = true
	return nil
}

func (v *volume) detach() error {
	if !v.attached {
		return nil
	}
	var err error
	for end := time.Now().Add(detachFor); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		if err = unix.Unmount(v.dir, 0); !errors.Is(err, unix.EBUSY) {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("unmount %s: %w", v.dir, err)
	}
	v.attached = false
	return nil
}

// close unmounts the volume and deletes its image. If the volume is busy, close unmounts it
// lazily and returns an error.
func (v *volume) close() error {
	thawed := v.thaw()
	err := v.detach()
	if err != nil && unix.Unmount(v.dir, unix.MNT_DETACH) == nil {
		v.attached = false
		err = fmt.Errorf("%w: the file system was detached and is released when the last process that uses it exits", err)
	}
	return errors.Join(thawed, err, os.Remove(v.image), v.guard.forget(v.undo))
}

// fill consumes all free space on the volume.
func (v *volume) fill() error {
	f, err := os.OpenFile(filepath.Join(v.dir, ballastFile), os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	// Allocate instead of writing, halving the size after each ENOSPC.
	at := int64(0)
	for size := int64(volumeSize); size >= 1<<10; {
		switch err := unix.Fallocate(int(f.Fd()), 0, at, size); {
		case err == nil:
			at += size
		case errors.Is(err, unix.ENOSPC):
			size /= 2
		case !errors.Is(err, unix.EINTR):
			return fmt.Errorf("fill %s: %w", v.dir, err)
		}
	}
	return nil
}

// fillLeaving fills the volume until only room bytes are free.
func (v *volume) fillLeaving(room int64) error {
	if err := v.fill(); err != nil {
		return err
	}
	file := filepath.Join(v.dir, ballastFile)
	info, err := os.Stat(file)
	if err != nil {
		return err
	}
	return os.Truncate(file, max(0, info.Size()-room))
}

func (v *volume) free() error {
	err := os.Remove(filepath.Join(v.dir, ballastFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// full reports whether a write fails with ENOSPC.
func (v *volume) full() bool { return errors.Is(v.proof(), syscall.ENOSPC) }

// writable reports whether a write succeeds.
func (v *volume) writable() bool { return v.proof() == nil }

// proof writes, syncs and removes a 16 KiB file.
func (v *volume) proof() error {
	name := filepath.Join(v.dir, proofFile)
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer os.Remove(name)
	_, err = f.Write(bytes.Repeat([]byte("nsqdrill"), 2<<10))
	return errors.Join(err, f.Sync(), f.Close())
}

// freeze blocks all writes until thaw is called, or this process exits for any reason.
func (v *volume) freeze() (err error) {
	if v.thawing != nil {
		return fmt.Errorf("%s is already frozen", v.dir)
	}
	v.thawing, err = hostops.Freeze(v.dir)
	return err
}

// thaw unblocks writes. It does nothing if the volume is not frozen.
func (v *volume) thaw() error {
	if v.thawing == nil {
		return nil
	}
	err := v.thawing()
	v.thawing = nil
	return err
}

// frozen reports whether the kernel considers the file system frozen.
func (v *volume) frozen() bool {
	const fiFreeze, fiThaw = 0xc0045877, 0xc0045878
	dir, err := os.Open(v.dir)
	if err != nil {
		return false
	}
	defer dir.Close()
	err = unix.IoctlSetInt(int(dir.Fd()), fiFreeze, 0)
	if err == nil { // it was not frozen, so undo the probe
		unix.IoctlSetInt(int(dir.Fd()), fiThaw, 0) // fails only if it is already thawed
	}
	return errors.Is(err, unix.EBUSY)
}

// cutPower shuts the file system down. Unsynced data is discarded, and all I/O fails until the
// volume is detached.
func (v *volume) cutPower() error {
	const ext4Shutdown, noLogFlush = 0x8004587d, 2
	dir, err := os.Open(v.dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.IoctlSetPointerInt(int(dir.Fd()), ext4Shutdown, noLogFlush); err != nil {
		return fmt.Errorf("simulate a power failure on %s: %w", v.dir, err)
	}
	return nil
}

// restorePower remounts the volume after cutPower and detach. It mounts a copy of the image,
// because the shut-down file system stays alive while any mount namespace refers to it, such
// as that of a service started in the meantime. Mounting the same image would reuse it.
func (v *volume) restorePower() error {
	if v.attached {
		return nil
	}
	if err := hostops.Run("cp", "--sparse=always", v.image, v.image+copySuffix); err != nil {
		return err
	}
	if err := os.Rename(v.image+copySuffix, v.image); err != nil {
		return err
	}
	return v.attach()
}
