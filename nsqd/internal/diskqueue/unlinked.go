package diskqueue

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
)

// Writes to a file succeed after another program has deleted it. Each round therefore looks up the names of the
// files that are open for writing, and copies a deleted one back from its descriptor.

// An unlinkedError means that a reader must call awaitRestore before it gives up a missing segment.
type unlinkedError struct{ segment *segment }

func (*unlinkedError) Error() string { return "the segment was deleted" }

// restoreUnlinked checks f, a segment that is open for writing, and its checksum file. If one of them has lost its
// name, the segment accepts no more messages. It is called in a round.
func (q *Queue) restoreUnlinked(f file) {
	files := []file{f}
	if w, ok := f.(*checksumWriter); ok {
		files = []file{w.checksums, w.file}
	}
	for _, open := range files {
		deleted, replaced := q.dir.lookUp(open)
		if !deleted && !replaced {
			continue
		}
		q.sealFile(f)

		name := filepath.Base(open.Name())
		err := fs.ErrExist // the other program's file is not overwritten
		if deleted {
			err = q.copyBack(name, open)
		}
		if err != nil {
			q.o.Log.Error(fmt.Sprintf("DISKQUEUE(%s): cannot restore a file that was deleted while in use", q.name),
				"file", name, "err", err)
		} else {
			q.o.Log.Warn(fmt.Sprintf("DISKQUEUE(%s): restored a file that was deleted while in use", q.name), "file", name)
		}
	}
}

// lookUp reports whether the name of f is gone or refers to another file. Both results are false if that is
// unknown, or if the whole directory is gone: it may only have been moved, and no other file could be written.
func (d directory) lookUp(f file) (deleted, replaced bool) {
	named, err := d.fs.Stat(f.Name())
	if errors.Is(err, fs.ErrNotExist) {
		_, err = d.fs.Stat(filepath.Clean(d.root))
		return err == nil, false
	}
	if err != nil {
		return false, false
	}
	open, err := f.Stat()
	return false, err == nil && !d.fs.SameFile(named, open)
}

// copyBack durably creates the named file with the content of open, which no longer changes.
func (q *Queue) copyBack(name string, open file) error {
	size, err := sizeOf(open)
	if err != nil {
		return err
	}
	if err := q.replace(name, func(f file) error { return copySpans(f, open, spans{{0, size}}) }); err != nil {
		return err
	}
	return q.dir.Sync()
}

// mayRestore reports whether a round may bring back the missing file of s.
func (q *Queue) mayRestore(s *segment) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !s.sought && !q.closed && slices.Contains(q.segments[q.indexLocked(q.releasedLocked().Segment):], s)
}

// awaitRestore runs a round for the missing file of s. The caller holds no lock.
func (q *Queue) awaitRestore(s *segment) {
	q.mu.Lock()
	q.roundAndUnlock(q.beginUnlocking(), false, false) // it reports its own errors

	q.mu.Lock()
	defer q.mu.Unlock()
	s.sought = true
}

// openRestored is openSegment for a caller that holds no lock, and can therefore wait for a deleted file.
func (q *Queue) openRestored(s *segment) (file, error) {
	f, err := q.openSegment(s)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	if q.mayRestore(s) {
		q.awaitRestore(s)
	}
	return q.openSegment(s)
}
