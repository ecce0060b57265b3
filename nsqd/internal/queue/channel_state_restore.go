package queue

import (
	"bytes"
	"cmp"
	"errors"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/queue/internal/chanstate"
	"nsqraft/nsqd/internal/queue/internal/msgid"
)

// A start reads the records that a channel's state covers, and so rebuilds the structures that the channel had.
// Depths, listings and replication therefore need no knowledge of the state. An entry applies only to records
// with its position and its checksum, so an outdated state cannot hide another message.

// storeFile returns the path of the file of the channel's store that has the given suffix.
func (c *Channel) storeFile(suffix string) string {
	return c.env.dir.Path(c.backlog.store.name + suffix)
}

// openState restores the stored state of a durable channel that is not in use yet, and starts to maintain it.
func (c *Channel) openState() {
	b := &c.backlog
	file := chanstate.NewFile(c.env.dir.FS(), c.storeFile(chanstate.Suffix), c.env.reserve)
	b.state.file = file
	var s chanstate.State
	var err error
	if c.env.dir.MayHaveFile(b.store.name + chanstate.Suffix) {
		s, err = file.Read()
	}

	if !s.Empty() {
		defer b.pressure.awaitTurn(rewriteCopies * b.averageUnread())()
	}
	plan, errPlan := b.store.verify(s)
	if err = cmp.Or(err, errPlan); err != nil {
		err = errors.Join(err, file.Remove(datadir.Now))
	}
	if c.env.dir.MayHaveFile(b.store.name + chanstate.ObsoleteSuffix) {
		obsolete, errObsolete := chanstate.TakeObsoleteFile(c.env.dir.FS(), c.storeFile(""), b.store.Tail())
		plan.Unread = append(plan.Unread, obsolete...)
		err = errors.Join(err, errObsolete)
	}

	if err = errors.Join(err, c.restoreState(plan)); err != nil {
		c.env.log.Warn("cannot restore the state of a channel; finished and deleted messages may be delivered again",
			"topic", c.topic.name, "channel", c.name, "err", err)
	}
	b.store.Observe(c.observeSync)
	c.mu.Lock()
	defer c.mu.Unlock()
	b.state.changed = false // a sync may have passed without the observer
	b.noteFinishesLocked()
}

// restoreState applies a plan. After an error, the remaining records are delivered as they are.
func (c *Channel) restoreState(plan chanstate.Plan) error {
	if plan.Records+len(plan.Unread) == 0 {
		return nil
	}
	b := &c.backlog
	defer b.store.loadHeadSince()
	c.mu.Lock()
	defer c.mu.Unlock()
	b.acquireDiskUnlocking() // the timer may fire for a restored message
	defer b.releaseDiskLocked()
	c.env.probe.reach(StateRestore)
	for plan.Records > 0 {
		n, err := c.restoreBatchUnlocking(&plan)
		if n == 0 {
			return cmp.Or(err, chanstate.ErrMismatch)
		}
		plan.Records -= n
	}
	c.compactLaterLocked()
	return c.restoreUnreadUnlocking(plan.Unread)
}

// restoreBatchUnlocking reads and holds the next records of the plan, and returns their number.
func (c *Channel) restoreBatchUnlocking(plan *chanstate.Plan) (int, error) {
	b := &c.backlog
	c.mu.Unlock()
	messages, err := b.store.next(min(plan.Records, readMessages))
	c.mu.Lock()
	for _, m := range messages {
		c.restoreRecordUnlocking(m, plan.ChangeAt(b.nextRecordLocked()))
	}
	return len(messages), err
}

// restoreRecordUnlocking holds the next record. As for a released record, a finish is not reported to
// replication, because the ID may also be that of an unfinished twin.
func (c *Channel) restoreRecordUnlocking(m *Message, state chanstate.Change) {
	b := &c.backlog
	// A power failure may have torn the earlier record of a duplicate since the state was stored, so hold compares them.
	followsOriginal := b.known[m.ID] != nil || b.isParkedLocked(m.ID)
	switch {
	case state.Kind == chanstate.Finished, state.Kind == chanstate.Replaced && !followsOriginal:
		m.finished = state.Kind == chanstate.Finished
		b.skipRecordLocked(m)
	default:
		read := []*Message{m}
		b.compareWithParkedUnlocking(read)
		if len(b.holdLocked(read)) > 0 {
			c.queueRestoredLocked(m, state)
		}
	}
	b.releaseFinishedLocked()
}

// queueRestoredLocked queues or defers an unfinished message.
func (c *Channel) queueRestoredLocked(m *Message, state chanstate.Change) {
	until := m.notBefore
	if state.Kind == chanstate.Retried {
		m.Attempts, until = state.Attempts, state.Until
	}
	if m.Attempts > 0 {
		c.backlog.retries.add(m, 0)
	}
	// Any number of parked messages may have become due, so the excess is parked again.
	delay := until - time.Now().UnixNano()
	short := m.ticket != 0 && !c.backlog.pressure.allowsCopy(c.backlog.residentBytesLocked(), m.frameSize())
	deferredOrRetried := until != 0 || m.Attempts > 0
	if delay > 0 || short || (deferredOrRetried && c.crowdedLocked()) {
		c.deferUntilLocked(m, c.env.clock()+max(delay, 1))
		return
	}
	m.detachBody()
	c.backlog.pushBackLocked(m)
	c.round++ // the next round would otherwise spill it, or deliver later messages first
}

// restoreUnreadUnlocking indexes the unread rewrites that the queue still has.
func (c *Channel) restoreUnreadUnlocking(records []chanstate.Unread) error {
	b := &c.backlog
	c.mu.Unlock()
	found, err := b.store.findUnread(records)
	c.mu.Lock()
	for _, u := range found {
		if b.known[u.ID] != nil || b.isParkedLocked(u.ID) {
			continue
		}
		u.notBefore = b.store.deadlines.Of(u.ID)
		b.indexUnreadLocked(u.unreadMessage, u.size)
		if !u.finished {
			c.queueRestoredLocked(u.Message, u.state)
		}
	}
	return err
}

// A foundRecord is an chanstate.Unread that the queue has. A finished message has no body.
type foundRecord struct {
	unreadMessage
	size  int64 // in the disk queue format
	state chanstate.Change
}

// findUnread returns the records that the queue has with the same ID and body. The result is valid after an
// error too.
func (s *store) findUnread(records []chanstate.Unread) (found []foundRecord, err error) {
	wanted := make(map[uint64]*chanstate.Unread, len(records))
	for i := range records {
		wanted[records[i].Key] = &records[i]
	}

	for _, span := range chanstate.MergedSpans(records, readSizeLimit) {
		_, err := s.peek(span.From, func(at diskqueue.Position, read *Message) bool {
			u := wanted[idset.Key(read.ID)]
			if u != nil && (u.BodySum == 0 || u.BodySum == read.bodyChecksum()) {
				delete(wanted, u.Key)
				m := *read
				m.finished = u.Kind == chanstate.Finished
				if m.finished {
					m.dropBody()
				}
				m.Body, m.ownsBody = bytes.Clone(m.Body), true
				s.mark.Cover(msgid.Number(m.ID))
				found = append(found, foundRecord{unreadMessage{&m, at}, read.frameSize(), u.Change})
			}
			return len(wanted) > 0 && at.Before(span.To)
		})
		if err != nil {
			return found, err
		}
	}
	return found, nil
}
