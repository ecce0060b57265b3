package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"nsqraft/internal/fsutil"
)

// load reads all segments and prepares the last one for appends. mark is the number of a frame
// that is known to have been synced.
func (l *Log) load(mark uint64, verify func(*raft.Log) error) error {
	paths, err := fsutil.Match(l.dir, "*"+segmentSuffix)
	if err != nil {
		return err
	}
	if len(paths) == 0 {
		return errors.New("the log has no segment files")
	}
	var content []byte // of the last segment
	for _, path := range paths {
		if content, err = fsutil.ReadFile(path); err != nil {
			return err
		}
		if err := l.loadSegment(path, content, verify); err != nil {
			return fmt.Errorf("%s: %w", filepath.Base(path), err)
		}
	}
	if mark >= l.next {
		return fmt.Errorf("the log ends at frame %d, but frame %d was already synced", l.next-1, mark)
	}
	// This erases a torn tail, so it comes after all checks: a refused log stays unchanged.
	return l.segments[len(l.segments)-1].rewrite(content)
}

// loadSegment opens the segment at path, whose content is b, and replays its frames into the index of
// entries. The segments must be loaded oldest first. Afterwards, the segment's end is the offset after its
// last valid frame, and l.next is the number that the next frame must have.
//
// Frames are numbered consecutively across all segments, so a gap reveals a lost file or frame. verify is
// called for each entry, and its error fails the load.
func (l *Log) loadSegment(path string, b []byte, verify func(*raft.Log) error) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	s, err := openSegment(f, b, l.owner)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	l.segments = append(l.segments, s) // from now on, Open closes the file after an error

	if len(l.segments) == 1 {
		l.next = s.first // compaction deletes old segments, so the oldest may start at any frame
	}
	if s.first != l.next {
		return fmt.Errorf("the segment starts at frame %d, but the previous segment ends at frame %d", s.first, l.next-1)
	}

	for {
		h, ok := headerAt(b[s.end:], s.salt)
		if !ok {
			break // the end of the file, its padding of zeros, or a damaged header
		}
		content, ok := h.contentOf(b[s.end:], s.salt)
		if !ok {
			break // the content is incomplete or damaged
		}
		if h.number != l.next {
			return fmt.Errorf("found frame %d, expected frame %d", h.number, l.next)
		}
		if err := l.replay(s, h, content, verify); err != nil {
			return fmt.Errorf("frame %d: %w", h.number, err)
		}
		s.end += int64(h.paddedSize())
		l.next++
	}

	// checkTail examines the bytes after the last valid frame. It accepts padding, and a torn append, which was
	// never acknowledged and may be dropped. It reports anything else as corruption.
	if err := checkTail(b[s.end:], s.salt); err != nil {
		return fmt.Errorf("frame %d: %w", l.next, err)
	}
	return nil
}

// replay applies the frame h to the in-memory index.
func (l *Log) replay(s *segment, h header, content []byte, verify func(*raft.Log) error) error {
	switch h.kind {
	case storeEntries:
		for at := 0; at < len(content); {
			var entry raft.Log
			size, err := decodeEntry(content[at:], &entry)
			if err != nil {
				return err
			}
			if err := verify(&entry); err != nil {
				return err
			}
			if err := l.entries.check(entry.Index); err != nil {
				return err
			}
			l.entries.add(entry.Index, entryLocation{s, uint32(s.end) + headerSize + uint32(at), uint32(size)})
			at += size
		}
	case truncateEntries:
		if len(content) != 8 {
			return fmt.Errorf("the truncation index has %d bytes, expected 8", len(content))
		}
		l.entries.truncateFrom(binary.BigEndian.Uint64(content))
	default:
		return fmt.Errorf("unknown frame type %d", h.kind)
	}
	return nil
}

// checkTail examines rest, the bytes after the last valid frame. It returns nil if they are empty,
// zero or a torn write, and an error if they are a corrupt frame.
func checkTail(rest []byte, salt uint32) error {
	// An append starts only after the previous one is synced, so no frame can follow a torn one.
	for at := sector; at < len(rest); at += sector {
		if _, ok := headerAt(rest[at:], salt); ok {
			return errors.New("the frame is corrupt and is followed by another frame")
		}
	}

	// A torn frame lacks whole sectors. Without a valid header, only its first sector is known.
	extent := min(sector, len(rest))
	if h, ok := headerAt(rest, salt); ok {
		extent = h.paddedSize()
	}
	if extent > len(rest) {
		return nil // the file did not grow before the crash
	}
	for at := 0; at < extent; at += sector {
		if allZero(rest[at:min(at+sector, extent)]) {
			return nil // this sector was not written before the crash
		}
	}
	if extent > 0 {
		return errors.New("the frame is corrupt")
	}
	return nil
}

func allZero(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c != 0 })
}
