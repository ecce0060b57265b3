package nsqd

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"

	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/replication"
)

// A queueSnapshot holds the unfinished messages of a topic or channel. It implements
// replication.Cursor. The zero value is empty.
type queueSnapshot struct {
	queues    []string // its name
	memory    []chunk
	disk      *diskqueue.Snapshot
	deadlines *deadlines
	next      func() (chunk, error, bool) // reads disk; nil before its first use
	stop      func()
}

// Snapshot implements replication.Queues.
func (q *replicationQueues) Snapshot(queue string, newestFirst bool) replication.Cursor {
	t, c := q.find(queue)
	if t == nil || t.backlog.store == nil || c != nil && c.backlog.store == nil {
		return new(queueSnapshot)
	}
	t.excludePuts()()
	b, inMemory := &t.backlog, t.inMemory
	if c != nil {
		b, inMemory = &c.backlog, c.inMemory
	}
	b.mu.Lock()
	b.lockDisk()
	messages := inMemory()
	packed := slices.DeleteFunc(b.memory.all(), func(p chunk) bool { return p.single != nil })
	s := &queueSnapshot{queues: []string{queue}, disk: b.store.queue.Snapshot(), deadlines: b.store.deadlines}
	b.unlockDisk()
	b.mu.Unlock()
	slices.SortFunc(messages, func(a, b *Message) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	s.memory = append(singles(messages), packed...)
	if newestFirst {
		s.disk.Reverse()
	}
	return s
}

// inMemory returns copies of the unfinished messages that are in memory and not packed. mu is held.
func (c *Channel) inMemory() []*Message {
	b := &c.backlog
	messages := slices.DeleteFunc(slices.Collect(maps.Values(b.known)), func(m *Message) bool { return m.finished })
	for _, p := range append(b.memory.all(), singles(c.deferred)...) {
		if p.single != nil && b.known[p.single.ID] == nil {
			messages = append(messages, p.single)
		}
	}
	return cloneForDisk(messages, c.deferralDeadline)
}

// inMemory is like Channel.inMemory. It includes the messages that the pump is moving.
func (t *Topic) inMemory() []*Message {
	var messages []*Message
	for _, r := range t.backlog.held.records {
		if r.message != nil {
			messages = append(messages, r.message)
		}
	}
	for _, p := range t.backlog.memory.all() {
		if p.single != nil && p.single.ticket == 0 {
			messages = append(messages, p.single)
		}
	}
	return cloneForDisk(messages, func(m *Message) int64 { return m.notBefore })
}

// Next implements replication.Cursor.
func (s *queueSnapshot) Next() ([]replication.Batch, error) {
	if len(s.memory) > 0 {
		n := 0
		for size := 0; n < len(s.memory) && size < bodyChunk; n++ {
			size += s.memory[n].size()
		}
		part := s.memory[:n]
		s.memory = s.memory[n:]
		return toBatches(s.queues, part), nil
	}
	if s.disk == nil {
		return nil, io.EOF
	}
	if s.next == nil {
		s.next, s.stop = iter.Pull2(s.readDisk)
	}
	p, err, ok := s.next()
	switch {
	case !ok:
		return nil, io.EOF
	case err != nil:
		return nil, err
	case s.deadlines.len() == 0:
		return toBatches(s.queues, []chunk{p}), nil
	}
	messages := p.unpacked()
	for _, m := range messages {
		m.notBefore = s.deadlines.of(m.ID)
	}
	return toBatches(s.queues, singles(messages)), nil
}

var errSnapshotClosed = errors.New("the snapshot was closed")

func (s *queueSnapshot) readDisk(yield func(chunk, error) bool) {
	_, err := s.disk.Read(func(frames []byte, n int) error { // replication notices missing messages itself
		if !yield(chunk{count: n, frames: frames}, nil) {
			return errSnapshotClosed
		}
		return nil
	})
	if err != nil && err != errSnapshotClosed {
		yield(chunk{}, err)
	}
}

// Close implements replication.Cursor.
func (s *queueSnapshot) Close() {
	if s.stop != nil {
		s.stop()
	}
	if s.disk != nil {
		s.disk.Close()
	}
}
