package queue

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"iter"
	"maps"
	"slices"
	"time"

	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/origin"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/queue/internal/deferral"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
	"nsqraft/nsqd/internal/replication"
)

// A queueSnapshot holds the unfinished messages of a topic or channel. It implements
// replication.Cursor. The zero value is empty.
type queueSnapshot struct {
	queues    []string // its name
	memory    []chunk
	parked    *parkedSnapshot // nil if no message is parked or unloaded
	disk      *diskqueue.Snapshot
	deadlines *deferral.Table
	pressure  *memoryPressure
	origins   *origin.Reader                // nil if the topic had none
	dead      *deadLetterState              // counts the snapshot; nil once it is closed
	next      func() ([]chunk, error, bool) // reads parked and disk; nil before its first use
	stop      func()
	damaged   bool // messages on disk were skipped
}

// Snapshot implements replication.Queues.
func (q *replicationQueues) Snapshot(queue string, newestFirst bool) replication.Cursor {
	b, found := q.find(queue)
	if !found || !b.Durable() {
		return new(queueSnapshot)
	}
	return b.snapshot(newestFirst)
}

// snapshot is replication.Queues.Snapshot for a durable queue.
func (q Ref) snapshot(newestFirst bool) *queueSnapshot {
	t := q.topic
	t.dead.snapshots.Add(1)
	t.excludePuts()()

	// With the disk lock, no message is between the disk and memory.
	q.mu.Lock()
	q.acquireDiskUnlocking()
	messages, packed := q.inMemoryLocked()
	messages = slices.DeleteFunc(messages, (*Message).unloaded)
	s := &queueSnapshot{
		queues: []string{q.store.name}, disk: q.store.Snapshot(),
		deadlines: q.store.deadlines, pressure: q.pressure, dead: &t.dead,
	}
	if q.hasStoredBodiesLocked() {
		s.parked = q.channel.snapshotParkedLocked()
	}
	q.releaseDiskLocked()
	q.mu.Unlock()

	slices.SortFunc(messages, func(a, b *Message) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	s.memory = append(singles(messages), packed...)
	if t.dead.origins.Len() > 0 {
		s.origins = t.dead.origins.Reader()
	}
	if newestFirst {
		s.disk.Reverse()
	}
	return s
}

// inMemoryLocked returns the unfinished messages that are in memory: the packed ones, and copies of the others.
func (q Ref) inMemoryLocked() (copies []*Message, packed []chunk) {
	packed = slices.DeleteFunc(q.memory.all(), func(ck chunk) bool { return ck.single != nil })
	if q.channel != nil {
		return q.channel.inMemoryLocked(), packed
	}
	return q.topic.inMemoryLocked(), packed
}

// inMemoryLocked returns copies of the unfinished messages that are in memory and not packed.
func (c *Channel) inMemoryLocked() []*Message {
	b := &c.backlog
	messages := slices.DeleteFunc(slices.Collect(maps.Values(b.known)), func(m *Message) bool { return m.finished })
	for _, p := range c.Ref().loadedLocked() {
		if p.single != nil && b.known[p.single.ID] == nil {
			messages = append(messages, p.single)
		}
	}
	return b.cloneForDiskLocked(messages, c.deferralDeadlineLocked)
}

// inMemoryLocked is like Channel.inMemory. It includes the messages that the pump is moving.
func (t *Topic) inMemoryLocked() []*Message {
	var messages []*Message
	for _, r := range t.backlog.held.from(0) {
		if r.message != nil {
			messages = append(messages, r.message)
		}
	}
	for _, p := range t.backlog.memory.all() {
		if p.single != nil && p.single.ticket == 0 {
			messages = append(messages, p.single)
		}
	}
	return t.backlog.cloneForDiskLocked(messages, func(m *Message) int64 { return m.notBefore })
}

// Next implements replication.Cursor.
func (s *queueSnapshot) Next() ([]replication.Batch, error) {
	if len(s.memory) > 0 {
		n := 0
		for size := 0; n < len(s.memory) && size < protocol.BodyChunk; n++ {
			size += s.memory[n].size()
		}
		part := s.memory[:n]
		s.memory = s.memory[n:]
		return s.batchesOf(part)
	}

	if s.disk == nil {
		return nil, io.EOF
	}
	if s.next == nil {
		s.next, s.stop = iter.Pull2(s.readDisk)
	}

	batch, err, ok := s.next()
	switch {
	case !ok:
		return nil, io.EOF
	case err != nil:
		return nil, err
	}
	s.pressure.allocated(len(batch), diskSize(batch))
	return s.batchesOf(batch)
}

func (s *queueSnapshot) batchesOf(batch []chunk) ([]replication.Batch, error) {
	if s.origins == nil {
		return toBatches(s.queues, batch), nil
	}
	origins, err := findOrigins(s.origins, batch)
	if err != nil {
		return nil, err
	}
	return toBatchesWithOrigins(s.queues, batch, origins), nil
}

// withDeadlines returns unread messages with their deadlines.
func (s *queueSnapshot) withDeadlines(ck chunk) []chunk {
	if s.deadlines.Len() == 0 {
		return []chunk{ck}
	}
	messages := ck.unpacked()
	for _, m := range messages {
		m.notBefore = s.deadlines.Of(m.ID)
	}
	return singles(messages)
}

var errSnapshotClosed = errors.New("the snapshot was closed")

func (s *queueSnapshot) readDisk(yield func([]chunk, error) bool) {
	read := func(from *diskqueue.Snapshot, convert func(chunk) []chunk) bool {
		damaged, err := from.Read(func(frames []byte, n int) error {
			if batch := convert(chunk{count: n, frames: frames}); len(batch) > 0 && !yield(batch, nil) {
				return errSnapshotClosed
			}
			return nil
		})
		s.damaged = s.damaged || damaged
		if err != nil && !errors.Is(err, errSnapshotClosed) {
			yield(nil, err)
		}
		return err == nil
	}
	if s.parked == nil || read(s.parked.held, s.parked.selectFrom) {
		read(s.disk, s.withDeadlines)
	}
}

// Close implements replication.Cursor.
func (s *queueSnapshot) Close() {
	if s.dead != nil {
		s.dead.snapshots.Add(-1)
		s.dead = nil
	}
	if s.stop != nil {
		s.stop()
	}
	if s.disk != nil {
		s.disk.Close()
	}
	if s.parked != nil {
		s.parked.held.Close()
	}
}

// A parkedSnapshot holds the parked and unloaded messages of a channel. Their records lie among finished ones.
type parkedSnapshot struct {
	held     *diskqueue.Snapshot
	messages []parkindex.Entry // the ticket is 0 once selected; Due is 0 if in flight
	sorted   bool              // by key
	epoch    int64             // when queueEnv.clock was 0, in Unix nanoseconds
}

// snapshotParkedLocked returns the parked and unloaded messages. The caller holds the disk lock.
func (c *Channel) snapshotParkedLocked() *parkedSnapshot {
	b := &c.backlog
	now := c.env.clock()
	s := &parkedSnapshot{
		epoch:    time.Now().UnixNano() - now,
		held:     b.store.SnapshotHeld(),
		messages: slices.AppendSeq(make([]parkindex.Entry, 0, b.parked.Len()), b.parked.All()),
	}
	for _, m := range c.unloadedLocked() {
		s.messages = append(s.messages, parkindex.Entry{Ticket: m.ticket, Key: idset.Key(m.ID), Attempts: b.storedAttemptsLocked(m)})
	}
	return s
}

// selectFrom returns the parked messages among held records, with their attempts and deadlines.
func (s *parkedSnapshot) selectFrom(records chunk) (batch []chunk) {
	if !s.sorted {
		slices.SortFunc(s.messages, func(a, b parkindex.Entry) int { return cmp.Compare(a.Key, b.Key) })
		s.sorted = true
	}
	for _, m := range records.unpacked() {
		i, found := slices.BinarySearchFunc(s.messages, idset.Key(m.ID), func(p parkindex.Entry, key uint64) int {
			return cmp.Compare(p.Key, key)
		})
		if found && s.messages[i].Ticket != 0 {
			p := &s.messages[i]
			m.Attempts = p.Attempts
			p.Ticket = 0
			if p.Due != 0 {
				m.notBefore = s.epoch + p.Due
			}
			batch = append(batch, chunk{count: 1, single: m})
		}
	}
	return batch
}
