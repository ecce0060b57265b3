package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/forward"
	"nsqraft/cmd/internal/load"
	"nsqraft/internal/api/wire"
)

// errorFrame returns the code and text of the error frame in err, or empty strings if there is none.
func errorFrame(err error) (code, text string) {
	frame, _ := errors.AsType[nsq.ErrProtocol](err)
	code, text, _ = strings.Cut(frame.Reason, " ")
	return code, text
}

// publishFailed reports whether err is nsqd's failure to queue a valid publish.
func publishFailed(err error) bool {
	code, _ := errorFrame(err)
	return code == "E_PUB_FAILED" || code == "E_MPUB_FAILED"
}

// classify returns the kind of refusal that err is. The protocol distinguishes the queue limits
// from other failures only by their text.
func classify(err error) load.Refusal {
	switch code, text := errorFrame(err); {
	case errors.Is(err, errUnbatched):
		return load.Unbatched
	case forward.QueueFull(err):
		return load.Full
	case code == "E_BAD_BODY", code == "E_BAD_MESSAGE":
		return load.TooLarge
	case publishFailed(err) && strings.Contains(text, wire.ExceedsLimitText):
		return load.TooLarge
	}
	return load.Other
}

// mayBeStored reports whether nsqd may have stored messages of a publish that returned err. A session
// returns ErrNotConnected for a command without a response, and dial returns other errors.
func mayBeStored(err error) bool {
	return errors.Is(err, nsq.ErrNotConnected) || (publishFailed(err) && classify(err) == load.Other)
}

// refusedEverywhere reports whether err is a protocol error that every other nsqd would also return.
func refusedEverywhere(err error) bool {
	code, _ := errorFrame(err)
	return code != "" && !publishFailed(err)
}

// sizes are the byte counts of an MPUB that nsqd limits.
type sizes struct {
	body    int // limited by --max-body-size
	message int // of the longest message; limited by --max-msg-size
}

func sizesOf(batch []load.Record) sizes {
	s := sizes{body: load.Size(batch)}
	for _, r := range batch {
		s.message = max(s.message, len(r.Body))
	}
	return s
}

func (s sizes) exceeds(other sizes) bool { return s.body > other.body || s.message > other.message }

// sizeRefusal returns the error with which the nsqd refuses an MPUB of the given sizes. It returns
// nil if the sizes are within the limits, or if the nsqd does not respond.
//
// nsqd closes the connection without reading the rest of an oversized MPUB. The resulting TCP reset
// can destroy the error frame, and the refusal then looks like a crash after which the batch may be
// stored. sizeRefusal tells the two apart. On a new connection, it sends only the start of an MPUB
// whose message is too large for any nsqd. That publishes nothing, and leaves nothing unread.
func (c *connection) sizeRefusal(size sizes) error {
	config := *c.config
	config.ReadTimeout = c.pingTimeout
	config.Logger = nil
	s, err := dial(c.addr, &config, nil)
	if err != nil {
		return nil
	}
	defer s.close()
	defer time.AfterFunc(c.pingTimeout, s.close).Stop()

	start := fmt.Appendf(nil, "MPUB %s\n", c.topic)
	for _, field := range []uint32{uint32(size.body), 1, math.MaxInt32} { // body size, count, message size
		start = binary.BigEndian.AppendUint32(start, field)
	}
	if _, err := s.conn.Write(start); err != nil || s.conn.Flush() != nil {
		return nil
	}

	_, err = s.await()
	frame, _ := errors.AsType[nsq.ErrProtocol](err)
	return refusalOf(size, frame.Reason)
}

// refusalOf returns the result of sizeRefusal for the error frame that it has received.
func refusalOf(size sizes, frame string) error {
	var sent, limit int
	if _, err := fmt.Sscanf(frame, "E_BAD_BODY MPUB body too big %d > %d", &sent, &limit); err == nil {
		return nsq.ErrProtocol{Reason: frame}
	}
	if _, err := fmt.Sscanf(frame, "E_BAD_MESSAGE MPUB message too big %d > %d", &sent, &limit); err == nil && size.message > limit {
		return nsq.ErrProtocol{Reason: fmt.Sprintf("E_BAD_MESSAGE MPUB message too big %d > %d", size.message, limit)}
	}
	return nil
}
