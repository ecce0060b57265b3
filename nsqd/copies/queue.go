package copies

import (
	"encoding/binary"
	"path/filepath"

	"nsqraft/nsqd/diskqueue"
)

const (
	// readMessages and readBytes bound what is read at a time.
	readMessages = 1024
	readBytes    = 1 << 20
	// slack is how many bytes of finished messages a queue may hold, or as many messages as are
	// unfinished.
	slack = 16 << 20
)

// A queue has the copies of one of the owner's queues. On disk there are finished ones among
// them, for which there is no room of their own to be given back.
type queue struct {
	name       string
	disk       *diskqueue.Queue
	path       string       // of its files, without what is behind its name
	bytes      int64        // on disk
	unfinished *idSet       // nil: all, see readUnfinished
	returned   map[ID]state // those that were delivered
	early      *idSet       // finished during the resend, which may still bring them
}

// A state is what a frame does not say, or not any more.
type state struct {
	attempts uint16 // 0: as in the frame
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

// finish ends messages. While the owner sends all that it has, one may be finished before it
// comes.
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

// cluttered reports whether the finished messages on disk take room that is worth a look.
func (q *queue) cluttered() bool {
	all := q.disk.Depth()
	finished := all - int64(q.unfinished.size)
	return finished > int64(q.unfinished.size) && q.bytes/max(1, all)*finished > slack
}

// tidy makes room on disk if there are many finished messages: it looks at the oldest, about
// as many as most, and puts the unfinished among them to the end.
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

// remaining returns those of the messages that are unfinished, as frames; they leave the disk.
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

// take gives away what is unfinished, and lets go of it.
func (q *queue) take(give func([]Message) error) (taken int, err error) {
	for {
		frames, err := q.disk.Next(readMessages, readBytes)
		if err != nil || len(frames) == 0 {
			return taken, err
		}
		var messages []Message
		for _, f := range frames {
			m := decode(f)
			if q.unfinished != nil && !q.unfinished.remove(m.ID) { // there may be two of it
				continue
			}
			if now, ok := q.returned[m.ID]; ok {
				m.Attempts, m.Until = max(m.Attempts, now.attempts), now.until
			}
			messages = append(messages, m)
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

// A Message is one that its owner has left.
type Message struct {
	ID        ID
	Timestamp int64 // of the publish, in ns since 1970
	Attempts  uint16
	Until     int64 // not to be delivered before, in ns since 1970; 0: at once
	Body      []byte
}

// A deferred message has on disk the sign of its time set, and until when it is deferred behind
// its body.
const (
	deferredSign = 1 << 7 // of the first byte behind the size
	deferredSize = 8
)

// appendDeferred appends the messages in frames as those that are deferred.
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

// decode takes a frame apart, without its size.
func decode(frame []byte) (m Message) {
	if end := len(frame) - deferredSize; frame[0]&deferredSign != 0 && end >= frameHeader-4 {
		m.Until = int64(binary.BigEndian.Uint64(frame[end:]))
		frame = frame[:end]
		frame[0] &^= deferredSign
	}
	m.ID, m.Timestamp, m.Attempts = idOf(frame), int64(binary.BigEndian.Uint64(frame)), binary.BigEndian.Uint16(frame[8:])
	m.Body = frame[frameHeader-4:]
	return m
}

// idOf returns the id of a message without its size.
func idOf(message []byte) ID { return ID(message[idOffset-4:]) }
