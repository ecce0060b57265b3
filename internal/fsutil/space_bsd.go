//go:build darwin || freebsd

package fsutil

import "syscall"

// FreeSpace returns the number of bytes available to an unprivileged process on the file system of
// dir. It may block if the disk hangs.
func FreeSpace(dir string) (int64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, err
	}
	if st.Blocks == 0 { // ramfs, unlimited tmpfs and some FUSE file systems report no size
		return 0, ErrSpaceUnknown
	}
	return int64(st.Bavail) * int64(st.Bsize), nil
}

// TotalSpace returns the size in bytes of the file system of dir. It may block if the disk hangs.
func TotalSpace(dir string) (int64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, err
	}
	if st.Blocks == 0 {
		return 0, ErrSpaceUnknown
	}
	return int64(st.Blocks) * int64(st.Bsize), nil
}
