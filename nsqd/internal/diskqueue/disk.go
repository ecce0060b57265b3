package diskqueue

import (
	"io"
	"os"
	"path/filepath"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
)

// A file is an open segment, or the meta file while it is being written.
type file = datadir.File

// sizeOf returns the size of f in bytes.
func sizeOf(f file) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// A directory holds the files of a queue. Its methods accept names that are relative to it.
type directory struct {
	fs   datadir.FS
	root string
}

func (d directory) path(name string) string { return filepath.Join(d.root, name) }

// journal returns the file system if it has a log, and otherwise nil. A log makes the positions durable together
// with their directory entry.
func (d directory) journal() datadir.Journal {
	journal, _ := d.fs.(datadir.Journal)
	return journal
}

func (d directory) Open(name string, flag int) (file, error) {
	return d.fs.OpenFile(d.path(name), flag)
}

func (d directory) Size(name string) (int64, error) {
	info, err := d.fs.Stat(d.path(name))
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Remove returns nil if the file does not exist.
func (d directory) Remove(name string) error { return datadir.RemoveIfExists(d.fs, d.path(name)) }

func (d directory) Rename(from, to string) error { return d.fs.Rename(d.path(from), d.path(to)) }
func (d directory) Link(from, to string) error   { return d.fs.Link(d.path(from), d.path(to)) }

// Same reports whether both names refer to the same file.
func (d directory) Same(a, b string) bool { return datadir.Same(d.fs, d.path(a), d.path(b)) }

func (d directory) Read(name string, most int) ([]byte, error) {
	if journal := d.journal(); journal != nil {
		if _, recorded := journal.Recorded(d.path(name)); recorded {
			return datadir.ReadLatest(d.fs, d.path(name))
		}
	}
	f, err := d.fs.OpenFile(d.path(name), os.O_RDONLY)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.NewSectionReader(fsutil.ZeroLost(f), 0, int64(most)))
}

func (d directory) List() ([]string, error) { return datadir.Names(d.fs, d.root) }

// Sync makes creations, renames and removals durable.
func (d directory) Sync() error { return d.fs.SyncDir(d.root) }

// replace atomically replaces the named file with what write writes. It need not sync the directory. It is called
// in a round, because all calls share one temporary file.
func (q *Queue) replace(name string, write func(file) error) error {
	f, err := q.dir.Open(q.meta()+".tmp", os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	if err != nil {
		return err
	}
	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err = datadir.Install(q.dir.fs, f, q.dir.path(name), err); err == nil && q.Logged() {
		err = q.dir.Sync() // logged positions must not become durable before it
	}
	return err
}

// replaceText is replace for the given content.
func (q *Queue) replaceText(name string, text []byte) error {
	return q.replace(name, func(f file) error {
		_, err := f.WriteAt(text, 0)
		return err
	})
}
