// Package varint decodes the stored records that consist of unsigned varints and strings of bytes.
package varint

import "encoding/binary"

// A Reader reads the fields of records. After an invalid field, it has no more bytes, and every field is zero.
type Reader struct {
	Rest    []byte // the unread bytes
	Invalid bool
}

// Fail records an invalid field.
func (r *Reader) Fail() { *r = Reader{Invalid: true} }

// AtMost returns the next number, which is invalid if it exceeds limit.
func (r *Reader) AtMost(limit uint64) uint64 {
	n, size := binary.Uvarint(r.Rest)
	if size <= 0 || n > limit {
		r.Fail()
		return 0
	}
	r.Rest = r.Rest[size:]
	return n
}

// Number returns the next number, which must be so small that sums of such numbers do not overflow.
func (r *Reader) Number() int64 { return int64(r.AtMost(1 << 60)) }

// Bytes reads a length and that many bytes. The result is a part of r.Rest.
func (r *Reader) Bytes() (b []byte) {
	n := r.Number()
	if n > int64(len(r.Rest)) {
		r.Fail()
		return nil
	}
	b, r.Rest = r.Rest[:n], r.Rest[n:]
	return b
}
