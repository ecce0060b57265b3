package diskqueue

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/datadir"
)

// A .bad file starts as a hard link to a corrupt segment, which needs no disk space. When the segment is removed,
// the file is reduced to the parts that the readers have skipped.

func (q *Queue) badFile(number int64) string { return q.file(number) + ".bad" }

// preserve links the file of s to its .bad name, so that the corrupt data outlives the segment. If the link fails,
// preserve sets s.keep, and the file is later renamed instead of being removed.
//
// The caller has just added a range to s.gaps.corrupt, and first is true if that list was empty before. The .bad file
// is later reduced to the recorded ranges, so the list must cover all corrupt bytes that readers have skipped.
func (q *Queue) preserve(s *segment, first bool) {
	name, bad := q.file(s.number), q.badFile(s.number)
	err := q.dir.Link(name, bad)
	exists := errors.Is(err, fs.ErrExist)
	alreadyLinked := exists && q.dir.Same(name, bad)
	if exists && !alreadyLinked {
		// The .bad file is a different file, which an earlier queue with this name has left.
		if err = q.dir.Remove(bad); err == nil {
			err = q.dir.Link(name, bad)
		}
	}
	if err == nil { // the link is new
		q.o.Preserved()
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	s.keep = err != nil && !alreadyLinked

	// If the link existed while the list was empty, an earlier process has skipped corrupt bytes of s, and has exited
	// without saving their range.
	hasUnrecordedGap := alreadyLinked && first
	// Readers find that range again only if it follows the released position. If the released position is inside s, the
	// range may be anywhere before it, so all those bytes are recorded as corrupt. If the released position is at or
	// before the start of s, readers pass all of s and record the range themselves.
	released := q.releasedLocked()
	if hasUnrecordedGap && released.Segment == s.number && released.Offset > 0 {
		s.gaps.corrupt.add(0, released.Offset)
		s.gaps.changed = true
	}
}

// removeSegmentFile removes the file of s, apart from what its .bad file needs. For a corrupt segment, it is
// called in a round.
func (q *Queue) removeSegmentFile(s *segment) error {
	name, bad := q.file(s.number), q.badFile(s.number)
	q.mu.Lock()
	rename := s.keep
	q.mu.Unlock()

	var err error
	switch {
	case q.dir.Same(bad, name): // the link keeps the content
		err = q.dir.Remove(name)
	case rename: // preserve could not create the link
		err = q.dir.Rename(name, bad)
	default:
		return q.dir.Remove(name)
	}
	if err != nil {
		return err
	}

	if err := q.reduceBadFile(s); err != nil && !errors.Is(err, fs.ErrNotExist) {
		q.o.Log.Warn(fmt.Sprintf("DISKQUEUE(%s): cannot reduce a preserved file to its corrupt parts", q.name), "file", bad, "err", err)
	}
	q.o.Preserved()
	return nil
}

// reduceBadFile leaves only the corrupt parts in the .bad file of s, which was removed. If those are unknown, the
// file stays whole.
func (q *Queue) reduceBadFile(s *segment) error {
	q.loadGaps(s)
	q.mu.Lock()
	corrupt := slices.Clone(s.gaps.corrupt)
	inUse := len(s.extents) > 0 // a snapshot still reads the file, so it must not change in place
	q.mu.Unlock()
	if len(corrupt) == 0 {
		return nil
	}

	bad, err := q.dir.Open(q.badFile(s.number), os.O_RDWR)
	if err != nil {
		return err
	}
	defer bad.Close()
	err = q.replace(q.badFile(s.number), func(f file) error { return copySpans(f, bad, corrupt) })
	if !datadir.IsFull(err) || inUse {
		return err
	}

	// Moving the parts within the file needs no space. A power failure must not bring it back as a segment.
	if err := q.dir.Sync(); err != nil {
		return err
	}
	return copySpans(bad, bad, corrupt)
}

// copySpans makes the given parts of source the whole content of target, which may be the same file.
func copySpans(target, source file, parts spans) error {
	var size int64
	for _, part := range parts {
		n, err := io.Copy(io.NewOffsetWriter(target, size), io.NewSectionReader(fsutil.ZeroLost(source), part.from, part.to-part.from))
		if err != nil {
			return err
		}
		size += n
	}
	return target.Truncate(size)
}
