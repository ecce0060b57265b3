package redo

import (
	"sort"

	"nsqraft/nsqd/internal/datadir"
)

// On a full disk, only the readers of the files can free space. A file that Recover could not write therefore has
// holes, which reads fill from memory. Commits fail until each such file is repaired or removed.

// adoptIncomplete creates the entries of the files that Recover could not write. l is not in use yet.
func (l *Log) adoptIncomplete(r Recovery) {
	for name, c := range r.incomplete {
		e := &entry{name: name, syncedSize: c.size, failed: true}
		e.missing.Store(c)
		l.addLocked(e, c.size)
		e.dirtyLocked()
		l.failure.Store(new(r.err))
	}
}

// withOverlay returns f, the open file with the given name, or an overlay if that file has holes.
func (l *Log) withOverlay(f datadir.File, name string) datadir.File {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.entries[name]; e != nil && e.missing.Load() != nil {
		return &overlay{File: f, entry: e}
	}
	return f
}

// An overlay is an open file whose reads include entry.missing.
type overlay struct {
	datadir.File
	entry  *entry
	offset int64 // of Read
}

func (o *overlay) ReadAt(b []byte, offset int64) (int, error) {
	missing := o.entry.missing.Load()
	n, err := o.File.ReadAt(b, offset)
	missing.copyTo(b[:n], offset)
	return n, err
}

func (o *overlay) Read(b []byte) (int, error) {
	n, err := o.ReadAt(b, o.offset)
	o.offset += int64(n)
	return n, err
}

// copyTo overwrites the logged parts of b, which was read at the offset. c may be nil.
func (c *content) copyTo(b []byte, offset int64) {
	if c == nil {
		return
	}
	first := sort.Search(len(c.extents), func(i int) bool { return c.extents[i].end() > offset })
	for _, e := range c.extents[first:] {
		if e.offset >= offset+int64(len(b)) {
			return
		}
		copy(b[max(0, e.offset-offset):], e.data[max(0, offset-e.offset):])
	}
}
