package fsutil_test

import (
	"bytes"
	"syscall"
	"testing"

	"nsqraft/internal/fsutil"
)

// lossyFile is a file in which each "?" is a lost block of one byte.
type lossyFile string

func (f lossyFile) ReadAt(b []byte, offset int64) (int, error) {
	stored, _, lost := bytes.Cut([]byte(f[offset:])[:len(b)], []byte("?"))
	n := copy(b, stored)
	if lost {
		return n, &fsutil.LostBlockError{Err: syscall.EIO, End: offset + int64(n) + 1}
	}
	return n, nil
}

func TestLostBlocksOverwriteAReusedBufferWithZeros(t *testing.T) {
	const file = "ab??cd?"
	want := bytes.ReplaceAll([]byte(file), []byte("?"), []byte{0})
	for from := range len(file) {
		for to := from + 1; to <= len(file); to++ {
			b := bytes.Repeat([]byte("x"), to-from)
			if n, err := fsutil.ZeroLost(lossyFile(file)).ReadAt(b, int64(from)); n != len(b) || err != nil || !bytes.Equal(b, want[from:to]) {
				t.Errorf("bytes %d to %d: read %d bytes into %q, %v; want %q", from, to, n, b, err, want[from:to])
			}
		}
	}
}
