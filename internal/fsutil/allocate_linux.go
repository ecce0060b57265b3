package fsutil

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Allocate extends f by n bytes at the offset, and assigns them disk space without writing them. The
// error wraps errors.ErrUnsupported if the file system cannot do that; f then ends at the offset.
func Allocate(f *os.File, offset, n int64) error {
	err := syscall.Fallocate(int(f.Fd()), 0, offset, n)
	for errors.Is(err, syscall.EINTR) {
		err = syscall.Fallocate(int(f.Fd()), 0, offset, n)
	}
	if err != nil {
		return &fs.PathError{Op: "fallocate", Path: f.Name(), Err: err}
	}
	info, err := f.Stat()
	if err == nil && IsSparse(info) { // ZFS only sets the size
		return errors.Join(errors.ErrUnsupported, f.Truncate(offset))
	}
	return err
}

// IsSparse reports whether the file is known to occupy less space than its size.
func IsSparse(info fs.FileInfo) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Blocks*512 < info.Size()
}
