package queue

import (
	"bytes"
	"cmp"
	"errors"
	"path/filepath"
	"time"

	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/idset"
)

// A start reads the records that a channel's state covers, and so rebuilds the structures that the channel had.
// Depths, listings and replication therefore need no knowledge of the state. An entry applies only to records
// with its position and its checksum, so an outdated state cannot hide another message.

// storeFile returns the path of the file of the channel's store that has the given suffix.
func (c *Channel) storeFile(suffix string) string {
	return filepath.Join(c.env.opts.DataPath, c.backlog.store.name+suffix)
}

// openState restores the stored state of a durable channel that is not in use yet, and starts to maintain it.
func (c *Channel) openState() {
	b := &c.backlog
	file := newStateFile(c.env.fs, c.storeFile(stateSuffix), c.env.reserve)
	b.state.file = file
	var s channelState
	var err error
	if c.env.mayHaveFile(b.store.name + stateSuffix) {
		s, err = file.read()
	}

	duplicates := 0
	plan, errPlan := s.planRestore(b.store.queue, func(record []byte) bool {
		duplicates += weightOf(1, int64(len(record)))
		return duplicates <= compactThreshold // they must fit in memory
	})
	if err = cmp.Or(err, errPlan); err != nil {
		err = errors.Join(err, file.remove())
	}
	if c.env.mayHaveFile(b.store.name + obsoleteSuffix) {
		obsolete, errObsolete := takeObsoleteFile(c.env.fs, c.storeFile(""), b.store.queue.Tail())
		plan.unread, err = append(plan.unread, obsolete...), errors.Join(err, errObsolete)
	}

	if err = errors.Join(err, c.restoreState(plan)); err != nil {
		c.env.log.Warn("cannot restore the state of a channel; finished and deleted messages may be delivered again",
			"topic", c.topic.name, "channel", c.name, "err", err)
	}
	b.store.queue.Observe(c.observeSync)
	c.mu.Lock()
	defer c.mu.Unlock()
	b.state.changed = false // a sync may have passed without the observer
	b.noteFinishesLocked()
}

// restoreState applies a plan. After an error, the remaining records are delivered as they are.
func (c *Channel) restoreState(plan restorePlan) error {
	if plan.records+len(plan.unread) == 0 {
		return nil
	}
	b := &c.backlog
	defer b.store.loadHeadSince()
	c.mu.Lock()
	defer c.mu.Unlock()
	b.acquireDiskUnlocking() // the timer may fire for a restored message
	defer b.releaseDiskLocked()
	c.env.probe.reach(StateRestore)
	for plan.records > 0 {
		n, err := c.restoreBatchUnlocking(&plan)
		if n == 0 {
			return cmp.Or(err, errStateMismatch)
		}
		plan.records -= n
	}
	c.compactLaterLocked()
	return c.restoreUnreadUnlocking(plan.unread)
}

// restoreBatchUnlocking reads and holds the next records of the plan, and returns their number.
func (c *Channel) restoreBatchUnlocking(plan *restorePlan) (int, error) {
	b := &c.backlog
	c.mu.Unlock()
	messages, err := b.store.next(min(plan.records, readMessages))
	c.mu.Lock()
	for _, m := range messages {
		at := b.recordOfLocked(b.held.first + b.held.count).Position
		c.restoreRecordUnlocking(m, plan.stateAt(at))
	}
	return len(messages), err
}

// restoreRecordUnlocking holds the next record. As for a released record, a finish is not reported to
// replication, because the ID may also be that of an unfinished twin.
func (c *Channel) restoreRecordUnlocking(m *Message, state recordState) {
	b := &c.backlog
	switch state.kind {
	case recordReplaced, recordFinished:
		m.finished = state.kind == recordFinished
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
func (c *Channel) queueRestoredLocked(m *Message, state recordState) {
	until := m.notBefore
	if state.kind == recordRetried {
		m.Attempts, until = state.attempts, state.until
	}
	if m.Attempts > 0 {
		c.backlog.retries.add(m, 0)
	}
	// Any number of parked messages may have become due, so the excess is parked again.
	delay := until - time.Now().UnixNano()
	if delay > 0 || ((until != 0 || m.Attempts > 0) && c.crowdedLocked()) {
		c.deferUntilLocked(m, c.env.clock()+max(delay, 1))
		return
	}
	m.detachBody()
	c.backlog.pushBackLocked(m)
}

// restoreUnreadUnlocking indexes the unread rewrites that the queue still has.
func (c *Channel) restoreUnreadUnlocking(records []unreadRecord) error {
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

// A foundRecord is an unreadRecord that the queue has. A finished message has no body.
type foundRecord struct {
	unreadMessage
	size  int64 // in the disk queue format
	state recordState
}

// findUnread returns the records that the queue has with the same ID and body. The result is valid after an
// error too.
func (s *store) findUnread(records []unreadRecord) (found []foundRecord, err error) {
	wanted := make(map[uint64]*unreadRecord, len(records))
	for i := range records {
		wanted[records[i].key] = &records[i]
	}
	var read Message
	for _, span := range mergedSpans(records, readSizeLimit) {
		_, err := s.queue.Peek(span.from, func(at diskqueue.Position, record []byte) bool {
			read.decode(record) // cannot fail: the queue enforces a minimum length
			u := wanted[idset.Key(read.ID)]
			if u != nil && (u.bodySum == 0 || u.bodySum == read.bodyChecksum()) {
				delete(wanted, u.key)
				m := read
				m.finished = u.kind == recordFinished
				if m.finished {
					m.dropBody()
				}
				m.Body, m.ownsBody = bytes.Clone(m.Body), true
				s.mark.cover(idNumber(m.ID))
				found = append(found, foundRecord{unreadMessage{&m, at}, read.frameSize(), u.recordState})
			}
			return len(wanted) > 0 && at.Before(span.to)
		})
		if err != nil {
			return found, err
		}
	}
	return found, nil
}
