package diskqueue

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// A checksumWriter is a segment that is open for writing, together with its checksum file. Sync covers
// only the segment. Queue.writing guards the sizes.
type checksumWriter struct {
	file
	checksums file
	size      int64 // of the checksum file
	previous  int64 // size before the Put in progress
}

func (w *checksumWriter) Close() error { return errors.Join(w.checksums.Close(), w.file.Close()) }

// withChecksums prepares f, the open file of s, for appending. With Options.Checksums, it returns a *checksumWriter,
// and otherwise f. After an error, f is still open.
//
// It removes the entries for offsets at or after the end of s. A crash or an earlier segment with the same number may
// have left such entries. New entries would otherwise follow them, and readers rely on the order of the offsets.
func (q *Queue) withChecksums(s *segment, f file) (file, error) {
	if !q.o.Checksums {
		return f, nil
	}
	checksums, err := q.dir.Open(q.checksumFile(s.number), os.O_RDWR|os.O_CREATE)
	if err != nil {
		return f, err
	}

	// keep is the number of bytes of the checksum file that stay. It is 0 if that file or the segment is empty.
	var keep int64
	size, err := sizeOf(checksums)
	if err == nil && size > 0 && s.size > 0 {
		r := entryReader{q: q, file: checksums}
		averageFrame := max(1, s.size/(size/entrySize+1)) // only a hint for the search
		keep, err = r.search(s.size, averageFrame)        // the number of entries before the offset s.size
		keep *= entrySize
		if r.file == nil {
			// The entryReader has met a bad sector and treated the file as empty. Truncating to keep would drop valid
			// entries.
			err = fmt.Errorf("%w: %w", errBadSector, syscall.EIO)
		}
	}
	if err == nil && size > keep {
		err = checksums.Truncate(keep)
	}
	if err != nil {
		checksums.Close()
		return f, err
	}

	s.checksummed.Store(true)
	return &checksumWriter{file: f, checksums: checksums, size: keep, previous: keep}, nil
}

// writeFrames appends frames to a segment at offset. Their entries are written first, so that no frame
// lacks its entry after the process is killed.
func (q *Queue) writeFrames(f file, frames []byte, offset int64) error {
	if w, ok := f.(*checksumWriter); ok {
		pooled := buffers.Get().(*[]byte)
		entries := appendEntries((*pooled)[:0], frames, offset)
		w.previous = w.size
		w.size += int64(len(entries))
		err := q.writeAt(w.checksums, entries, w.previous)
		if cap(entries) <= maxPooled {
			*pooled = entries
			buffers.Put(pooled)
		}
		if err != nil {
			return err
		}
	}
	return q.writeAt(f, frames, offset)
}

// undoFrames undoes the last writeFrames of f, which began at offset.
func undoFrames(f file, offset int64) error {
	err := f.Truncate(offset)
	if w, ok := f.(*checksumWriter); ok && err == nil { // frames that remain keep their entries
		w.size = w.previous
		err = w.checksums.Truncate(w.size)
	}
	return err
}

// syncChecksums syncs the checksum file that belongs to f, if there is one, and returns false if that fails. A
// failure endangers no message, because messages without an entry are still returned.
func (q *Queue) syncChecksums(f file) bool {
	w, ok := f.(*checksumWriter)
	if !ok {
		return true
	}
	err := w.checksums.Sync()
	if err != nil {
		q.o.Log.Warn(fmt.Sprintf("DISKQUEUE(%s): cannot sync a checksum file", q.name), "err", err)
	}
	return err == nil
}

// removeChecksums removes the checksum file of s. It follows the removal of s itself.
func (q *Queue) removeChecksums(s *segment) error {
	if !s.checksummed.Load() && !q.o.Checksums {
		return nil
	}
	return q.dir.Remove(q.checksumFile(s.number))
}

// findChecksums determines for Open which segments have checksum files. recorded is the tail in the meta file.
// Without a valid meta file it is zero, so that every segment counts as newer.
//
// A power failure can lose the checksum file of a new segment. Such a segment gets an empty checksum file, so that
// its messages count as unverified, also after another restart. With Options.Unchecked, the segment instead counts as
// written without checksums.
func (q *Queue) findChecksums(recorded Position) error {
	if q.o.MinMessage < headerSize { // the messages may be too short for the header that an entry describes
		return nil
	}
	for i, s := range q.segments {
		if s.run != nil {
			s.checksummed.Store(true)
			continue
		}
		name := q.checksumFile(s.number)
		_, err := q.dir.Size(name)
		if !errors.Is(err, fs.ErrNotExist) {
			if err != nil {
				return err
			}
			s.checksummed.Store(true) // the checksum file exists
			continue
		}

		// The checksum file is missing. A power failure can have lost it only if s was not synced, and so starts at or
		// after the recorded tail.
		isNew := !Position{Segment: s.number}.Before(recorded)
		// Put waits for a round once maxRolled rolled segments are unsynced. Only those and the last segment are
		// therefore considered.
		mayBeUnsynced := isNew && len(q.segments)-i <= maxRolled+1
		if !q.o.Checksums || !mayBeUnsynced {
			continue // s counts as written without checksums
		}
		if q.o.Unchecked {
			q.unchecked = true // see RecordUnchecked
			continue
		}
		s.checksummed.Store(true)
		// If the creation fails, the messages still count as unverified until this process exits.
		if f, err := q.dir.Open(name, os.O_RDWR|os.O_CREATE); err == nil {
			f.Close()
		}
	}
	return nil
}

// RecordUnchecked makes Options.Unchecked unnecessary for the next Open, also after a power failure. It
// writes the positions if they precede a segment that Open has found without checksums, and otherwise does
// no I/O.
func (q *Queue) RecordUnchecked() error {
	if !q.unchecked {
		return nil
	}
	if err := q.SyncPositions(); err != nil {
		return err
	}
	return q.dir.Sync()
}
