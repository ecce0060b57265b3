//go:build invariants

package simulation

import (
	"context"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

// A mount is one process's access to a disk. It implements datadir.FS. Once the process is killed, all
// operations fail without an effect.
type mount struct {
	disk  *disk
	dir   string
	alive context.Context
	open  map[*file]bool // guarded by disk.mu
}

// do runs one operation with the disk's mutex held.
func (m *mount) do(op, path string, a access, run func() error) error {
	err := m.disk.await(m.alive, a)
	if err == nil {
		m.disk.mu.Lock()
		if err = syscall.EIO; m.alive.Err() == nil {
			err = run()
		}
		m.disk.mu.Unlock()
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	return nil
}

// closeFiles closes the files of a process that has ended.
func (m *mount) closeFiles() {
	m.disk.mu.Lock()
	defer m.disk.mu.Unlock()
	for f := range m.open {
		m.disk.releaseLocked(f.inode)
	}
	clear(m.open)
}

// findLocked returns the inode at name, or nil.
func (m *mount) findLocked(name string) *inode {
	n := m.disk.root
	for part := range strings.SplitSeq(strings.TrimPrefix(name, m.dir), "/") {
		if n != nil && part != "" {
			n = n.entries[part]
		}
	}
	return n
}

// onInode runs an operation on an existing file or directory.
func (m *mount) onInode(op, name string, a access, run func(*inode) error) error {
	return m.do(op, name, a, func() error {
		if n := m.findLocked(name); n != nil {
			return run(n)
		}
		return syscall.ENOENT
	})
}

// createLocked gives n a new name.
func (m *mount) createLocked(name string, n *inode) error {
	dir := m.findLocked(path.Dir(name))
	switch {
	case dir == nil:
		return syscall.ENOENT
	case m.findLocked(name) != nil:
		return syscall.EEXIST
	}
	m.disk.changeLocked(dir, map[string]*inode{path.Base(name): n})
	return nil
}

func (m *mount) OpenFile(name string, flag int) (datadir.File, error) {
	f, a := &file{mount: m, name: name, appends: flag&os.O_APPEND != 0}, reading
	if flag&(os.O_WRONLY|os.O_RDWR) != 0 {
		a = writing
	}
	err := m.do("open", name, a, func() error {
		f.inode = m.findLocked(name)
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

func (m *mount) Stat(name string) (info fs.FileInfo, err error) {
	err = m.onInode("stat", name, reading, func(n *inode) error {
		info = infoOf(path.Base(name), n)
		return nil
	})
	return info, err
}

func (m *mount) SameFile(a, b fs.FileInfo) bool { return a.Sys() == b.Sys() }

func (m *mount) ReadDir(name string) (entries []fs.DirEntry, err error) {
	err = m.onInode("readdir", name, reading, func(dir *inode) error {
		for _, name := range slices.Sorted(maps.Keys(dir.entries)) {
			entries = append(entries, fs.FileInfoToDirEntry(infoOf(name, dir.entries[name])))
		}
		return nil
	})
	return entries, err
}

func (m *mount) Mkdir(name string) error {
	return m.do("mkdir", name, writing, func() error { return m.createLocked(name, newDirectory()) })
}

func (m *mount) Remove(name string) error {
	return m.onInode("remove", name, writing, func(n *inode) error {
		if len(n.entries) > 0 {
			return syscall.ENOTEMPTY
		}
		m.disk.changeLocked(m.findLocked(path.Dir(name)), map[string]*inode{path.Base(name): nil})
		return nil
	})
}

func (m *mount) RemoveAll(name string) error {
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

func (m *mount) Rename(from, to string) error {
	return m.onInode("rename", from, writing, func(n *inode) error {
		if path.Dir(from) != path.Dir(to) {
			return syscall.EXDEV // nsqd renames only within a directory
		}
		m.disk.changeLocked(m.findLocked(path.Dir(from)), map[string]*inode{path.Base(from): nil, path.Base(to): n})
		return nil
	})
}

func (m *mount) Link(from, to string) error {
	return m.onInode("link", from, writing, func(n *inode) error { return m.createLocked(to, n) })
}

func (m *mount) SyncDir(name string) error {
	return m.onInode("sync", name, syncing, func(n *inode) error {
		n.sync()
		return nil
	})
}

func (m *mount) Truncate(name string, size int64) error {
	return m.onInode("truncate", name, writing, func(n *inode) error { return m.disk.truncateLocked(n, size) })
}

func (m *mount) FreeSpace(dir string) (free int64, err error) {
	err = m.do("statfs", dir, reading, func() error {
		free = m.disk.freeLocked()
		return nil
	})
	return free, err
}

func (m *mount) TotalSpace(string) (int64, error) { return m.disk.size, nil }

// Lock always succeeds, because a disk has one live process.
func (m *mount) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Watch checks only that dir is readable, because a mount point cannot be replaced.
func (m *mount) Watch(dir string) (check func() error, err error) {
	return func() error {
		_, err := m.Stat(dir)
		return err
	}, nil
}

// A file implements datadir.File.
type file struct {
	mount   *mount
	inode   *inode
	name    string
	appends bool
	offset  int64
}

func (f *file) do(op string, a access, run func() error) error {
	return f.mount.do(op, f.name, a, func() error {
		if !f.mount.open[f] {
			return os.ErrClosed
		}
		return run()
	})
}

func (f *file) Name() string { return f.name }

func (f *file) Close() error {
	d := f.mount.disk
	d.mu.Lock()
	defer d.mu.Unlock()
	if !f.mount.open[f] {
		return &fs.PathError{Op: "close", Path: f.name, Err: os.ErrClosed}
	}
	delete(f.mount.open, f)
	d.releaseLocked(f.inode)
	return nil
}

func (f *file) Read(b []byte) (n int, err error) {
	n, err = f.ReadAt(b, f.offset)
	f.offset += int64(n)
	if n > 0 {
		err = nil
	}
	return n, err
}

func (f *file) ReadAt(b []byte, offset int64) (n int, err error) {
	err = f.do("read", reading, func() error {
		n = f.inode.content.read(b, offset)
		return nil
	})
	if err == nil && n < len(b) {
		err = io.EOF
	}
	return n, err
}

func (f *file) Write(b []byte) (n int, err error) {
	n, err = f.WriteAt(b, f.offset)
	f.offset += int64(n)
	return n, err
}

// WriteAt writes as many bytes as fit.
func (f *file) WriteAt(b []byte, offset int64) (n int, err error) {
	err = f.do("write", writing, func() error {
		d, c := f.mount.disk, &f.inode.content
		if f.appends {
			offset = c.size
		}
		n = int(max(0, min(int64(len(b)), inBlocks(c.size)+d.freeLocked()-offset)))
		if n > 0 {
			d.resizeLocked(f.inode, max(c.size, offset+int64(n)))
			c.write(b[:n], offset)
			f.inode.dirtyFrom = min(f.inode.dirtyFrom, offset)
		}
		if n < len(b) {
			return syscall.ENOSPC
		}
		return nil
	})
	return n, err
}

func (f *file) Truncate(size int64) error {
	return f.do("truncate", writing, func() error { return f.mount.disk.truncateLocked(f.inode, size) })
}

func (f *file) Allocate(offset, n int64) error {
	return f.do("fallocate", writing, func() error { return f.mount.disk.truncateLocked(f.inode, max(f.inode.content.size, offset+n)) })
}

func (d *disk) truncateLocked(n *inode, size int64) error {
	if size > inBlocks(n.content.size)+d.freeLocked() {
		return syscall.ENOSPC
	}
	d.resizeLocked(n, size)
	return nil
}

func (f *file) Sync() error {
	return f.do("sync", syncing, func() error {
		f.inode.sync()
		return nil
	})
}

func (f *file) SyncData() error { return f.Sync() }

func (f *file) Stat() (info fs.FileInfo, err error) {
	err = f.do("stat", reading, func() error {
		info = infoOf(path.Base(f.name), f.inode)
		return nil
	})
	return info, err
}

// A fileInfo implements fs.FileInfo.
type fileInfo struct {
	name     string
	size     int64
	mode     fs.FileMode
	modified time.Time
	inode    *inode
}

func infoOf(name string, n *inode) fileInfo {
	info := fileInfo{name, n.content.size, 0o600, n.modified, n}
	if n.entries != nil {
		info.mode = fs.ModeDir | 0o700
	}
	return info
}

func (i fileInfo) Name() string       { return i.name }
func (i fileInfo) Size() int64        { return i.size }
func (i fileInfo) Mode() fs.FileMode  { return i.mode }
func (i fileInfo) ModTime() time.Time { return i.modified }
func (i fileInfo) IsDir() bool        { return i.mode.IsDir() }
func (i fileInfo) Sys() any           { return i.inode }
