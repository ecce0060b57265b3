package copies

import (
	"encoding/binary"
	"path/filepath"

	"nsqraft/nsqd/internal/diskqueue"
)

const (
	// readMessages and readBytes bound one read from a disk queue.
	readMessages = 1024
	readBytes    = 1 << 20
	// slack is the number of bytes of finished messages that a queue may always retain. Beyond
	// that, it may retain as many finished messages as it has unfinished ones.
	slack = 16 << 20
)

// A queue stores the copy of one of the primary's queues. Its disk queue also contains finished
// messages, because their space cannot be freed individually.
type queue struct {
	name       string
	disk       *diskqueue.Queue
	path       string       // common prefix of its file paths
	bytes      int64        // on disk
	unfinished *idSet       // nil if all messages count as unfinished: see readUnfinished
	returned   map[ID]state // messages that were requeued, deferred or timed out
	early      *idSet       // finished during the resend, which may still contain them
}

// A state is the delivery state of a message that is missing from its frame or supersedes it.
type state struct {
	attempts uint16 // 0 keeps the value in the frame
	until    int64
}

func openQueue(folder, name string, o diskqueue.Options) (*queue, error) {
	disk, err := diskqueue.Open(folder, name, o)
	if err != nil {
		return nil, err
	}
	return &queue{
		name: name, disk: disk, path: filepath.Join(folder, name),
		unfinished: newIDSet(), returned: make(map[ID]state), early: newIDSet(),
	}, nil
}

func (q *queue) put(frames []byte, ids []ID, until int64) error {
	if until != 0 {
		frames = appendDeferred(nil, frames, until)
	}
	if err := q.disk.PutFrames(frames, len(ids)); err != nil {
		return err
	}
	q.bytes += int64(len(frames))
	q.unfinished.add(ids...)
	if q.early.size > 0 {
		for _, id := range ids {
			if q.early.has(id) {
				q.unfinished.remove(id)
			}
		}
	}
	return nil
}

// finish marks messages as finished. During a resend, indicated by syncing, a message can be
// finished before it arrives.
func (q *queue) finish(ids []ID, syncing bool) error {
	for _, id := range ids {
		if q.unfinished.remove(id) {
			delete(q.returned, id)
		}
	}
	if syncing {
		q.early.add(ids...)
	}
	return q.tidy(2 * len(ids))
}

// cluttered reports whether finished messages occupy enough disk space to justify compaction.
func (q *queue) cluttered() bool {
	all := q.disk.Depth()
	finished := all - int64(q.unfinished.size)
	return finished > int64(q.unfinished.size) && q.bytes/max(1, all)*finished > slack
}

// tidy compacts a cluttered queue. It reads the oldest messages, stopping once it has read more
// than most, and moves the unfinished ones to the tail.
func (q *queue) tidy(most int) error {
	for seen := 0; seen <= most && q.cluttered(); {
		if q.unfinished.size == 0 {
			q.bytes = 0
			return q.disk.Empty()
		}
		messages, err := q.disk.Next(readMessages, readBytes)
		if err != nil {
			return err
		}
		seen += len(messages)
		left, count := q.remaining(messages)
		if err := q.disk.PutFrames(left, count); err != nil {
			return err
		}
		q.bytes += int64(len(left))
		q.disk.Release(int64(len(messages)))
	}
	return nil
}

// remaining returns the unfinished ones among messages as frames, and subtracts all messages from
// q.bytes.
func (q *queue) remaining(messages [][]byte) (frames []byte, count int) {
	for _, m := range messages {
		q.bytes -= int64(4 + len(m))
		if q.unfinished.has(idOf(m)) {
			frames = append(binary.BigEndian.AppendUint32(frames, uint32(len(m))), m...)
			count++
		}
	}
	return frames, count
}

func (q *queue) empty() error {
	q.unfinished.clear()
	clear(q.returned)
	q.bytes = 0
	return q.disk.Empty()
}

// take passes the unfinished messages to give, and then releases them.
func (q *queue) take(give func([]Message) error) (taken int, err error) {
	for {
		frames, err := q.disk.Next(readMessages, readBytes)
		if err != nil || len(frames) == 0 {
			return taken, err
		}

		var messages []Message
		for _, f := range frames {
			m := decode(f)
			if q.unfinished != nil && !q.unfinished.remove(m.ID) { // finished, or a duplicate record
				continue
			}
			messages = append(messages, q.current(m))
		}

		if len(messages) > 0 {
			if err := give(messages); err != nil {
				for _, m := range messages {
					if q.unfinished != nil {
						q.unfinished.add(m.ID)
					}
				}
				return taken, err
			}
		}

		taken += len(messages)
		q.disk.Release(int64(len(frames)))
	}
}

// current returns m with the attempts and the deadline of its last requeue.
func (q *queue) current(m Message) Message {
	if now, ok := q.returned[m.ID]; ok {
		m.Attempts = max(m.Attempts, now.attempts)
		m.Until = now.until
	}
	return m
}

// A Message is an unfinished message of a primary.
type Message struct {
	ID        ID
	Timestamp int64 // publish time, in Unix nanoseconds
	Attempts  uint16
	Until     int64 // deferral deadline, in Unix nanoseconds; 0 if not deferred
	Body      []byte
}

// On disk, a deferred message has the sign bit of its timestamp set, and its deadline appended to
// its body.
const (
	deferredSign = 1 << 7 // in the first byte after the size
	deferredSize = 8
)

// appendDeferred appends the messages in frames to b, encoded as deferred until the given time.
func appendDeferred(b, frames []byte, until int64) []byte {
	for r := (reader{rest: frames}); len(r.rest) > 0; {
		message := r.take(int(r.number(4)))
		b = binary.BigEndian.AppendUint32(b, uint32(len(message)+deferredSize))
		b = append(b, message[0]|deferredSign)
		b = append(b, message[1:]...)
		b = binary.BigEndian.AppendUint64(b, uint64(until))
	}
	return b
}

// decode decodes a frame without its size prefix.
func decode(frame []byte) (m Message) {
	if end := len(frame) - deferredSize; frame[0]&deferredSign != 0 && end >= frameHeader-4 {
		m.Until = int64(binary.BigEndian.Uint64(frame[end:]))
		frame = frame[:end]
		frame[0] &^= deferredSign
	}
	m.ID = idOf(frame)
	m.Timestamp = int64(binary.BigEndian.Uint64(frame))
	m.Attempts = binary.BigEndian.Uint16(frame[8:])
	m.Body = frame[frameHeader-4:]
	return m
}

// idOf returns the ID in a frame without its size prefix.
func idOf(message []byte) ID { return ID(message[idOffset-4:]) }
