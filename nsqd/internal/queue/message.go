package queue

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// A MessageID identifies a message on one nsqd.
type MessageID = protocol.MessageID

// headerSize is the size of a message header, which is the same on the wire and on disk.
const headerSize = protocol.HeaderSize

// A Message belongs to one channel, or to a topic that has not passed it to its channels yet. The
// copies of a message in different channels share one body.
type Message struct {
	// Read-only once it is published, but see detachBody. Body may be a part of a larger
	// buffer and must not be appended to.
	ID        MessageID
	Timestamp int64 // publish time, in Unix nanoseconds
	Body      []byte
	notBefore int64 // deferral deadline, in Unix nanoseconds; 0 if not deferred

	// Guarded by the mutex of the channel that holds the message.
	Attempts         uint16
	readAttempts     uint16    // Attempts in its record
	finished         bool      // finished or dropped
	hasUnreadRewrite bool      // an unread rewrite exists on disk
	borrowed         bool      // the topic keeps the message on behalf of the channel; see topic_loans.go
	away             bool      // counted in recovered.away
	holdsDeadline    bool      // the deadlines of the store count its held record
	ownsBody         bool      // Body shares its allocation with no other body
	unreadable       bool      // it is unloaded, and its record is damaged
	unloadedSize     int32     // the length of the body if that is only on disk; see channel_unloaded.go
	bodySum          uint32    // see dropBody; 0 if unknown
	recordSum        uint32    // of the record that was last read for it
	ticket           int64     // identifies its disk record in held; 0 if it has none, or only an unread rewrite
	due              int64     // if in flight or deferred: the deadline, by queueEnv.clock
	sent             int64     // if in flight: the delivery time, by queueEnv.clock
	consumer         *Consumer // if in flight: the recipient
	prev, next       *Message  // if in flight: its neighbours in a flightList
}

// messagePool is a pool of finished Messages for reuse.
var messagePool = sync.Pool{New: func() any { return new(Message) }}

// newMessage returns a zero Message. Messages are never allocated as an array, because one
// long-lived element would retain the others and their bodies.
func newMessage() *Message { return messagePool.Get().(*Message) }

// recycle returns the message to the pool. No reference to it may remain.
func (m *Message) recycle() {
	*m = Message{}
	messagePool.Put(m)
}

// detachBody copies the body of a potentially long-lived message out of the buffer that it shares
// with other messages. A body that fills at least half of the largest such buffer stays in place.
func (m *Message) detachBody() {
	if !m.ownsBody && len(m.Body) < readSizeLimit/2 {
		m.Body, m.ownsBody = bytes.Clone(m.Body), true
	}
}

// stored reports whether the message survives a shutdown without being written: it has a record or
// an unread rewrite on disk, or it is borrowed.
func (m *Message) stored() bool { return m.ticket != 0 || m.hasUnreadRewrite || m.borrowed }

// wasScheduled reports whether the message is a deferred publish that is due, and has not been delivered.
func (m *Message) wasScheduled() bool {
	return m.Attempts == 0 && m.notBefore != 0 && m.notBefore <= time.Now().UnixNano()
}

// forChannel returns a copy of a topic's message without the state of the topic's backlog.
func (m *Message) forChannel() *Message {
	return &Message{ID: m.ID, Timestamp: m.Timestamp, Body: m.Body, Attempts: m.Attempts, notBefore: m.notBefore}
}

// appendHeader appends the message header to b.
func (m *Message) appendHeader(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(m.Timestamp))
	b = binary.BigEndian.AppendUint16(b, m.Attempts)
	return append(b, m.ID[:]...)
}

// appendFrame appends the message in the disk queue format: an int32 size, the header and the body.
func (m *Message) appendFrame(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(headerSize+len(m.Body)))
	return append(m.appendHeader(b), m.Body...)
}

// decode fills m from a disk queue record without its size prefix. m.Body aliases b.
func (m *Message) decode(b []byte) error {
	if len(b) < headerSize {
		return fmt.Errorf("a message of %d bytes is shorter than the message header", len(b))
	}
	m.Timestamp = int64(binary.BigEndian.Uint64(b))
	m.Attempts = binary.BigEndian.Uint16(b[8:])
	m.readAttempts = m.Attempts
	m.ID = MessageID(b[10:headerSize])
	m.Body = b[headerSize:len(b):len(b)]
	return nil
}

// recordID returns the ID in a disk queue record without its size prefix.
func recordID(record []byte) MessageID { return MessageID(record[headerSize-len(MessageID{}):]) }

// ErrEmptyBody is returned by Publish for a message without a body, which a disk queue could not
// store.
var ErrEmptyBody = errors.New("message has no body")

// highestNumber returns the msgid.Number of the newest of the messages, or 0 if there are none.
func highestNumber(messages []*Message) uint64 {
	if len(messages) == 0 {
		return 0
	}
	newest := messages[len(messages)-1]
	for _, m := range messages {
		if string(m.ID[:]) > string(newest.ID[:]) {
			newest = m
		}
	}
	return msgid.Number(newest.ID)
}
