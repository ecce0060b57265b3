package queue

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/origin"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
	"nsqraft/nsqd/internal/replication"
)

// A move transfers messages between two queues of one nsqd. The destination syncs them to disk before
// the source finishes them, so a crash can duplicate a message but not lose it. Replication receives
// both changes in that order.

// A destination is the target of a move.
type destination struct {
	topic     *Topic
	channel   *Channel // nil for all channels of the topic
	overLimit bool     // a size limit does not refuse the messages

	// likePublish applies the rules of a publish: a drain, --copies-required and a size limit refuse all
	// of the messages.
	likePublish bool

	recovered bool // some of the messages may be duplicates from a crash; see policy_recovered.go

	origins [][]byte // the encoded origin of each message if they become dead letters; otherwise nil
}

// outgoingMoves tracks the moves from one queue that are in progress.
//
// Invariant: no counter is negative, and queued is zero unless a move is active.
type outgoingMoves struct {
	active int
	queued queueSize  // the messages of the active moves that still count towards the queue's depth and size
	pauses int        // calls of pause without a resume
	ended  *sync.Cond // uses the queue's mutex; broadcast when a move ends
}

// begin records the start of a move. The caller must call end with the same size.
func (o *outgoingMoves) begin(queued queueSize) {
	o.active++
	o.queued = o.queued.plus(queued)
}

func (o *outgoingMoves) end(queued queueSize) {
	o.active--
	o.queued = o.queued.minus(queued)
	o.ended.Broadcast()
}

// pauseUnlocking waits for the active moves. Until resume, mayRemove is false, so no other move starts.
func (o *outgoingMoves) pauseUnlocking() {
	for o.pauses++; o.active > 0; {
		o.ended.Wait()
	}
}

// resume undoes one pause.
func (o *outgoingMoves) resume() { o.pauses-- }

// awaitMoves waits until the active moves from the queue have finished their messages. mu is not held.
func (q Ref) awaitMoves() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.moves.pauseUnlocking()
	q.moves.resume()
}

// moving reports whether a move from the queue is active. mu is not held.
func (q Ref) moving() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.moves.active > 0
}

// moveUnlocking moves as many as possible of the messages, which the caller has taken from the queue. It
// calls moved, if not nil, just before it finishes them. The caller must requeue the messages in left;
// err is not nil if the destination accepted none. mayRemove is true. For queued, see transfer.
func (q Ref) moveUnlocking(
	messages []*Message, queued queueSize, to destination, moved func([]*Message),
) (n int, left []*Message, err error) {
	emptied := q.emptied
	to.recovered = to.channel == nil && slices.ContainsFunc(messages, func(m *Message) bool { return q.recovered.includes(m.ID) })
	n, err = q.transferUnlocking(bodiesOf(messages), queued, to)
	if n > 0 && moved != nil {
		moved(messages[:n])
	}
	if q.emptied != emptied {
		return n, nil, err
	}
	if n > 0 {
		q.discardLocked(messages[:n]...)
	}
	return n, messages[n:], err
}

// transferUnlocking is the first half of every move. It stores the first n bodies in the destination,
// and the caller must then finish their messages. See destination.receive for n. During the transfer,
// queued is added to the queue's depth and size.
func (q Ref) transferUnlocking(bodies [][]byte, queued queueSize, to destination) (n int, err error) {
	q.moves.begin(queued)
	q.mu.Unlock()
	n, err = to.receive(bodies)
	if to.channel != nil { // only a redrive addresses one channel
		to.channel.noteRedriven(n)
	}
	q.mu.Lock()
	q.topic.env.moves.Add(1)
	q.moves.end(queued)
	if n > 0 {
		q.replication.forwarding(to.topic)
	}
	return n, err
}

func bodiesOf(messages []*Message) [][]byte {
	bodies := make([][]byte, len(messages))
	for i, m := range messages {
		bodies[i] = m.Body
	}
	return bodies
}

// moveQueuedUnlocking is move for ready messages, which count towards the queue's size meanwhile.
func (q Ref) moveQueuedUnlocking(messages []*Message, to destination, moved func([]*Message)) (n int, left []*Message, err error) {
	size := queueSize{messages: int64(len(messages))}
	for _, m := range messages {
		size.bytes += m.frameSize()
	}
	return q.moveUnlocking(messages, size, to, moved)
}

// recallPendingLocked returns the pending dead letters to the memory queue, from which they are written
// to disk like any other message. They are diverted again instead of being delivered.
func (b *backlog) recallPendingLocked() {
	if e := b.enforcer.Load(); e != nil {
		pending := e.takePendingLocked()
		b.memory.insert(0, pending)
		if c := b.owner; c != nil {
			c.round += len(pending) // otherwise the next round would spill the last messages of this one
		}
	}
}

// receive queues the first n bodies as new messages and syncs them to disk. n is 0 after an error, and
// otherwise as many as the size limits and the disk allow, or at least half of that.
func (d destination) receive(bodies [][]byte) (n int, err error) {
	for {
		if n, err = d.receiveOnce(bodies); !errors.Is(err, errOutdatedDestinations) {
			return n, err
		}
	}
}

// errOutdatedDestinations means that a move has written nothing, because the channels of a retaining topic have
// changed. The backfill of a new channel would miss the messages.
var errOutdatedDestinations = errors.New("the channels of the topic have changed")

// isOutdated reports whether channels were the destinations of a retaining topic, and no longer are.
func (t *Topic) isOutdated(channels []*Channel) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(channels) > 1 && channels[len(channels)-1].retention != nil && !slices.Equal(channels, t.destinations)
}

func (d destination) receiveOnce(bodies [][]byte) (n int, err error) {
	t := d.topic
	if err := t.env.health.DataPathError(); err != nil {
		return 0, err
	}
	if d.likePublish && t.env.draining.Load() {
		return 0, ErrClosing
	}

	t.backlog.replication.awaitReplica()
	channels, err := t.beginReceive(d.channel)
	if err != nil {
		return 0, err
	}
	defer t.endReceive()

	// A failure after the write would repeat the messages with each attempt.
	if err := d.reserve().Spend(t.env.metadata.Persist); err != nil {
		if datadir.IsFull(err) {
			t.env.reserve.Yield()
		}
		return 0, err
	}

	written := func() {}
	if !d.likePublish {
		n, written = t.env.moveReserve.MakeRoom(len(bodies), max(1, len(channels)), func(n int) (each, shared int64) {
			return sizeOfBodies(bodies[:n]).bytes, origin.Size(d.origins[:min(n, len(d.origins))])
		})
		bodies = bodies[:n]
	}

	s, receipt, err := d.write(channels, bodies)

	// On a full disk, only a move that fits can free the source's space.
	for datadir.IsFull(err) && !d.likePublish && len(bodies) > 1 {
		mayBePartlyWritten := len(channels) > 1 && !errors.Is(err, diskspace.ErrReserved)
		if mayBePartlyWritten { // another attempt would repeat the messages in the channels that have them
			break
		}
		receipt.Wait()
		bodies = bodies[:len(bodies)/2]
		s, receipt, err = d.write(channels, bodies)
	}
	defer receipt.Wait() // keeps a long series of moves, or of failed attempts, from outrunning the replica
	defer written()
	if datadir.IsFull(err) {
		t.env.reserve.Yield()
	}
	if err != nil {
		return 0, err
	}

	// The source finishes the messages next, so they must be durable in every mode.
	var stores []*store
	t.eachDestination(channels, func(b *backlog) { stores = append(stores, b.store) })
	if err := errors.Join(d.reserve().Spend(t.env.metadata.Persist), t.env.syncStores(stores...)); err != nil {
		return 0, err
	}

	copied := receipt.Wait()
	if d.channel == nil {
		t.lastPublish.Store(time.Now().Unix())
		t.messages.Add(uint64(s.count))
		t.bytes.Add(uint64(s.size))
	}
	if !copied && d.needsReplica(channels) {
		return 0, ErrNotCopied
	}
	return s.count, nil
}

// reserve returns the move reserve if the move may use it, and otherwise nil.
func (d destination) reserve() *diskspace.MoveReserve {
	if d.likePublish {
		return nil
	}
	return d.topic.env.moveReserve
}

// needsReplica reports whether the move fails unless a replica confirms the messages.
func (d destination) needsReplica(channels []*Channel) bool {
	return d.likePublish && options.RequiresReplica(d.topic.env.opts) && len(d.topic.replicatedQueues(channels)) > 0
}

func sizeOfBodies(bodies [][]byte) queueSize {
	size := queueSize{messages: int64(len(bodies))}
	for _, b := range bodies {
		size.bytes += int64(frameHeader + len(b))
	}
	return size
}

// beginReceive is beginPublish for moved messages, which a draining nsqd still accepts. They go to a
// durable topic's own queue unless a durable channel receives them, because an ephemeral one could drop them.
// After success, the caller must call endReceive.
func (t *Topic) beginReceive(only *Channel) ([]*Channel, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closing || (only != nil && t.channels[only.name] != only && t.retainedLocked() != only) {
		return nil, ErrClosing
	}
	t.receiving++
	switch {
	case only != nil:
		return []*Channel{only}, nil
	case t.ephemeral, slices.ContainsFunc(t.destinations, func(c *Channel) bool { return !c.ephemeral && c.retention == nil }):
		return t.destinations, nil
	}
	return nil, nil
}

func (t *Topic) endReceive() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.receiving--
	t.pumpStopped.Broadcast()
}

// write appends the first bodies to the disk queues of the channels, or of the topic if channels is nil.
func (d destination) write(channels []*Channel, bodies [][]byte) (s Batch, receipt replication.Receipt, err error) {
	t := d.topic
	t.putting.RLock() // before the admission, as in a publish, which may wait for that
	defer t.putting.RUnlock()
	if t.isOutdated(channels) {
		return s, receipt, errOutdatedDestinations
	}
	if slices.ContainsFunc(channels, (*Channel).isDeleted) {
		return s, receipt, ErrClosing
	}
	if d.needsReplica(channels) {
		if err := t.env.replication.Admit(t.name); err != nil {
			return s, receipt, err
		}
	}
	if bodies, err = d.beforeOversized(channels, bodies); err != nil {
		return s, receipt, err
	}

	// A publish is all or nothing. Any other move makes progress with a part.
	var limited []*enforcer
	if !d.overLimit {
		limited = t.rejecting(nil, channels)
	}
	granted, err := admitSize(limited, sizeOfBodies(bodies), d.likePublish)
	for err != nil && !d.likePublish && len(bodies) > 1 {
		bodies = bodies[:len(bodies)/2]
		granted, err = admitSize(limited, sizeOfBodies(bodies), false)
	}
	if err != nil {
		return s, receipt, err
	}
	defer granted.release()

	for i, b := range bodies {
		copy(s.Reserve(len(b), len(bodies)-i-1), b)
	}
	s.trim()
	origins := d.origins[:min(len(d.origins), len(bodies))]
	request := diskspace.Request{Size: diskSize(s.chunks) + origin.Size(origins), Slots: diskspace.StraightToDisk}
	claim, err := diskspace.Admit(t.env.reserve, destinations{t, channels}, request)
	if err != nil {
		return s, receipt, err
	}
	defer claim.Release()

	now := time.Now()
	first := t.takeIDs(now, s.count)
	s.assignIDs(t.env.ids, first, now)
	if last := first + uint64(s.count) - 1; d.recovered {
		if channels == nil {
			t.Ref().recoverUpTo(last)
		}
		for _, c := range channels {
			c.Ref().recoverUpTo(last)
		}
	}

	var putErr error
	err = d.reserve().Spend(func() error {
		queued := false
		err := t.withOrigins(s.chunks, origins, len(channels), func() error {
			queued = true
			receipt = t.replicate(t.replicatedQueues(channels), s.chunks, origins)
			return t.putMoved(channels, s.chunks, d.reserve())
		})
		if queued { // putMoved repeats only the writes that have failed
			putErr = err
			return nil
		}
		return err
	})
	return s, receipt, cmp.Or(err, putErr)
}

// putMoved writes a batch to the disk queues of the channels, or of the topic if channels is nil. On a
// full disk it uses the space of reserve, which may be nil.
func (t *Topic) putMoved(channels []*Channel, batch []chunk, reserve *diskspace.MoveReserve) (err error) {
	if channels == nil {
		err = t.Ref().putFitting(batch, func(fitting []chunk) error {
			return reserve.Spend(func() error {
				_, err := t.enqueue(fitting, movedOnDisk)
				return err
			})
		})
		if err != nil {
			t.backlog.replication.withdraw(batch)
		}
	}
	for _, c := range channels {
		failed := reserve.Spend(func() error { return c.put(batch, true) })
		if failed != nil {
			c.backlog.replication.withdraw(batch)
			err = failed
		}
	}
	return err
}
