package queue

import (
	"errors"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
)

// A disk queue stores only the position of its first unfinished record. With each periodic write of that
// position, a channel stores the finishes, attempts and REQ deadlines behind it in NAME.state.dat. The state is
// captured before the queue's fsync and written after it, so it never refers to a rewrite that is not durable.

const (
	// maxStateWeight bounds the held records that a state covers: 262,144 small messages, or 512 MiB of large
	// ones. A start reads them. It also bounds the number of unread records in a state.
	maxStateWeight = 1 << 18

	// briefGapDivisor gives the part of --sync-timeout for which a record may be held without being covered.
	// Consumers finish out of order, so every busy channel has such brief gaps.
	briefGapDivisor = 10
)

// A stateTracker decides when a channel's state must be stored. It is guarded by the channel's mutex.
type stateTracker struct {
	file    *chanstate.File // read-only; nil in a topic and in an ephemeral channel
	changed bool            // since the last capture; the disk queue will call its observer
	failing bool            // the last write has failed
	reads   [2]readTime
}

// A readTime states that the records from a ticket on were read at or after a time, by queueEnv.clock. The zero
// value states nothing.
type readTime struct{ ticket, at int64 }

// noteStateChangeLocked has the state stored within --sync-timeout.
func (b *backlog) noteStateChangeLocked() {
	if s := &b.state; s.file != nil && !s.changed {
		s.changed = true
		b.store.Touch()
	}
}

// noteFinishesLocked is noteStateChange after records may have been finished or rewritten.
func (b *backlog) noteFinishesLocked() {
	if f := b.state.file; f != nil && (b.held.finished > 0 || b.rewrites.count > 0 || f.MayExist()) {
		b.noteStateChangeLocked()
	}
}

// returnedLocked records that a message was requeued, or deferred until the given time in Unix nanoseconds.
func (b *backlog) returnedLocked(m *Message, until int64) {
	b.replication.returned(m, until)
	if m.stored() {
		b.noteStateChangeLocked()
	}
}

func (c *Channel) briefGap() int64 { return int64(c.env.opts.SyncTimeout) / briefGapDivisor }

// noteReadLocked precedes the hold of records that were just read.
func (c *Channel) noteReadLocked() {
	reads := &c.backlog.state.reads
	h := &c.backlog.held
	now := c.env.clock()
	if reads[0].ticket == 0 || now-reads[0].at > c.briefGap()/2 {
		reads[0], reads[1] = readTime{max(h.first, 1) + h.count, now}, reads[0]
	}
}

// heldBrieflyLocked reports whether all held records were read within briefGap.
func (c *Channel) heldBrieflyLocked() bool {
	b := &c.backlog
	for _, r := range b.state.reads {
		if r.ticket != 0 && r.ticket <= b.held.first && c.env.clock()-r.at < c.briefGap() {
			return true
		}
	}
	return false
}

// observeSync implements diskqueue.Observer.
func (c *Channel) observeSync() func(diskqueue.SyncResult) {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := &c.backlog
	end := b.beginSyncLocked()
	if !b.state.changed || c.closing {
		return func(synced diskqueue.SyncResult) { end(synced, false) }
	}

	b.state.changed = false
	var s chanstate.State
	brief := b.rewrites.count == 0 && c.heldBrieflyLocked()
	if brief {
		b.noteStateChangeLocked() // the gaps may last
	} else {
		s = c.captureStateLocked()
	}
	return func(synced diskqueue.SyncResult) {
		saved := c.saveState(&s, synced, datadir.Soon)
		end(synced, saved && !brief)
	}
}

// saveFinalState stores the state of a channel whose store is closed. clean means that closing has succeeded.
func (c *Channel) saveFinalState(clean bool) {
	c.mu.Lock()
	s := c.captureStateLocked()
	c.mu.Unlock()
	c.saveState(&s, diskqueue.SyncResult{Durable: !c.backlog.store.SyncFailed(), Positions: clean}, datadir.Now)
}

// saveState stores a state that was captured before a sync. If it cannot, the earlier state remains valid, and
// the next sync tries again.
func (c *Channel) saveState(s *chanstate.State, synced diskqueue.SyncResult, u datadir.Urgency) (saved bool) {
	b := &c.backlog
	var err error
	postponed := false
	switch {
	case s.Empty() && synced.Positions:
		err = b.state.file.Remove(u)
	case !s.Empty() && synced.Durable:
		err = b.state.file.Write(s, u)
	default: // the disk queue has reported its failure
		postponed = true
	}
	err = errors.Join(err, b.store.deadlines.Flush())

	c.mu.Lock()
	report := err != nil && !b.state.failing
	b.state.failing = err != nil
	if postponed || err != nil {
		b.noteStateChangeLocked()
	}
	c.mu.Unlock()
	if report {
		c.env.log.Warn("cannot save the state of a channel; a restart may deliver finished and deleted messages again",
			"topic", c.topic.name, "channel", c.name, "err", err)
	}
	return !postponed && err == nil
}

// A stateClock converts the times of queueEnv.clock for one capture.
type stateClock struct{ now, wall int64 }

// retried returns the state of a message with the attempts that is deferred until due, or is ready if that is 0.
func (t stateClock) retried(attempts uint16, due int64) chanstate.Change {
	s := chanstate.Change{Kind: chanstate.Retried, Attempts: attempts}
	if due > t.now {
		s.Until = t.wall + due - t.now
	}
	return s
}

// captureStateLocked returns the current state, within the bounds of maxStateWeight.
func (c *Channel) captureStateLocked() chanstate.State {
	b := &c.backlog
	t := stateClock{c.env.clock(), time.Now().UnixNano()}
	s := chanstate.State{Tail: b.store.Tail()}
	s.Start, s.Ranges = c.captureRangesLocked(t)
	for m, r := range b.rewrites.records {
		if len(s.Unread) == maxStateWeight {
			break
		}
		if state := c.stateOfLocked(m, t); state.Kind != chanstate.Unchanged {
			s.Unread = append(s.Unread, chanstate.Unread{Span: r.span, Key: idset.Key(m.ID), BodySum: r.bodySum, Change: state})
		}
	}
	return s
}

// captureRangesLocked returns the position of the first held record, and the ranges of the changed ones.
func (c *Channel) captureRangesLocked(t stateClock) (start diskqueue.Position, ranges []chanstate.Range) {
	b := &c.backlog
	var firsts []int // the number of held records before each range
	var previous chanstate.Change
	weight := 0
	for ticket, r := range b.held.from(0) {
		weight += r.weight
		if weight > maxStateWeight {
			break
		}
		state := c.heldStateLocked(ticket, r, t)
		if state.Kind != chanstate.Unchanged {
			// A log can store a read position between two captures, and a start ignores a range that is partly released.
			// Only a range of unfinished messages can be.
			if state != previous || state.Kind == chanstate.Retried {
				ranges = append(ranges, chanstate.Range{Change: state})
				firsts = append(firsts, int(ticket-b.held.first))
			}
			ranges[len(ranges)-1].Extend(b.held.sum(ticket))
		}
		previous = state
	}

	if len(ranges) == 0 {
		return start, nil
	}
	positions := b.store.HeldPositions(firsts[len(firsts)-1] + 1)
	for i, first := range firsts {
		ranges[i].At = positions[first]
	}
	return positions[0], ranges
}

func (c *Channel) heldStateLocked(ticket int64, r heldRecord, t stateClock) chanstate.Change {
	switch {
	case r.finished && c.backlog.held.isDone(ticket):
		return chanstate.Change{Kind: chanstate.Finished}
	case r.finished:
		return chanstate.Change{Kind: chanstate.Replaced}
	case r.message != nil:
		return c.stateOfLocked(r.message, t)
	}
	if p, _ := c.backlog.parked.Get(ticket); p.Attempts > 0 {
		return t.retried(p.Attempts, p.Due)
	}
	return chanstate.Change{}
}

// stateOfLocked returns how a message differs from its record. A delivery in progress is no change, because
// every channel with a slow consumer would then need a file.
func (c *Channel) stateOfLocked(m *Message, t stateClock) chanstate.Change {
	attempts, due := m.Attempts, m.due
	if m.consumer != nil {
		due = 0
		if m.awaitsAnswer() && !c.closing { // close applies storedAttempts
			attempts--
		}
	}
	switch {
	case m.finished:
		return chanstate.Change{Kind: chanstate.Finished}
	case attempts != m.readAttempts, attempts > 0 && due > t.now:
		return t.retried(attempts, due)
	}
	return chanstate.Change{}
}
