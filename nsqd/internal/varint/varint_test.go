package varint

import (
	"encoding/binary"
	"testing"
)

func TestReaderStopsAtAnInvalidField(t *testing.T) {
	for _, c := range []struct {
		name, input string
		number      int64
		bytes, rest string
		invalid     bool
	}{
		{"valid", "\x05\x02abc", 5, "ab", "c", false},
		{"largest number", string(binary.AppendUvarint(nil, 1<<60)) + "\x01a", 1 << 60, "a", "", false},
		{"larger number", string(binary.AppendUvarint(nil, 1<<60+1)) + "\x01a", 0, "", "", true},
		{"truncated number", "\x80", 0, "", "", true},
		{"truncated bytes", "\x05\x02a", 5, "", "", true},
	} {
		r := Reader{Rest: []byte(c.input)}
		number, bytes := r.Number(), r.Bytes()
		if number != c.number || string(bytes) != c.bytes || string(r.Rest) != c.rest || r.Invalid != c.invalid {
			t.Errorf("%s: read %d and %q, leaving %+v", c.name, number, bytes, r)
		}
	}
}
