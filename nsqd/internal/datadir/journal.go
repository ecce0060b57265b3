package datadir

import (
	"io"
	"io/fs"
)

// A Journal is an FS whose files share the fsyncs of one log. Its changes become durable in their order.
//
// Besides appends, it logs small files that are replaced as a whole. Such a file has one writer at a time, must be
// read with ReadLatest, and may be left empty if a full disk has no space for it when the log is closed.
type Journal interface {
	FS

	// OpenEnd returns an Appender for an append-only file, which need not exist, and has size durable bytes unless
	// the log has appended to it. The Appender is valid until the file is changed in another way. It does no I/O.
	OpenEnd(path string, size int64) Appender

	// Replace sets the content of a small file, or removes the file if content is nil. It does no I/O. The change is
	// durable once await has returned nil, and may take effect after an error too. Contents of up to 256 bytes apply
	// in the order of the calls of Replace. The caller must not modify content afterwards.
	Replace(path string, content []byte) (await func(Urgency) error)
	// Record is like Replace, but the content reaches the file itself only by the time the log is closed. The content
	// must be at most 256 bytes long.
	Record(path string, content []byte) (await func(Urgency) error)
	// Recorded returns the content that the log has for a small file, if any. nil means that the file is removed.
	Recorded(path string) (content []byte, ok bool)
}

// An Appender writes to the end of a file.
type Appender interface {
	io.WriteCloser
	Sync() error
}

// An Urgency states how long a change may wait for the commit of another one.
type Urgency int

// The values of Urgency.
const (
	Now  Urgency = iota
	Soon         // for some milliseconds; the caller must hold no lock
)

// ReadLatest is ReadFile for a small file that a Journal may have recorded. The result must not be modified.
func ReadLatest(fsys FS, path string) ([]byte, error) {
	if journal, ok := fsys.(Journal); ok {
		switch content, recorded := journal.Recorded(path); {
		case content != nil:
			return content, nil
		case recorded:
			return nil, &fs.PathError{Op: "open", Path: path, Err: fs.ErrNotExist}
		}
	}
	return ReadFile(fsys, path)
}
