package diskqueue

import (
	"errors"
	"fmt"
	"os"
)

// An unrecorded describes the messages that are newer than the meta file. Only they can be incomplete after a
// crash, and the recorded depth does not reveal their loss.
type unrecorded struct {
	from     Position
	unsynced bool // a crash may have left incomplete writes there
}

// offsetIn returns the offset of the first unrecorded byte in s, or the size of s.
func (u unrecorded) offsetIn(s *segment) int64 {
	switch {
	case s.number < u.from.Segment:
		return s.size
	case s.number == u.from.Segment:
		return min(u.from.Offset, s.size)
	}
	return 0
}

// survey scans s from offset on for Open, and returns the number of messages there. u describes the unrecorded part
// of the queue, which is the data after the tail in the meta file.
//
// survey truncates a partial frame or zeros at the end of s, if a crash can have left them. It also records the
// causes of the gaps in the unrecorded part, and syncs the file. Any other damage stays in the file. Next later skips
// that damage and preserves it.
func (q *Queue) survey(s *segment, offset int64, u unrecorded) (int64, error) {
	if offset >= s.size {
		return 0, nil
	}

	reader, err := q.openSegment(s) // with its checksums, so that the count agrees with Next
	if err != nil {
		return 0, err
	}
	defer reader.Close()

	w := window{format: q.format, file: reader, end: s.size}
	// validEnd is the end of the last valid frame. damaged is true if any bytes belong to no valid frame.
	n, validEnd, damaged, err := w.count(offset)
	looksTorn := false // the bytes after validEnd are a partial frame or zeros
	if err == nil && validEnd < s.size {
		looksTorn, err = w.torn(validEnd)
	}
	if err != nil {
		return 0, err
	}

	// The bytes after validEnd can be a torn write only if they start in the unrecorded part. The earlier data was
	// synced, so its loss is corruption. If u.unsynced is false, the queue has no torn writes at all.
	// A complete frame with a corrupt length also looks torn, so only a torn write is truncated.
	crashExplainsEnd := u.unsynced && s.run == nil && validEnd >= u.offsetIn(s)
	truncate := looksTorn && crashExplainsEnd
	// explainGaps examines the unrecorded part of s up to end, and counts the lost messages. A torn write at the end
	// of s is left out, because it is truncated below and is no loss to count.
	end := s.size
	if truncate {
		end = validEnd
	}

	// A torn write can also leave a valid frame with a zeroed sector in its body. w.count does not notice such a frame,
	// so damaged may be false. explainGaps finds the frame if the segment has checksums.
	mayHaveTornBodies := u.unsynced && s.checksummed.Load()
	if damaged || mayHaveTornBodies {
		if err := q.explainGaps(s, span{u.offsetIn(s), end}, u.unsynced); err != nil {
			return 0, err
		}
	}

	if truncate {
		q.report(&Damage{
			File: q.file(s.number), From: validEnd, To: s.size, Unsynced: true,
			Reason: "removed an incomplete message from the end of the file",
		})
		if err := q.dir.fs.Truncate(q.dir.path(q.file(s.number)), validEnd); err != nil { // after a failure, s.size still hides the excess bytes
			q.report(fmt.Errorf("truncate %s: %w", q.file(s.number), err))
		}
		s.size = validEnd
	} else if looksTorn { // the depth omits these bytes, so Next may not reach them before the next Put
		q.report(&Damage{File: q.file(s.number), From: validEnd, To: s.size, Reason: "the file ends with an incomplete message"})
	}

	// A killed process may have left these messages only in the page cache. With Restored, the recovery of the log
	// has already synced them, and only a truncation needs the fsync.
	if truncate || (!q.o.Restored && s.run == nil) {
		return n, q.syncInherited(s)
	}
	return n, nil
}

// syncInherited syncs s. A killed process has left its messages in the page cache, and their source may release them
// now. It reports a failed fsync instead of returning it.
func (q *Queue) syncInherited(s *segment) error {
	f, err := q.dir.Open(q.file(s.number), os.O_RDWR)
	if err != nil {
		return err
	}
	defer f.Close()
	if checksums, err := q.dir.Open(q.checksumFile(s.number), os.O_RDWR); err == nil {
		q.syncChecksums(&checksumWriter{checksums: checksums})
		checksums.Close()
	}
	if err := errors.Join(f.Sync(), q.dir.Sync()); err != nil {
		q.report(fmt.Errorf("sync disk queue %s: %w", q.name, err))
		q.unsafe = &failedSync{err: err, end: Position{s.number, s.size}}
	}
	return nil
}

// explainGaps decides for each gap in part whether a crash or corruption has caused it. part is a range of s after
// the tail in the meta file. Only Open can decide this, because the next write of the positions makes that range look
// like synced data.
//
// unsynced means that a crash may have left torn writes in part. A gap with a zeroed sector is then recorded as a
// torn write. The messages of any other gap are lost to corruption, and are counted for Options.Skipped.
func (q *Queue) explainGaps(s *segment, part span, unsynced bool) error {
	f, err := q.openSegment(s)
	if err != nil {
		return err
	}
	defer f.Close()

	w := window{format: q.format, file: f, end: part.to}
	// Each iteration examines the range named at. That range is either one valid frame, or a run of bytes without a
	// valid frame, which ends where resume finds the next one.
	for at := (span{part.from, part.from}); at.to < part.to; {
		previous := at
		at.from = at.to
		length, framed, err := w.frame(at.from)
		if err != nil {
			return err
		}

		var incomplete bool // the range has the zeroed sector that a torn write leaves
		if framed {
			at.to = at.from + prefix + length
			incomplete, err = w.incompleteMessage(at)
		} else if at.to, err = w.resume(at.from); err == nil {
			incomplete, err = w.incompleteGap(at, previous)
		}

		switch {
		case err != nil:
			return err
		case incomplete && unsynced:
			q.loadGaps(s) // the gap file is replaced as a whole, so its spans must be kept
			s.gaps.unsynced.add(at.from, at.to)
			s.gaps.changed = true
		case !framed:
			// The gap is corruption: it has no zeroed sector, or no crash can have torn it. The depth omits its
			// messages, so no reader would notice their loss, and they are counted here. The checksum file may have
			// their number, and otherwise they count as one. A corrupt message with a valid frame needs no case,
			// because Next counts it.
			q.countSkipped(max(1, entriesIn(f, at)))
			q.unsettled = true // so that the next Open does not count them again
		}
	}
	return nil
}

// incompleteMessage reports whether a frame in the window has a zeroed sector that its checksum file does not
// confirm. It returns false for a segment without checksums, whose messages are never skipped for their content.
func (w *window) incompleteMessage(frame span) (bool, error) {
	r, checksummed := w.file.(*checksumReader)
	message := w.bytes(frame.from+prefix, frame.to-frame.from-prefix)
	if !checksummed {
		return false, nil
	}
	if zeroed, err := w.hasZeroedPart(frame); !zeroed {
		return false, err
	}
	e, err := r.entries.find(frame.from, frame.to-frame.from, w.end)
	return e == nil || e.content() != contentChecksum(message), err
}

// incompleteGap reports whether a zeroed sector explains a gap. The sector may also end within the length of the
// previous frame, which is empty if there is none. That frame then seems shorter, and the gap is the rest of its body.
func (w *window) incompleteGap(gap, previous span) (bool, error) {
	if zeroed, err := w.hasZeroedPart(gap); zeroed || err != nil {
		return zeroed, err
	}
	return w.hasZeroedPart(span{previous.from, min(previous.from+prefix, previous.to)})
}

// hasZeroedPart reports whether all bytes that the span has in one of its sectors are zero.
func (w *window) hasZeroedPart(s span) (bool, error) {
	for offset := s.from; offset < s.to; {
		n := min(sectorSize-offset%sectorSize, s.to-offset)
		if err := w.load(offset, n); err != nil {
			return false, err
		}
		if hasZeroedSector(w.bytes(offset, n), 0) {
			return true, nil
		}
		offset += n
	}
	return false, nil
}

// entriesIn returns the number of messages that the checksum file records for a part of a segment, or 0 if that is
// unknown. f is the result of openSegment.
func entriesIn(f file, part span) int64 {
	r, ok := f.(*checksumReader)
	if !ok {
		return 0
	}
	first, errFirst := r.entries.search(part.from, prefix+headerSize)
	end, errEnd := r.entries.search(part.to, prefix+headerSize)
	if errFirst != nil || errEnd != nil {
		return 0
	}
	return end - first
}
