package queue

import (
	"bytes"
	"math"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/idset"
)

// An ephemeral channel is deleted with its messages when its last consumer leaves. Two kinds of ephemeral
// channel must therefore not hold the only copy of a message: the channel of a tool that displays messages, and
// any ephemeral channel of a dead-letter topic. While a topic has no other channel, it keeps its messages, and
// these channels are viewers. A viewer receives a copy of each new message at once, and the pump copies the
// topic's backlog as fast as the viewer has capacity.

// maxShownRanges bounds viewer.shown. A viewer may receive a message again that the set has forgotten.
const maxShownRanges = 1 << 16

// A viewer records which messages of the topic an ephemeral channel has received. It is guarded
// by the topic's mutex.
type viewer struct {
	shown idset.Set
	scan  *backlogScan // nil once the channel has received the backlog
}

// A backlogScan is a viewer's progress through the topic's queue.
type backlogScan struct {
	unsent []wire.Message // the rest of the last page
	next   *Cursor        // nil after the last page
}

func newBacklogScan() *backlogScan { return &backlogScan{next: new(Cursor)} }

// followDeadLetterPolicies applies a change of the topics that policies name as dead-letter topics.
func (t *Topic) followDeadLetterPolicies() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.deadLetters != t.env.policies.Load().IsDeadLetterTopic(t.name) {
		t.updateDestinationsLocked()
	}
}

// updateDeadLettersLocked recomputes t.deadLetters. Dead letters outlive the policy that moved them, so a
// topic stays a dead-letter topic until its queue is empty.
func (t *Topic) updateDeadLettersLocked() {
	b := &t.backlog
	mayHaveMore := b.held.count > 0 || b.diskInUse || b.moves.active > 0 || t.receiving > 0 // than its depth shows
	marked := t.env.policies.Load().IsDeadLetterTopic(t.name) || (t.deadLetters && (b.depthLocked() > 0 || mayHaveMore))
	if marked != t.deadLetters {
		t.deadLetters = marked
		t.noteUnsaved("") // a move writes nsqd.dat before it releases its source
	}
}

// beginDeadLetterImport makes t a dead-letter topic before replication queues messages with origins in it.
// The policy that moved them may no longer exist. After success, the caller must call endReceive.
func (t *Topic) beginDeadLetterImport() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closing {
		return ErrClosing
	}
	t.receiving++ // keeps the mark while the queue is still empty
	if !t.deadLetters {
		t.deadLetters = true
		t.noteUnsaved("")
		t.updateDestinationsLocked()
	}
	return nil
}

// hasReceiverLocked reports whether the topic has a channel to which it may pass its messages.
func (t *Topic) hasReceiverLocked() bool {
	for _, c := range t.channels {
		onlyViews := c.display || (c.ephemeral && t.deadLetters)
		if !c.copied && !onlyViews {
			return true
		}
	}
	return false
}

// updateViewersLocked sets t.viewers to the ephemeral channels of a topic that has no receiver.
func (t *Topic) updateViewersLocked() {
	for _, c := range t.channels {
		if c.ephemeral && !c.copied {
			t.viewers = append(t.viewers, c)
			if c.viewer == nil {
				c.viewer = &viewer{scan: newBacklogScan()}
			}
		}
	}
}

// showNewLocked copies messages that were just queued in the topic to its viewers. Like any
// ephemeral channel, a viewer misses the messages for which it has no capacity.
func (t *Topic) showNewLocked(batch []chunk) {
	for _, c := range t.channels {
		switch {
		case c.viewer == nil:
		case t.viewers == nil: // the topic is paused or starting
			c.viewer.scan = newBacklogScan()
		default:
			c.showAllLocked(batch, c.viewer.scan == nil)
		}
	}
}

// showLocked queues a copy of the topic's message in a viewer that has not received it. It reports false if
// the channel is full. The topic's mutex is held.
func (c *Channel) showLocked(m *Message) bool {
	v := c.viewer
	key := idset.Key(m.ID)
	if v.shown.Has(key) {
		return true
	}
	if m.notBefore != 0 { // a frame has no deadline
		deferred := m.forChannel()
		deferred.Body = bytes.Clone(m.Body)
		_, _ = c.enqueue(singles([]*Message{deferred}), memoryFirst) // an ephemeral channel counts a drop instead of failing
	} else if !c.putInMemory([]chunk{{count: 1, frames: m.appendFrame(make([]byte, 0, m.frameSize()))}}) {
		return false
	}
	v.shown.Add(idset.Range{First: key, Last: key})
	if v.shown.Ranges() > maxShownRanges {
		v.shown.KeepNewest(maxShownRanges / 2)
	}
	return true
}

// showIfViewer gives a channel that has been a viewer the messages of the topic's backlog that it has not
// received yet. It reports false for any other channel. The topic's mutex is not held.
func (c *Channel) showIfViewer(batch []chunk) bool {
	c.topic.mu.Lock()
	defer c.topic.mu.Unlock()
	if c.viewer == nil {
		return false
	}
	c.showAllLocked(batch, true)
	return true
}

// showAllLocked calls showLocked for each message. If final is set, no scan will offer the messages again, so
// those that do not fit count as dropped.
func (c *Channel) showAllLocked(batch []chunk, final bool) {
	eachMessage(batch, func(m *Message) {
		if !c.showLocked(m) && final {
			c.mu.Lock()
			c.noteDroppedLocked(1)
			c.mu.Unlock()
		}
	})
}

// leavesBacklog reports whether c is a tool's channel, and the topic has messages that c did not consume.
func (t *Topic) leavesBacklog(c *Channel) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return c.display && t.backlog.depthLocked() > 0
}

// showsBacklogLocked reports whether a viewer has not received the whole backlog yet.
func (t *Topic) showsBacklogLocked() bool {
	for _, c := range t.viewers {
		if c.viewer.scan != nil {
			return true
		}
	}
	return false
}

// showBacklogUnlocking is one step of the pump for the viewers. It waits if all of them are full.
func (t *Topic) showBacklogUnlocking() error {
	for _, c := range t.viewers {
		scan := c.viewer.scan
		if scan == nil {
			continue
		}
		for ; len(scan.unsent) > 0; scan.unsent = scan.unsent[1:] {
			m := &scan.unsent[0]
			if !c.showLocked(&Message{ID: MessageID([]byte(m.ID)), Timestamp: m.Timestamp, Attempts: m.Attempts, Body: m.Body}) {
				break
			}
		}

		switch {
		case len(scan.unsent) > 0:
		case scan.next == nil:
			c.viewer.scan = nil
			return nil
		default:
			return t.readPageUnlocking(scan)
		}
	}

	t.mu.Unlock()
	<-t.pumpWake
	t.mu.Lock()
	return nil
}

// readPageUnlocking reads the scan's next page, which stays in the topic.
func (t *Topic) readPageUnlocking(scan *backlogScan) error {
	query := PageQuery{From: *scan.next, Limit: readMessages, MaxBody: math.MaxInt, Deadline: time.Now().Add(time.Second)}
	t.mu.Unlock()
	p, err := t.Ref().browser().page(query)
	t.mu.Lock()
	if err == nil {
		scan.unsent, scan.next = p.messages, p.next
	}
	return err
}
