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
	return available(&st), nil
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
	return int64(st.Blocks) * unit(&st), nil
}

func available(st *syscall.Statfs_t) int64 { return int64(st.Bavail) * unit(st) }

// unit returns the size of the blocks that st counts: f_frsize, as in statvfs. f_bsize is the
// preferred I/O size, which can be much larger on NFS and FUSE. It is used only on old
// kernels, which leave f_frsize at 0.
func unit(st *syscall.Statfs_t) int64 {
	if st.Frsize == 0 {
		return int64(st.Bsize)
	}
	return int64(st.Frsize)
}
