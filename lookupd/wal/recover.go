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
		if content, err = os.ReadFile(path); err != nil {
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

// loadSegment opens the segment at path, whose content is b, and replays its frames.
func (l *Log) loadSegment(path string, b []byte, verify func(*raft.Log) error) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	s, err := openSegment(f, b, l.owner)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	l.segments = append(l.segments, s)

	if len(l.segments) == 1 {
		l.next = s.first
	}
	if s.first != l.next {
		return fmt.Errorf("the segment starts at frame %d, but the previous segment ends at frame %d", s.first, l.next-1)
	}

	for {
		h, ok := headerAt(b[s.end:], s.salt)
		if !ok {
			break
		}
		content, ok := h.contentOf(b[s.end:], s.salt)
		if !ok {
			break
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

	// The first invalid frame ends the replay. It may be a torn append, which was never acknowledged, or
	// corruption.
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
	for at := sector; at < len(rest); at += sector {
		if _, ok := headerAt(rest[at:], salt); ok {
			return errors.New("the frame is corrupt and is followed by another frame")
		}
	}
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
