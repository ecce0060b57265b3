package replication

import (
	"bytes"
	"errors"
	"io"

	"nsqraft/nsqd/internal/datadir"
)

// The fsync of an append must also commit the file's new size and blocks, which costs ext4 two further device
// operations. A segment that receives small commits is therefore filled with zeros ahead of its entries.
//
// endMark follows the last entry of such a file. Zeros without it are damage, because a lost block reads as zeros too.
// The mark is the header of an empty entry, so versions up to 0.12.0 read all entries, and take the rest for an
// incomplete write. A sealed segment is truncated, so they meet a mark only after a crash.
const endMark = "\x00\x00\x00\x00end."

const (
	// maxFill bounds the zeros of one fill, in bytes. Cloud volumes count a write of this size as one operation.
	maxFill = 256 << 10
	// fillDivisor bounds the zeros to a part of the entries' size, so that a small copy stays small.
	fillDivisor = 8
	// commitsPerFill is the least number of commits that a fill must last. Larger commits gain less than the zeros cost.
	commitsPerFill = 8
)

// A SegmentFile writes the entries of one segment.
type SegmentFile struct {
	datadir.File
	admit  func(size int64) (done func(), err error) // see Disk.Admit
	end    int64                                     // of the entries
	length int64                                     // of the file; endMark and zeros follow end if it is larger
	// significant is the length of the entries without their trailing zeros; see check.
	significant int64
}

// Append writes an entry, and returns how many of its bytes were written. It may use the capacity of entry.
func (f *SegmentFile) Append(entry []byte) (int, error) {
	size := len(entry)
	if f.end+int64(size) < f.length {
		entry = append(entry, endMark...)
	}
	n, err := f.writeAtEnd(entry)
	if err == nil {
		err = f.check()
	}
	if significant := len(bytes.TrimRight(entry[:size], "\x00")); err == nil && significant > 0 {
		f.significant = f.end + int64(significant)
	}
	n = min(n, size)
	f.end += int64(n)
	return n, err
}

// fill writes up to limit zeros after the entries if none are left, and if commits of the given size would gain from
// them.
func (f *SegmentFile) fill(commit, limit int64) {
	size := min(f.end/fillDivisor, maxFill, limit)
	if f.length > f.end+entryHeader || size < commitsPerFill*max(commit, entryHeader) {
		return
	}
	zeros := make([]byte, size)
	copy(zeros, endMark)
	if _, err := f.writeAtEnd(zeros); err != nil { // the entries are unchanged, and further ones are appended
		f.trim()
	}
}

// trim removes the mark and the zeros. A failure only wastes their space.
func (f *SegmentFile) trim() {
	if f.length > f.end && f.Truncate(f.end) == nil {
		f.length = f.end
	}
}

// writeAtEnd writes b after the entries.
func (f *SegmentFile) writeAtEnd(b []byte) (int, error) {
	done, err := f.admit(int64(len(b)))
	if err != nil {
		return 0, err
	}
	defer done()
	n, err := f.WriteAt(b, f.end)
	f.length = max(f.length, f.end+int64(n))
	return n, err
}

// check returns errDamaged if another program has truncated the entries. The length of the file does not show that,
// because the next write restores it. That write leaves zeros in the gap, so check reads the last byte that was not zero.
func (f *SegmentFile) check() error {
	if f.significant == 0 {
		return nil
	}
	var last [1]byte
	if _, err := f.ReadAt(last[:], f.significant-1); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if last[0] == 0 {
		return errDamaged
	}
	return nil
}
