package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"syscall"
	"time"

	"nsqraft/nsqd/internal/idset"
)

// Every simulated nsqd has one topic, whose two channels are created together.
const simTopic = "t"

var simChannels = []string{"t:x", "t:y"}

const simMessageSize = frameHeader + 4

type simMessage struct {
	id       [16]byte
	body     uint32 // index in world.messages
	attempts uint16
	until    int64
}

func (m simMessage) key() uint64 { return idset.Key(m.id) }

func (m simMessage) keys() []idset.Range { return idset.Append(nil, m.key()) }

func (m simMessage) batch(queues ...string) Batch {
	b := binary.BigEndian.AppendUint32(nil, frameHeader)
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(b, 1), m.attempts)
	return Batch{Queues: queues, Frames: binary.BigEndian.AppendUint32(append(b, m.id[:]...), m.body), Until: m.until}
}

// padded is batch with a body that is longer by that many bytes. Only a copy retains them.
func (m simMessage) padded(bytes int, queues ...string) Batch {
	b := m.batch(queues...)
	b.Frames = append(b.Frames, make([]byte, bytes)...)
	binary.BigEndian.PutUint32(b.Frames, uint32(len(b.Frames)-4))
	return b
}

func unpackBatch(b Batch) (all []simMessage) {
	for _, f := range eachFrame(b.Frames) {
		all = append(all, simMessage{[16]byte(f[idOffset:]), binary.BigEndian.Uint32(f[frameHeader:]), binary.BigEndian.Uint16(f[attemptsOffset:]), b.Until})
	}
	return all
}

var errDead = errors.New("the process has exited")

// A simQueue behaves like a disk queue: a crash undoes the finishes since the last sync, and a power
// cut also undoes the puts.
type simQueue struct {
	current []simMessage
	synced  []simMessage
	added   []simMessage // since the last sync
	paused  bool
}

func (q *simQueue) put(m simMessage) { q.current, q.added = append(q.current, m), append(q.added, m) }

func (q *simQueue) sync() { q.synced, q.added = slices.Clone(q.current), nil }

// simStorage holds the queues in one data directory.
type simStorage map[string]*simQueue

func (s simStorage) names() []string { return slices.Sorted(maps.Keys(s)) }

func (s simStorage) sync() {
	for _, q := range s {
		q.sync()
	}
}

func (s simStorage) clone() simStorage {
	c := make(simStorage)
	for name, q := range s {
		c[name] = &simQueue{current: slices.Clone(q.current), paused: q.paused}
	}
	c.sync()
	return c
}

func (s simStorage) crash(powerCut bool) {
	for _, q := range s {
		q.current = slices.Clone(q.synced)
		if powerCut {
			q.added = nil
		}
		q.current = append(q.current, q.added...)
	}
}

// simQueues implements Queues for one process.
type simQueues struct {
	*process
	storage simStorage
	number  uint64 // of the last message ID
	resumed bool
	limit   time.Time // see DeliverUntil
	broken  string    // a queue whose writes fail

	clockLimit time.Time // see FollowClockUntil

	awaited   map[string]bool // the queues with a waiting consumer
	published bool            // clients publish all the time

	beforeDiscard func() // if not nil, the next Suppress or Discard calls it first
}

func simNumberAt(t time.Time) uint64 { return uint64(t.UnixMilli()-simStart.UnixMilli()+1) << 12 }

func (q *simQueues) IDs() IDs                         { return q }
func (q *simQueues) Peek(now time.Time) uint64        { return max(q.number, simNumberAt(now)) }
func (q *simQueues) SkipTo(number uint64)             { q.number = max(q.number, number) }
func (q *simQueues) FollowClockUntil(limit time.Time) { q.clockLimit = limit }

// newID returns consecutive IDs, as a topic does within a block. In a world with sparseIDs, they follow the clock.
func (q *simQueues) newID() (id [16]byte) {
	if now := q.world.now; q.world.sparseIDs {
		if !q.clockLimit.IsZero() && now.After(q.clockLimit) {
			now = q.clockLimit
		}
		q.SkipTo(simNumberAt(now))
	}
	q.number++
	copy(id[:], fmt.Sprintf("%016x", q.number>>12<<22|q.number&0xfff))
	return id
}

func (q *simQueues) ensure(name string, paused bool) *simQueue {
	if q.storage[name] == nil {
		q.storage[name] = &simQueue{paused: paused}
		q.primary.Open(Queue{Name: name, Paused: paused})
	}
	return q.storage[name]
}

// ensureAll creates the topic and its channels, as the registry's subscription does.
func (q *simQueues) ensureAll() {
	q.ensure(simTopic, false)
	for _, name := range simChannels {
		q.ensure(name, false)
	}
}

func (q *simQueues) destinations() []string {
	if q.storage[simTopic].paused {
		return []string{simTopic}
	}
	return simChannels
}

func (q *simQueues) add(m simMessage, queues ...string) Receipt {
	receipt := q.primary.Append([]Batch{m.batch(queues...)})
	for _, name := range queues {
		q.storage[name].put(m)
	}
	return receipt
}

// pump moves one message from the topic to its channels.
func (q *simQueues) pump(moved func(simMessage)) {
	if t := q.storage[simTopic]; q.delivers() && !t.paused && len(t.current) > 0 {
		m := t.current[0]
		q.add(m, simChannels...)
		moved(m)
		t.current = t.current[1:]
		q.primary.Finish(simTopic, m.keys())
	}
}

func (q *simQueues) Snapshot(queue string, newestFirst bool) Cursor {
	c := &simCursor{queue: queue}
	if s := q.storage[queue]; s != nil && q.alive() {
		c.rest = slices.Clone(s.current)
		if newestFirst {
			slices.Reverse(c.rest)
		}
	}
	return c
}

type simCursor struct {
	queue string
	rest  []simMessage
}

func (c *simCursor) Next() (batches []Batch, err error) {
	if len(c.rest) == 0 {
		return nil, io.EOF
	}
	n := min(len(c.rest), 4)
	for _, m := range c.rest[:n] {
		batches = append(batches, m.batch(c.queue))
	}
	c.rest = c.rest[n:]
	return batches, nil
}

func (*simCursor) Close() {}

func (q *simQueues) Create(queues []Queue) error {
	if !q.alive() {
		return errDead
	}
	for _, queue := range queues {
		q.ensure(queue.Name, queue.Paused)
	}
	return nil
}

func (q *simQueues) Restore(batches []Batch) error { return q.store(batches, false) }
func (q *simQueues) Import(batches []Batch) error  { return q.store(batches, true) }

func (q *simQueues) store(batches []Batch, foreign bool) error {
	if !q.alive() {
		return errDead
	}
	written, failed := make(map[string]bool), make(QueueErrors)
	for _, b := range batches {
		if b.Queues[0] == q.broken {
			failed[q.broken] = syscall.EIO
			continue
		}
		written[b.Queues[0]] = true
		q.ensure(b.Queues[0], false)
		for _, m := range unpackBatch(b) {
			if foreign {
				m.id = q.newID()
			}
			q.add(m, b.Queues[0])
		}
	}
	if !q.alive() {
		return errDead
	}
	q.storage.sync()
	q.io.queueSyncs += len(written)
	if len(failed) > 0 {
		return failed
	}
	return nil
}

// Distrust does nothing, because these queues have no checksums.
func (q *simQueues) Distrust(string, *idset.Set) {}

func (q *simQueues) Suppress(queue string, keys *idset.Set) { q.Discard(queue, keys) }

func (q *simQueues) Discard(queue string, keys *idset.Set) {
	if before := q.beforeDiscard; before != nil {
		q.beforeDiscard = nil
		before()
	}
	if s := q.storage[queue]; s != nil && q.alive() {
		s.current = slices.DeleteFunc(slices.Clone(s.current), func(m simMessage) bool { return keys.Has(m.key()) })
		q.storage.sync()
	}
}

func (q *simQueues) Resume() { q.resumed = true }
func (q *simQueues) Hold()   { q.resumed = false }

func (q *simQueues) DeliverUntil(deadline time.Time) { q.limit = deadline }
func (q *simQueues) AwaitTransfers()                 {}
func (q *simQueues) Quiesce() bool                   { return true }
func (q *simQueues) EndQuiescence()                  {}
func (q *simQueues) Consumed() bool                  { return !q.host.deserted }

func (q *simQueues) delivers() bool {
	return q.resumed && (q.limit.IsZero() || q.world.now.Before(q.limit))
}

func (q *simQueues) Awaited(queue string) bool {
	return q.awaited[queue] && len(q.storage[queue].current) == 0
}
func (q *simQueues) Reclaim(string)       {}
func (q *simQueues) EndRetentions(error)  {}
func (q *simQueues) Published() bool      { return q.published }
func (q *simQueues) SetFailure(err error) { q.unhealthy = err }

func (q *simQueues) Size() (shared, separate int64) {
	for _, s := range q.storage {
		bytes := int64(len(s.current)) * simMessageSize
		shared, separate = max(shared, bytes), separate+bytes
	}
	return shared, separate
}

func (q *simQueues) Unfinished() (n int) {
	for _, s := range q.storage {
		n += len(s.current)
	}
	return n
}

func (q *simQueues) Health() error { return q.unhealthy }
