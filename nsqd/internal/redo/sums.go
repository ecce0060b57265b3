package redo

import (
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"sort"
	"sync"
)

// errLostWrite means that a file does not return the bytes that were written to it. It is not EIO, because readers
// skip a bad sector, whereas the log still has these bytes.
var errLostWrite = errors.New("the disk has lost a write")

// A pageSum is the checksum of adjacent writes within one page of a file.
type pageSum struct {
	offset int64
	length int32
	sum    uint32
}

func (p pageSum) end() int64 { return p.offset + int64(p.length) }

// read returns the verified bytes of p in buffer, which has pageSize bytes.
func (p pageSum) read(f io.ReaderAt, buffer []byte) (b []byte, ok bool) {
	b = buffer[:p.length]
	n, _ := f.ReadAt(b, p.offset) // an error makes the read short
	return b, n == len(b) && checksum(b) == p.sum
}

var pageBuffers = sync.Pool{New: func() any { return new([pageSize]byte) }}

// readVerified is f.ReadAt, and reports whether the result matches the pages, each of which overlaps b.
func readVerified(f io.ReaderAt, b []byte, offset int64, pages []pageSum) (n int, ok bool, err error) {
	n, err = f.ReadAt(b, offset)
	if len(pages) == 0 {
		return n, true, err
	}
	end := offset + int64(len(b))
	if offset+int64(n) < min(end, pages[len(pages)-1].end()) {
		return n, false, err
	}

	buffer := pageBuffers.Get().(*[pageSize]byte)
	defer pageBuffers.Put(buffer)
	for _, p := range pages {
		if p.offset >= offset && p.end() <= end {
			if checksum(b[p.offset-offset:p.end()-offset]) != p.sum {
				return n, false, err
			}
			continue
		}

		// b has only a part of this page, and the checksum covers all of it. The verified bytes replace that part.
		whole, ok := p.read(f, buffer[:])
		if !ok {
			return n, false, err
		}
		copy(b[max(0, p.offset-offset):], whole[max(0, offset-p.offset):])
	}
	return n, true, err
}

// pageSums has the checksums of the bytes that were written to a file since its last fsync. Calls of add, truncate and
// replace need entry.writing.
type pageSums struct {
	mu      sync.Mutex
	pages   []pageSum // in the order of their offsets
	cut     int64     // an offset at which a new page starts
	version uint64    // increases before bytes with a checksum change
}

// add records that b was written to f at the offset, and is now its end.
func (s *pageSums) add(f io.ReaderAt, b []byte, offset int64) {
	s.truncate(f, offset)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.appendLocked(b, offset)
}

// appendLocked adds the checksums of b, which was written at the offset. It extends the last pageSum where it can.
func (s *pageSums) appendLocked(b []byte, offset int64) {
	for len(b) > 0 {
		adjacent := len(s.pages) > 0 && s.pages[len(s.pages)-1].end() == offset
		atBoundary := offset%pageSize == 0 || offset == s.cut
		if !adjacent || atBoundary {
			s.pages = append(s.pages, pageSum{offset: offset})
		}
		p := &s.pages[len(s.pages)-1]
		n := min(int64(len(b)), pageSize-offset%pageSize)
		p.sum = crc32.Update(p.sum, castagnoli, b[:n])
		p.length += int32(n)
		b, offset = b[n:], offset+n
	}
}

// replace makes b at the offset the only bytes with checksums.
func (s *pageSums) replace(b []byte, offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.pages = nil
	s.appendLocked(b, offset)
}

// indexLocked returns the index of the first page that ends after the offset.
func (s *pageSums) indexLocked(offset int64) int {
	if n := len(s.pages); n == 0 || s.pages[n-1].end() <= offset {
		return n
	}
	return sort.Search(len(s.pages), func(i int) bool { return s.pages[i].end() > offset })
}

// truncate precedes the truncation of f. If the page at the new end is lost, it still fails its verification afterwards.
func (s *pageSums) truncate(f io.ReaderAt, size int64) {
	cut, _ := s.within(size, maxOffset)
	if len(cut) == 0 {
		return
	}
	last := cut[0]
	if last.offset < size {
		b, ok := last.read(f, make([]byte, pageSize))
		last.length = int32(size - last.offset)
		if ok {
			last.sum = checksum(b[:last.length])
		} else {
			s.endPage(size) // later writes must not count as lost
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.pages = s.pages[:s.indexLocked(size)]
	if last.offset < size {
		s.pages = append(s.pages, last)
	}
}

// endPage keeps the writes from the offset on out of the present pages, so that forget can drop all of those.
func (s *pageSums) endPage(offset int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cut = offset
}

// forget drops the pages that end within the first size bytes.
func (s *pageSums) forget(size int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pages = append([]pageSum(nil), s.pages[s.indexLocked(size):]...)
}

// within returns a copy of the pages that overlap a range, and their version.
func (s *pageSums) within(from, to int64) (pages []pageSum, version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pages = s.pages[s.indexLocked(from):]
	n := sort.Search(len(pages), func(i int) bool { return pages[i].offset >= to })
	return slices.Clone(pages[:n]), s.version
}

// read is f.ReadAt, and reports whether the result has the bytes that were written. f may change concurrently.
func (s *pageSums) read(f io.ReaderAt, b []byte, offset int64) (n int, ok bool, err error) {
	for {
		pages, version := s.within(offset, offset+int64(len(b)))
		n, ok, err = readVerified(f, b, offset, pages)
		if ok {
			return n, true, err
		}
		if _, current := s.within(0, 0); current == version { // otherwise a truncation or a repair may explain the mismatch
			return n, false, err
		}
	}
}

// verify reports whether a range of f has the bytes that were written.
func (s *pageSums) verify(f io.ReaderAt, from, to int64) bool {
	buffer := make([]byte, min(copySize, to-from))
	for ; from < to; from += copySize {
		if _, ok, _ := s.read(f, buffer[:min(copySize, to-from)], from); !ok {
			return false
		}
	}
	return true
}

// lastMismatch returns the last page within b, a copy of the file from the offset on, that b does not match.
func (s *pageSums) lastMismatch(b []byte, offset int64) (page pageSum, found bool) {
	end := offset + int64(len(b))
	pages, _ := s.within(offset, end)
	for _, p := range slices.Backward(pages) {
		if p.offset >= offset && p.end() <= end && checksum(b[p.offset-offset:p.end()-offset]) != p.sum {
			return p, true
		}
	}
	return pageSum{}, false
}
