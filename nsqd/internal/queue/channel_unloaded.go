package queue

import (
	"slices"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/parkindex"
)

// Each channel reads its own copy of a body from disk. When memory is short, a channel therefore unloads the
// messages that it delivers: it drops the body, which the held record still has. FIN and TOUCH need no body. A
// message that returns is parked, and so is read again when it is due.
//
// Invariant: an unloaded message is in flight, and has a ticket.

func (m *Message) unloaded() bool { return m.unloadedSize != 0 }

// bodySize returns the length of the body, even if it is unloaded.
func (m *Message) bodySize() int { return len(m.Body) + int(m.unloadedSize) }

// entry returns the description of a message with a ticket that readParked requires.
func (m *Message) entry() parkindex.Entry {
	return parkindex.Entry{Ticket: m.ticket, Key: idset.Key(m.ID), Due: m.due, Attempts: m.Attempts}
}

// unloadIfShortLocked may unload a message that is about to be added to the flights.
func (c *Channel) unloadIfShortLocked(m *Message) {
	b := &c.backlog
	if m.ticket <= b.compacting {
		return
	}
	overBudget := c.flights.bytes > max(readSizeLimit, b.budget.free())
	if overBudget || !b.pressure.allowsCopy(b.residentBytesLocked(), m.frameSize()) {
		c.env.probe.reach(Unloading)
		m.unloadedSize = int32(len(m.Body))
		m.dropBody()
	}
}

// giveBackLocked queues a message whose flight has ended, or defers it until due, by queueEnv.clock, unless that
// is 0. It reports whether the message joined the memory queue. The caller must not use m afterwards.
func (c *Channel) giveBackLocked(m *Message, due int64) (queued bool) {
	if m.unloaded() {
		c.parkUnloadedLocked(m, due)
		return false
	}

	c.backlog.detachLocked(m)
	switch {
	case !c.retainLocked(m):
	case due != 0:
		c.deferUntilLocked(m, due)
	default:
		c.backlog.pushBackLocked(m)
		return true
	}
	return false
}

// parkUnloadedLocked is giveBack for an unloaded message.
func (c *Channel) parkUnloadedLocked(m *Message, due int64) {
	if e := c.backlog.enforcer.Load(); e != nil {
		if c.policyTakesLocked(m) {
			due = 0 // the policy takes it as soon as it has a body
		}
		e.noteReturningLocked(m)
	}
	m.due = max(due, c.env.clock())
	c.parkLocked(m)
}

// unloadedLocked returns the unloaded messages.
func (c *Channel) unloadedLocked() []*Message {
	if c.flights.unloaded == 0 {
		return nil
	}
	return slices.DeleteFunc(c.flights.all(), func(m *Message) bool { return !m.unloaded() })
}

// parkAllUnloadedLocked ends the flights of a closing channel's unloaded messages.
func (c *Channel) parkAllUnloadedLocked() {
	for _, m := range c.unloadedLocked() {
		m.Attempts = c.backlog.storedAttemptsLocked(m)
		c.endFlightLocked(m)
		c.parkUnloadedLocked(m, 0)
	}
}

// hasStoredBodiesLocked reports whether any message is parked or unloaded.
func (b *backlog) hasStoredBodiesLocked() bool {
	return b.parked.Len() > 0 || (b.owner != nil && b.owner.flights.unloaded > 0)
}

// unloadedAtLocked returns the unloaded message with the ticket, or nil if there is none.
func (b *backlog) unloadedAtLocked(ticket int64) *Message {
	if !b.held.has(ticket) {
		return nil
	}
	if m := b.held.at(ticket).message; m != nil && m.unloaded() {
		return m
	}
	return nil
}

// storedEntryLocked returns the parked or unloaded message with the ticket, unless its record is known to be damaged.
func (b *backlog) storedEntryLocked(ticket int64) (p parkindex.Entry, ok bool) {
	if m := b.unloadedAtLocked(ticket); m != nil {
		return m.entry(), !m.unreadable
	}
	if !b.held.has(ticket) || !b.held.at(ticket).parked() {
		return p, false
	}
	return b.parked.Get(ticket)
}

// reloadUnlocking reads the bodies of the unloaded ones among the messages. Those that it cannot read stay
// unloaded. The caller holds the disk lock.
func (c *Channel) reloadUnlocking(messages []*Message) {
	b := &c.backlog
	var list []parkindex.Entry
	for _, m := range messages {
		if m.unloaded() && !m.unreadable {
			list = append(list, m.entry())
		}
	}

	copies, _, err := b.readParkedUnlocking(list)
	if err != nil { // the store has reported it
		c.rewriteAfter = c.env.clock() + int64(readRetry)
	}
	for i, read := range copies {
		switch m := b.unloadedAtLocked(list[i].Ticket); {
		case m == nil:
		case read == nil:
			m.unreadable = true
		default:
			c.flights.reload(m, read.Body)
		}
	}
}
