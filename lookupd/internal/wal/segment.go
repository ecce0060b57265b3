package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"

	"nsqraft/internal/fsutil"
	"nsqraft/lookupd/internal/raftguard"
)

const (
	// segmentSize is the size in bytes at which a new segment is started. Compaction deletes only
	// whole segments.
	segmentSize = 2 << 20
	// growthStep is the step, in bytes, by which a segment grows.
	growthStep = 256 << 10

	segmentSuffix = ".entries"
	magic         = "NSQRAFTL"
	format        = 1
)

// A segment is one file of a log. Its first sector holds the magic, the format, the checksum
// salt, the number of the first frame, and the owner's name with its length. The sector ends with
// a checksum.
type segment struct {
	file  *os.File
	salt  uint32
	first uint64 // number of the first frame
	end   int64  // offset after the last frame
	size  int64  // file size; the bytes from end to size are zero
}

func segmentPath(dir string, first uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", first, segmentSuffix))
}

// newSegment creates the segment whose first frame will have the number first. The file gets its
// name only after its header is synced.
func newSegment(dir, owner string, first uint64) (*segment, error) {
	b := append(make([]byte, 0, sector), magic...)
	salt := rand.Uint32()
	b = binary.BigEndian.AppendUint32(b, format)
	b = binary.BigEndian.AppendUint32(b, salt)
	b = binary.BigEndian.AppendUint64(b, first)
	b = append(append(b, byte(len(owner))), owner...)
	b = b[:sector]
	binary.BigEndian.PutUint32(b[sector-4:], crc32.Checksum(b[:sector-4], castagnoli))
	path := segmentPath(dir, first)
	if err := fsutil.WriteFile(path, b); err != nil {
		return nil, wrapNoSpace(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return &segment{file: f, salt: salt, first: first, end: sector, size: sector}, nil
}

// openSegment validates the header of the segment f, whose whole content is b.
func openSegment(f *os.File, b []byte, owner string) (*segment, error) {
	switch {
	case len(b) < sector || string(b[:len(magic)]) != magic ||
		crc32.Checksum(b[:sector-4], castagnoli) != binary.BigEndian.Uint32(b[sector-4:]):
		return nil, errors.New("the segment header is corrupt")
	case binary.BigEndian.Uint32(b[8:]) > format:
		return nil, fmt.Errorf("%w: it has format %d; this version supports up to %d",
			raftguard.ErrLaterVersion, binary.BigEndian.Uint32(b[8:]), format)
	}
	name := b[25:]
	if whose := string(name[:min(int(b[24]), len(name))]); whose != owner {
		return nil, fmt.Errorf("%w (instance %s)", ErrNotOwn, whose)
	}
	return &segment{
		file:  f,
		salt:  binary.BigEndian.Uint32(b[12:]),
		first: binary.BigEndian.Uint64(b[16:]),
		end:   sector,
		size:  int64(len(b)),
	}, nil
}

// append writes and syncs a frame at the end of the segment, and returns its offset.
func (s *segment) append(frame []byte) (at int64, err error) {
	if err := s.grow(s.end + int64(len(frame))); err != nil {
		return 0, wrapNoSpace(err)
	}
	n, err := s.file.WriteAt(frame, s.end)
	if err != nil && n == 0 {
		return 0, wrapNoSpace(err)
	}
	if err != nil { // not wrapped: even for ENOSPC, a partial write is not recoverable
		return 0, fmt.Errorf("%d of %d bytes were written: %v", n, len(frame), err)
	}
	if err := s.sync(); err != nil {
		return 0, err
	}
	at = s.end
	s.end += int64(len(frame))
	return at, nil
}

// grow extends the file with zeros to at least need bytes, rounded up to growth.
//
// It writes one page at a time. Linux would cache a larger write as one unit, and count the whole
// unit as rewritten for each small frame appended to it.
func (s *segment) grow(need int64) error {
	if need <= s.size {
		return nil
	}
	for size := int64(roundUp(int(need), growthStep)); s.size < size; {
		n := min(page-s.size%page, size-s.size)
		if _, err := s.file.WriteAt(zeros[:n], s.size); err != nil {
			return err
		}
		s.size += n
	}
	return nil
}

const page = 4 << 10

var zeros [page]byte

func (s *segment) sync() error {
	return fsutil.SyncData(s.file)
}

// rewrite writes and syncs the whole segment again: the valid frames in b, then zeros. After a
// failed sync, the page cache may hold data that no later sync would write.
func (s *segment) rewrite(b []byte) error {
	// ext4 also loses writes to those pages. A truncation would remove them too, but a crash after
	// it would lose acknowledged frames.
	if err := s.sync(); err != nil {
		return err
	}
	if err := fsutil.Evict(s.file); err != nil {
		return err
	}

	clear(b[s.end:])
	if _, err := s.file.WriteAt(b, 0); err != nil {
		return err
	}
	return s.sync()
}

func (s *segment) remove() error {
	return errors.Join(os.Remove(s.file.Name()), s.file.Close())
}

// wrapNoSpace wraps an out-of-space error in raftguard.ErrNoRoom, which tells the caller that the
// log is unchanged.
func wrapNoSpace(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", raftguard.ErrNoRoom, err)
	}
	return err
}
