package queue

import (
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
)

// An inspector describes the records of a store, and consumes none. Its methods do no I/O.
type inspector interface {
	// All records.
	Bytes() int64
	Drained() bool
	HasDamage() bool
	Tail() diskqueue.Position

	// The unread records.
	Depth() int64
	UnreadSize() (messages, bytes int64)
	IsUnread(diskqueue.Position) bool
	Snapshot() *diskqueue.Snapshot

	// The held records.
	Held(i int64) diskqueue.Record
	HeldBefore(diskqueue.Position) int64
	HeldPositions(n int) []diskqueue.Position
	SnapshotHeld() *diskqueue.Snapshot
}

// peek calls visit with the unread messages, without their deadlines, until it returns false. The message is valid
// during the call. For from and damaged, see diskqueue.Queue.Peek.
func (s *store) peek(from diskqueue.Position, visit func(diskqueue.Position, *Message) bool) (damaged bool, err error) {
	var m Message
	return s.queue.Peek(from, func(at diskqueue.Position, record []byte) bool {
		m = Message{}
		m.decode(record) // cannot fail: the queue enforces a minimum length
		return visit(at, &m)
	})
}

// verify returns the part of a channel's stored state that applies to the records; see chanstate.State.Verify.
func (s *store) verify(state chanstate.State) (chanstate.Plan, error) {
	duplicates := 0
	return state.Verify(s.queue, func(record []byte) bool {
		duplicates += weightOf(1, int64(len(record)))
		return duplicates <= compactThreshold // they must fit in memory
	})
}

// loadHeadSince reads the publish time of the first message of a newly opened store. Afterwards, put
// and next maintain it, so that statistics never wait for the disk.
func (s *store) loadHeadSince() {
	if s.Depth() == 0 {
		return
	}
	// A read error leaves the age unknown. The first consumer's read reports it.
	_, _ = s.peek(diskqueue.Position{}, func(_ diskqueue.Position, head *Message) bool {
		head.notBefore = s.deadlines.Of(head.ID)
		s.noteHead(&chunk{count: 1, single: head})
		return false
	})
}
