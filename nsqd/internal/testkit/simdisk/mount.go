package simdisk

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// A Mount is one process's access to a disk. It implements datadir.FS. Once the process is killed, all
// operations fail without an effect.
type Mount struct {
	// Before, if not nil, is called before each operation. It may kill the process.
	Before func()

	disk  *Disk
	alive context.Context
	open  map[*file]bool // guarded by disk.mu
}

// Mount returns the file system of a new process. Cancelling alive kills the process.
func (d *Disk) Mount(alive context.Context) *Mount {
	return &Mount{disk: d, alive: alive, open: make(map[*file]bool)}
}

// Disk returns the mounted disk.
func (m *Mount) Disk() *Disk { return m.disk }

// do runs one operation with the disk's mutex held.
func (m *Mount) do(op, path string, a access, run func() error) error {
	if m.Before != nil {
		m.Before()
	}
	err := m.disk.await(m.alive, a)
	if err == nil {
		m.disk.mu.Lock()
		err = syscall.EIO
		if m.alive.Err() == nil {
			err = run()
		}
		m.disk.mu.Unlock()
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	return nil
}

// CloseFiles closes the files of a process that has ended.
func (m *Mount) CloseFiles() {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	for f := range m.open {
		m.disk.releaseLocked(f.inode)
	}
	clear(m.open)
}

// findLocked returns the inode at name, or nil.
func (d *Disk) findLocked(name string) *inode {
	n := d.root
	for part := range strings.SplitSeq(strings.TrimPrefix(name, Root), "/") {
		if n != nil && part != "" {
			n = n.entries[part]
		}
	}
	return n
}

// onInode runs an operation on an existing file or directory.
func (m *Mount) onInode(op, name string, a access, run func(*inode) error) error {
	return m.do(op, name, a, func() error {
		if n := m.disk.findLocked(name); n != nil {
			return run(n)
		}
		return syscall.ENOENT
	})
}

// createLocked gives n a new name.
func (m *Mount) createLocked(name string, n *inode) error {
	dir := m.disk.findLocked(path.Dir(name))
	switch {
	case dir == nil:
		return syscall.ENOENT
	case m.disk.findLocked(name) != nil:
		return syscall.EEXIST
	}
	if n.number == 0 {
		m.disk.inodes++
		n.number = m.disk.inodes
	}
	m.disk.changeLocked(dir, map[string]*inode{path.Base(name): n})
	return nil
}

// OpenFile implements datadir.FS.
func (m *Mount) OpenFile(name string, flag int) (datadir.File, error) {
	f := &file{mount: m, name: name, appends: flag&os.O_APPEND != 0}
	a := reading
	if flag&(os.O_WRONLY|os.O_RDWR) != 0 {
		a = writing
	}

	err := m.do("open", name, a, func() error {
		f.inode = m.disk.findLocked(name)
		switch {
		case f.inode == nil && flag&os.O_CREATE == 0:
			return syscall.ENOENT
		case f.inode == nil, flag&os.O_EXCL != 0:
			f.inode = &inode{modified: time.Now()}
			if err := m.createLocked(name, f.inode); err != nil {
				return err
			}
		case flag&os.O_TRUNC != 0:
			m.disk.resizeLocked(f.inode, 0)
		}
		f.inode.references++
		m.open[f] = true
		return nil
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

// Stat implements datadir.FS.
func (m *Mount) Stat(name string) (info fs.FileInfo, err error) {
	err = m.onInode("stat", name, reading, func(n *inode) error {
		info = infoOf(path.Base(name), n)
		return nil
	})
	return info, err
}

// SameFile implements datadir.FS.
func (m *Mount) SameFile(a, b fs.FileInfo) bool { return a.Sys() == b.Sys() }

// ReadDir implements datadir.FS.
func (m *Mount) ReadDir(name string) (entries []fs.DirEntry, err error) {
	err = m.onInode("readdir", name, reading, func(dir *inode) error {
		for _, name := range dir.names() {
			entries = append(entries, fs.FileInfoToDirEntry(infoOf(name, dir.entries[name])))
		}
		return nil
	})
	return entries, err
}

// Mkdir implements datadir.FS.
func (m *Mount) Mkdir(name string) error {
	return m.do("mkdir", name, writing, func() error { return m.createLocked(name, newDirectory()) })
}

// Remove implements datadir.FS.
func (m *Mount) Remove(name string) error {
	return m.onInode("remove", name, writing, func(n *inode) error {
		if len(n.entries) > 0 {
			return syscall.ENOTEMPTY
		}
		m.disk.changeLocked(m.disk.findLocked(path.Dir(name)), map[string]*inode{path.Base(name): nil})
		return nil
	})
}

// RemoveAll implements datadir.FS.
func (m *Mount) RemoveAll(name string) error {
	entries, err := m.ReadDir(name)
	for i := 0; err == nil && i < len(entries); i++ {
		err = m.RemoveAll(path.Join(name, entries[i].Name()))
	}
	if err == nil {
		err = m.Remove(name)
	}
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

// Rename implements datadir.FS.
func (m *Mount) Rename(from, to string) error {
	return m.onInode("rename", from, writing, func(n *inode) error {
		if path.Dir(from) != path.Dir(to) {
			return syscall.EXDEV // nsqd renames only within a directory
		}
		m.disk.changeLocked(m.disk.findLocked(path.Dir(from)), map[string]*inode{path.Base(from): nil, path.Base(to): n})
		return nil
	})
}

// Link implements datadir.FS.
func (m *Mount) Link(from, to string) error {
	return m.onInode("link", from, writing, func(n *inode) error { return m.createLocked(to, n) })
}

// SyncDir implements datadir.FS.
func (m *Mount) SyncDir(name string) error {
	return m.onInode("sync", name, syncing, func(n *inode) error {
		n.syncEntries()
		return nil
	})
}

// Truncate implements datadir.FS.
func (m *Mount) Truncate(name string, size int64) error {
	return m.onInode("truncate", name, writing, func(n *inode) error { return m.disk.truncateLocked(n, size) })
}

// FreeSpace implements datadir.FS.
func (m *Mount) FreeSpace(dir string) (free int64, err error) {
	err = m.do("statfs", dir, reading, func() error {
		free = m.disk.freeLocked()
		return nil
	})
	return free, err
}

// TotalSpace implements datadir.FS.
func (m *Mount) TotalSpace(string) (int64, error) { return m.disk.Size(), nil }

// Lock always succeeds, because a disk has one live process.
func (m *Mount) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Watch checks only that dir is readable, because a mount point cannot be replaced.
func (m *Mount) Watch(dir string) (check func() error, err error) {
	return func() error {
		_, err := m.Stat(dir)
		return err
	}, nil
}
