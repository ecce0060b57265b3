package queue

import (
	"errors"
	"math"
	"slices"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// The states of an unfinished message.
const (
	stateWaiting  = wire.StateWaiting
	stateDeferred = wire.StateDeferred
	stateInFlight = wire.StateInFlight
)

// A WaitingMessage is a read-only view of an unfinished message.
type WaitingMessage struct {
	ID       MessageID
	Time     time.Time // publish time
	Attempts uint16    // deliveries so far
	State    string
	Due      time.Time // the deferral deadline or in-flight timeout; zero for a queued message
	Body     []byte    // must not be changed
}

const (
	// maxListed is the maximum number of messages in one listing.
	maxListed = wire.MaxMessages
	// maxFetched bounds the memory that listings use: while this many messages are in memory, a
	// listing reads no more from disk.
	maxFetched = 4 * maxListed
	// maxFetchedBytes is the same bound in bytes. It admits the default listing of 20 messages
	// of the default maximum size.
	maxFetchedBytes = 24 << 20
)

// mayFetchLocked reports whether a listing of most messages should read another batch from disk. later
// are the owner's deferred messages.
func (b *backlog) mayFetchLocked(most int, later []*Message) bool {
	if b.onDisk() == 0 || b.memory.len() >= most || b.memory.len()+len(later)+b.parked.Len() >= maxFetched {
		return false
	}
	return b.loadedBytesLocked(later)+b.parked.bytes < maxFetchedBytes
}

// loadedBytesLocked returns the size of the messages in the memory queue and in later that were read
// from disk.
func (b *backlog) loadedBytesLocked(later []*Message) int64 {
	loaded := append(b.memory.all(), singles(later)...)
	return diskSize(loaded) - volatileSize(loaded)
}

// Messages returns up to most of the channel's messages, and never more than 500. Queued messages
// come first, in delivery order, then pending dead letters, deferred messages by deadline, and in-flight messages.
// Messages on disk are read ahead, as for a consumer, and remain queued. Reading stops at 24 MiB,
// so fewer messages may be returned than are queued.
func (c *Channel) Messages(most int) ([]WaitingMessage, error) {
	most = min(most, maxListed)
	c.mu.Lock()
	defer c.mu.Unlock()

	b := &c.backlog
	for !c.closing && b.mayFetchLocked(most, c.deferred.heap) {
		if err := c.readAheadUnlocking(); err != nil {
			return nil, err
		}
	}
	parked, _, err := c.viewParkedUnlocking(b.earliestParkedLocked(most-b.memory.len(), math.MaxInt64, maxFetchedBytes/weightUnit))
	if err != nil {
		return nil, err
	}

	now, wall := c.env.clock(), time.Now()
	var seen []WaitingMessage
	add := func(m *Message, state string) {
		w := viewOf(m, state)
		if m.due != 0 {
			w.Due = wall.Add(time.Duration(m.due - now))
		}
		seen = append(seen, w)
	}
	for _, m := range b.memory.first(most) {
		seen = append(seen, viewOf(m, stateWaiting))
	}
	pending, _ := split(pendingPlace{}.loadedLocked(c.Ref()), most-len(seen))
	eachMessage(pending, func(m *Message) { add(m, stateWaiting) })

	ready := len(seen)
	for later := slices.Clone(c.deferred.heap); len(later) > 0 && len(seen) < most; {
		add(later.popDue(math.MaxInt64), stateDeferred)
	}
	for _, p := range parked {
		seen = append(seen, p.WaitingMessage)
	}
	slices.SortStableFunc(seen[ready:], func(a, b WaitingMessage) int { return a.Due.Compare(b.Due) })
	seen = seen[:min(len(seen), most)]

	var unloaded []parkindex.Entry
	var size int64
	for _, l := range c.flights.lists {
		for m := l.first; m != nil && len(seen)+len(unloaded) < most; m = m.next {
			if !m.unloaded() {
				add(m, stateInFlight)
			} else if !m.unreadable && size < maxFetchedBytes {
				unloaded = append(unloaded, m.entry())
				size += m.frameSize()
			}
		}
	}
	flying, _, err := c.viewParkedUnlocking(unloaded)
	for _, p := range flying {
		seen = append(seen, p.WaitingMessage)
	}
	return seen, err
}

func viewOf(m *Message, state string) WaitingMessage {
	return WaitingMessage{ID: m.ID, Time: time.Unix(0, m.Timestamp), Attempts: m.Attempts, State: state, Body: m.Body}
}

// Messages returns up to most of the messages that are queued in the topic because it is paused or
// has no channel, and never more than 500. Reading from disk stops at 24 MiB.
func (t *Topic) Messages(most int) ([]WaitingMessage, error) {
	most = min(most, maxListed)
	t.mu.Lock()
	defer t.mu.Unlock()
	b := &t.backlog
	for t.destinations == nil && !t.closing && b.mayFetchLocked(most, nil) {
		if err := t.readAheadUnlocking(); err != nil {
			return nil, err
		}
	}
	var seen []WaitingMessage
	for _, m := range b.memory.first(most) {
		seen = append(seen, viewOf(m, stateWaiting))
	}
	return seen, nil
}

// inOrderOf sorts messages by the first positions of their IDs, and returns them.
func inOrderOf(ids []MessageID, messages []*Message) []*Message {
	position := make(map[MessageID]int, len(ids))
	for i, id := range slices.Backward(ids) {
		position[id] = i
	}
	slices.SortFunc(messages, func(a, b *Message) int { return position[a.ID] - position[b.ID] })
	return messages
}

// removeByIDLocked removes the messages with the given IDs from memory and returns them. It skips messages
// that are in flight or only on disk.
func (c *Channel) removeByIDLocked(ids []MessageID) []*Message {
	return inOrderOf(ids, c.Ref().extractLocked(newIDSet(ids).has))
}

// DeleteMessages drops the queued or deferred messages with the given IDs, as if they were
// finished, and returns their number. It skips messages that are in flight or only on disk.
func (c *Channel) DeleteMessages(ids []MessageID) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deleteLoadedLocked(ids)
}

// deleteLoadedLocked is DeleteMessages with mu held.
func (c *Channel) deleteLoadedLocked(ids []MessageID) int {
	found := c.removeByIDLocked(ids)
	c.backlog.finishedLocked(singles(found))
	c.noteDroppedLocked(len(found))
	c.compactLaterLocked()
	c.topic.wakePump()
	return len(found)
}

// HurryMessages moves the queued or deferred messages with the given IDs to the head of the queue,
// and returns their number.
func (c *Channel) HurryMessages(ids []MessageID) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hurryLoadedLocked(ids)
}

// hurryLoadedLocked is HurryMessages with mu held.
func (c *Channel) hurryLoadedLocked(ids []MessageID) int {
	found := c.removeByIDLocked(ids)
	waiting := c.backlog.memory.take()
	c.backlog.memory.pushAll(slices.Concat(singles(found), waiting))
	for _, m := range found {
		m.due = 0
		c.backlog.hurryLocked(m)
		c.backlog.returnedLocked(m, 0)
	}
	c.round += len(found)
	c.wakeConsumersLocked(len(found))
	return len(found)
}

var (
	errSameTopic   = errors.New("the messages are already in this topic")
	errLessDurable = errors.New("an ephemeral topic cannot receive the messages of a durable channel")
)

// CheckMoveTo returns an error if the channel's messages must not move to the named topic.
func (c *Channel) CheckMoveTo(topic string) error {
	switch {
	case topic == c.topic.name:
		return errSameTopic
	case wire.Ephemeral(topic) && !c.ephemeral && !c.topic.ephemeral:
		return errLessDurable
	}
	return nil
}

// MoveMessages publishes the queued or deferred messages with the given IDs to another topic of the
// server, deletes them from the channel, and returns their number. They are synced to disk before they are
// deleted. The topic may be ephemeral only if the channel or its topic is. A message that a consumer
// takes in the meantime ends up in both places. After an error, the number is that of the messages moved
// before it.
func (c *Channel) MoveMessages(ids []MessageID, to *Topic) (int, error) {
	if err := c.CheckMoveTo(to.name); err != nil {
		return 0, err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	found, _ := partition(c.Ref().loadedLocked(), newIDSet(ids).has)
	found = inOrderOf(ids, slices.DeleteFunc(found, func(m *Message) bool { return m.consumer != nil }))
	bodies := bodiesOf(found)
	moved := make([]MessageID, len(found))
	for i, m := range found {
		moved[i] = m.ID
	}

	for done := 0; done < len(moved); {
		end, size := done, 0
		for ; end < len(moved) && size < changeBytes; end++ { // the destination copies the bodies
			size += len(bodies[end])
		}
		if err := c.transferAllUnlocking(bodies[done:end], to); err != nil {
			return done, err
		}
		c.deleteLoadedLocked(moved[done:end])
		done = end
	}
	return len(moved), nil
}

// transferAllUnlocking is Ref.transfer for all of the bodies or none.
func (c *Channel) transferAllUnlocking(bodies [][]byte, to *Topic) error {
	if c.closing {
		return ErrClosing
	}
	_, err := c.Ref().transferUnlocking(bodies, queueSize{}, destination{topic: to, likePublish: true})
	return err
}
