package fsutil

import "golang.org/x/sys/unix"

// InMemory reports whether the file system of dir stores its files in memory, as tmpfs and ramfs do. It reports
// false if dir cannot be examined. It may block if the disk hangs.
func InMemory(dir string) bool {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return false
	}
	kind := uint32(st.Type) // the field's type depends on the architecture
	return kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC
}
