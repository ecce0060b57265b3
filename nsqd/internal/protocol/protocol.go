// Package protocol has the elements of protocol V2 that nsqd's packages share: frame types, message
// IDs, errors and size-prefixed bodies. Package tcp implements the commands.
package protocol

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"nsqraft/internal/api/wire"
)

// Frame types of protocol V2.
const (
	FrameResponse = 0
	FrameError    = 1
	FrameMessage  = 2
)

// Heartbeat is the payload of a heartbeat frame. It must not be modified.
var Heartbeat = []byte("_heartbeat_")

// Errorf returns a protocol error with the given code, to be sent to the client.
func Errorf(code, format string, args ...any) error {
	return &wire.Error{Code: code, Text: fmt.Sprintf(format, args...)}
}

// A MessageID identifies a message on one nsqd. It consists of 16 lower-case hex digits, both on
// the wire and on disk.
type MessageID [16]byte

// String returns the 16 digits.
func (id MessageID) String() string { return string(id[:]) }

// HeaderSize is the size of a message header on the wire and on disk: a big-endian int64 timestamp
// in nanoseconds, a big-endian uint16 attempt count, and the ID.
const HeaderSize = 8 + 2 + len(MessageID{})

// BodyChunk is the initial allocation, in bytes, for a body that was declared but has not arrived
// yet. It is also the approximate maximum size of a buffer shared by the messages of one request,
// and so bounds the memory that one long-lived message retains.
const BodyChunk = 64 << 10

// ReadSize reads a big-endian int32.
func ReadSize(r *bufio.Reader) (int32, error) {
	b, err := r.Peek(4)
	if err != nil {
		return 0, err
	}
	n := int32(binary.BigEndian.Uint32(b))
	r.Discard(4) // cannot fail after Peek
	return n, nil
}

// ReadBytes reads n bytes, and allocates memory only as the data arrives.
func ReadBytes(r *bufio.Reader, n int) ([]byte, error) { return ReadWithHeader(r, 0, n) }

// firstChunks holds buffers for the start of a large body, which is copied once it has arrived.
var firstChunks = sync.Pool{New: func() any { return new([BodyChunk]byte) }}

// ReadWithHeader is like ReadBytes, but precedes the data with header zero bytes.
func ReadWithHeader(r *bufio.Reader, header, n int) ([]byte, error) {
	n += header
	var body []byte
	if n <= BodyChunk {
		body = make([]byte, n)
	} else {
		first := firstChunks.Get().(*[BodyChunk]byte)
		defer firstChunks.Put(first)
		body = first[:]
		clear(body[:header])
	}

	for have := header; ; {
		read, err := io.ReadFull(r, body[have:])
		if err != nil {
			return nil, err
		}
		have += read
		if have == n {
			return body, nil
		}

		grown := make([]byte, min(n, 4*len(body)))
		copy(grown, body)
		body = grown
	}
}

// ReadBuffer is the size of the buffer for received commands, in bytes.
const ReadBuffer = 16 << 10
