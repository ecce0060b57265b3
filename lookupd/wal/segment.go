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

	"nsqraft/internal/defect"
	"nsqraft/internal/durable"
	"nsqraft/lookupd/raftguard"
)

const (
	// segmentSize is what a segment has when the next one is begun. Only whole segments are
	// deleted behind a snapshot.
	segmentSize = 2 << 20
	// growth is by how much a segment grows at a time.
	growth = 256 << 10

	segmentSuffix = ".entries"
	magic         = "NSQRAFTL"
	format        = 1
)

// A segment is one file of a log. Its first sector has, after magic and format, the salt of its
// checksums, the number of its first frame, the length of the owner's name and that name; and a
// checksum of all that at its end.
type segment struct {
	file  *os.File
	salt  uint32
	first uint64 // number of the first frame
	end   int64  // of the last frame
	size  int64  // what is between end and size is zero
}

func segmentPath(dir string, first uint64) string {
	return filepath.Join(dir, fmt.Sprintf("%020d%s", first, segmentSuffix))
}

// newSegment makes the segment whose first frame will be number first. It has its name only
// when what it begins with is on disk.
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
	if err := durable.WriteFile(path, b); err != nil {
		return nil, unchanged(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	return &segment{file: f, salt: salt, first: first, end: sector, size: sector}, nil
}

// openSegment checks what the segment begins with, of which b is the whole content.
func openSegment(f *os.File, b []byte, owner string) (*segment, error) {
	switch {
	case len(b) < sector || string(b[:len(magic)]) != magic || crc32.Checksum(b[:sector-4], castagnoli) != binary.BigEndian.Uint32(b[sector-4:]):
		return nil, errors.New("the segment header is corrupt")
	case binary.BigEndian.Uint32(b[8:]) > format:
		return nil, fmt.Errorf("%w: it has format %d; this version supports up to %d", raftguard.ErrLaterVersion, binary.BigEndian.Uint32(b[8:]), format)
	}
	name := b[25:]
	if whose := string(name[:min(int(b[24]), len(name))]); whose != owner {
		return nil, fmt.Errorf("%w (instance %s)", ErrNotOwn, whose)
	}
	return &segment{file: f, salt: binary.BigEndian.Uint32(b[12:]), first: binary.BigEndian.Uint64(b[16:]), end: sector, size: int64(len(b))}, nil
}

// append writes a frame behind the last, and returns where it begins once it is on disk.
func (s *segment) append(frame []byte) (at int64, err error) {
	if err := s.grow(s.end + int64(len(frame))); err != nil {
		return 0, unchanged(err)
	}
	n, err := s.file.WriteAt(frame, s.end)
	if err != nil && n == 0 {
		return 0, unchanged(err)
	}
	if err != nil { // not wrapped: it may have been a lack of room, but all is not as it was
		return 0, fmt.Errorf("%d of %d bytes were written: %v", n, len(frame), err)
	}
	if err := s.sync(); err != nil {
		return 0, err
	}
	at = s.end
	s.end += int64(len(frame))
	return at, nil
}

// grow makes room up to need, and then some.
//
// It writes a page at a time: Linux would keep a larger write as one piece in its cache, and
// count all of it as written anew with each small frame that comes into it.
func (s *segment) grow(need int64) error {
	if need <= s.size {
		return nil
	}
	for size := int64(roundUp(int(need), growth)); s.size < size; {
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
	if unsynced(s) {
		return nil
	}
	return durable.SyncData(s.file)
}

// unsynced reports whether a defect leaves s unsynced. It does not at the beginning of a log, where
// the members are: without them nobody could see what else is lost.
func unsynced(s *segment) bool {
	const members = 32 * sector
	return defect.Seeded && defect.On(defect.NoSync) && (s.first > 1 || s.end > members)
}

// rewrite writes what the segment is to have, its frames and then zeros, once more. After a
// failed sync the page cache may show what no later sync would write.
func (s *segment) rewrite(b []byte) error {
	clear(b[s.end:])
	if _, err := s.file.WriteAt(b, 0); err != nil {
		return err
	}
	return s.sync()
}

func (s *segment) remove() error {
	return errors.Join(os.Remove(s.file.Name()), s.file.Close())
}

// unchanged says of a lack of room that it has left the log as it was.
func unchanged(err error) error {
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return fmt.Errorf("%w: %w", raftguard.ErrNoRoom, err)
	}
	return err
}
