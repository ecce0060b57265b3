package diskspace

import "syscall"

// Free returns the bytes that an ordinary process may still write to the file system
// of dir. A disk that hangs may hang the caller.
func Free(dir string) (int64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, err
	}
	if st.Blocks == 0 { // ramfs, unlimited tmpfs and some FUSE file systems report no size
		return 0, ErrUnknown
	}
	return available(&st), nil
}

// available counts in f_frsize, as statvfs does. f_bsize is the size in which the file
// system likes to be written, which may be many times as much (NFS, FUSE). Old kernels
// leave the first at 0 and mean the second.
func available(st *syscall.Statfs_t) int64 {
	unit := int64(st.Frsize)
	if unit == 0 {
		unit = int64(st.Bsize)
	}
	return int64(st.Bavail) * unit
}
