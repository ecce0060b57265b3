package queue

import (
	"bytes"
	"testing"
)

func TestPrefaultKeepsTheContents(t *testing.T) {
	want := bytes.Repeat([]byte("0123456"), 20_000)
	b := bytes.Clone(want)
	for _, part := range [][]byte{nil, b[:1], b[1:100], b[3:], b} {
		prefault(part)
		if !bytes.Equal(b, want) {
			t.Fatalf("prefault of %d bytes changed the buffer", len(part))
		}
	}
}
