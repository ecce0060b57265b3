package datadir

import "io/fs"

// A Journal is an FS whose files share the fsyncs of one log. Its changes become durable in their order.
//
// Besides appends, it logs small files that are replaced as a whole. Such a file has one writer at a time, must be
// read with ReadLatest, and may be left empty if a full disk has no space for it when the log is closed.
type Journal interface {
	FS

	// Announce keeps an append-only file in the log until withdraw is called, also while it is closed.
	Announce(path string) (withdraw func())
	// CommitAppends returns nil once the appends to a file are durable in the log. Reads then return them even if
	// the disk fails to write the file itself.
	CommitAppends(path string) error
	// SyncLater has an append-only file synced in its turn, which shortens a shutdown or a recovery. It does no I/O.
	// A file that is closed without this call must be read back at its next fsync.
	SyncLater(path string)
	// Consumed states that the present bytes of an append-only file will not be needed again, so that they need not
	// be read back. It does no I/O.
	Consumed(path string)
	// Preserve lets the log restore the appends before the call of end after a failed writeback, even if they are not
	// committed yet. It does no I/O.
	Preserve() (end func())
	// Combine makes one write of the appends that extend an open file to the given size: a crash keeps all of them or
	// none. If the file is shorter when end is called, the caller must undo them before it appends again. It does no I/O.
	Combine(path string, size int64) (end func())

	// Replace durably sets the content of a small file, or removes the file if content is nil. After an error, the
	// change may still take effect. The caller must not modify content afterwards.
	Replace(path string, content []byte, u Urgency) error
	// Record is like Replace, but does no I/O. The content is durable once await has returned nil, and reaches the
	// file itself by the time the log is closed. The content must be at most 256 bytes long.
	Record(path string, content []byte) (await func(Urgency) error)
	// Recorded returns the content that the log has for a small file, if any. nil means that the file is removed.
	Recorded(path string) (content []byte, ok bool)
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
