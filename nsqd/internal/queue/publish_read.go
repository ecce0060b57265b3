package queue

import (
	"bufio"
	"bytes"
	"errors"

	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
)

// ErrMessageTooLarge is returned by SplitLines for a line that exceeds the maximum message size.
var ErrMessageTooLarge = errors.New("message is too large")

// SplitLines returns the non-empty lines of body as messages. The last line needs no newline.
func SplitLines(body []byte, maxMsgSize int64) (*Batch, error) {
	s := new(Batch)
	for len(body) > 0 {
		line, rest, _ := bytes.Cut(body, newline)
		if int64(len(line)) > maxMsgSize {
			return nil, ErrMessageTooLarge
		}
		if len(line) > 0 {
			copy(s.Reserve(len(line), len(rest)/(len(line)+1)), line)
		}
		body = rest
	}
	return s, nil
}

var newline = []byte{'\n'}

// ReadBatch reads the body of an MPUB after its total size: a message count, followed by
// size-prefixed messages. As in upstream nsqd, the count and the message sizes determine where the
// body ends. The total size is not used, because existing clients compute it in three different
// ways. Every *wire.Error indicates a client error.
func ReadBatch(r *bufio.Reader, o *options.Options) (*Batch, error) {
	count, err := protocol.ReadSize(r)
	if err != nil {
		return nil, protocol.Errorf("E_BAD_BODY", "MPUB failed to read message count")
	}
	if most := (o.MaxBodySize - 4) / 5; count <= 0 || int64(count) > most { // 4 bytes of size and 1 of body at least
		return nil, protocol.Errorf("E_BAD_BODY", "MPUB invalid message count %d", count)
	}

	s := new(Batch)
	for i := range int(count) {
		size, err := protocol.ReadSize(r)
		if err != nil {
			return nil, protocol.Errorf("E_BAD_MESSAGE", "MPUB failed to read message(%d) body size", i)
		}
		switch all := s.size + int64(size); {
		case size <= 0:
			return nil, protocol.Errorf("E_BAD_MESSAGE", "MPUB invalid message(%d) body size %d", i, size)
		case int64(size) > o.MaxMsgSize:
			return nil, TooLarge(protocol.Errorf("E_BAD_MESSAGE", "MPUB message too big %d > %d", size, o.MaxMsgSize))
		case all > o.MaxBodySize:
			return nil, TooLarge(protocol.Errorf("E_BAD_BODY", "MPUB body too big %d > %d", all, o.MaxBodySize))
		}

		if err := s.Read(r, int(size), int(count)-i-1); err != nil {
			return nil, protocol.Errorf("E_BAD_MESSAGE", "MPUB failed to read message body")
		}
	}
	return s, nil
}
