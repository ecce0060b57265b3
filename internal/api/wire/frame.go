package wire

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

var (
	// ErrLineTooLong is returned by ReadLine.
	ErrLineTooLong = errors.New("line too long")

	// ReadBody's error wraps ErrReadSize if it could not read the four-byte size, and
	// ErrReadBody if it could not read the whole body. It also wraps the reader's error.
	ErrReadSize = errors.New("failed to read body size")
	ErrReadBody = errors.New("failed to read body")
)

// A SizeError is returned by ReadBody for a size outside 1..Max.
type SizeError struct {
	Size, Max int32
}

func (e *SizeError) Error() string {
	return fmt.Sprintf("body size %d is not in 1..%d", e.Size, e.Max)
}

// An Error is a protocol error that is sent to the peer. It has a code such as "E_INVALID" and
// an optional explanation such as "client must IDENTIFY".
type Error struct {
	Code, Text string
}

// Error returns what is written on the wire: "CODE text", or the code alone.
func (e *Error) Error() string {
	if e.Text == "" {
		return e.Code
	}
	return e.Code + " " + e.Text
}

// ReadLine returns the next line without its \n and without a \r before that.
// The line is valid until the next read from r.
//
// The newline must be within the first max bytes. Otherwise ReadLine returns ErrLineTooLong as
// soon as max bytes have arrived, and the stream is unusable. It holds at most max bytes in
// addition to r's buffer. At the end of the stream it returns io.EOF, or io.ErrUnexpectedEOF
// within a line.
func ReadLine(r *bufio.Reader, max int) ([]byte, error) {
	var head []byte // the start of a line that exceeds r's buffer; nil if max fits in the buffer
	scanned := 0    // buffered bytes known to hold no newline
	for {
		buf, err := r.Peek(min(r.Buffered(), max-len(head)))
		if err != nil {
			return nil, err
		}
		if i := bytes.IndexByte(buf[scanned:], '\n'); i >= 0 {
			line := buf[:scanned+i]
			// The buffer is not moved by discarding, so line stays valid.
			if _, err := r.Discard(len(line) + 1); err != nil {
				return nil, err
			}
			if head != nil {
				line = append(head, line...)
			}
			return bytes.TrimSuffix(line, []byte{'\r'}), nil
		}
		if len(head)+len(buf) >= max {
			return nil, ErrLineTooLong
		}
		scanned = len(buf)
		if scanned == r.Size() {
			head = append(head, buf...)
			if _, err := r.Discard(scanned); err != nil {
				return nil, err
			}
			scanned = 0
		}
		if _, err := r.Peek(scanned + 1); err != nil {
			if err == io.EOF && len(head)+scanned > 0 {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
}

// ReadBody reads a big-endian int32 and then that many bytes. For a size outside 1..max, it
// returns a *SizeError without allocating. Other errors wrap ErrReadSize or ErrReadBody.
func ReadBody(r io.Reader, max int32) ([]byte, error) {
	var prefix [4]byte
	if _, err := io.ReadFull(r, prefix[:]); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrReadSize, err)
	}
	size := int32(binary.BigEndian.Uint32(prefix[:]))
	if size <= 0 || size > max {
		return nil, &SizeError{Size: size, Max: max}
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return nil, fmt.Errorf("%w: %w", ErrReadBody, err)
	}
	return body, nil
}

// WriteFrame writes the size of body as a big-endian int32, followed by body, in one Write.
// This is nsqlookupd's reply framing, which has no frame type.
func WriteFrame(w io.Writer, body []byte) error {
	buf := make([]byte, 0, 4+len(body))
	buf = binary.BigEndian.AppendUint32(buf, uint32(len(body)))
	buf = append(buf, body...)
	_, err := w.Write(buf)
	return err
}
