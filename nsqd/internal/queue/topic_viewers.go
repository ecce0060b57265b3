package queue

import (
	"math"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/idset"
)

// An ephemeral channel is deleted with its messages when its last consumer leaves, so it must not hold the
// only copy of a dead letter. Until a dead-letter topic has a durable channel, it therefore keeps its
// messages, and its ephemeral channels are viewers. A viewer receives a copy of each new message at once, and
// the pump copies the topic's backlog as fast as the viewer has capacity.

// maxShownRanges bounds viewer.shown after the backlog was copied. A second scan may repeat older messages.
const maxShownRanges = 1 << 16

// A viewer records which messages of a dead-letter topic an ephemeral channel has received. It is guarded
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
		if !c.copied && !(c.ephemeral && t.deadLetters) {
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

// showNewLocked copies messages that were just queued in a dead-letter topic to its viewers. Like any
// ephemeral channel, a viewer misses the messages for which it has no capacity.
func (t *Topic) showNewLocked(batch []chunk) {
	for _, c := range t.channels {
		switch {
		case c.viewer == nil:
		case t.viewers == nil: // the topic is paused or starting
			c.viewer.scan = newBacklogScan()
		default:
			eachMessage(batch, func(m *Message) {
				if !c.showLocked(m) && c.viewer.scan == nil {
					c.mu.Lock()
					c.noteDroppedLocked(1)
					c.mu.Unlock()
				}
			})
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
	if !c.putInMemory([]chunk{{count: 1, frames: m.appendFrame(make([]byte, 0, m.frameSize()))}}) {
		return false
	}
	v.shown.Add(idset.Range{First: key, Last: key})
	if v.scan == nil && v.shown.Ranges() > maxShownRanges {
		v.shown.KeepNewest(maxShownRanges / 2)
	}
	return true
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
