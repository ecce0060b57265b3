package queue

import (
	"context"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/queue/internal/deferral"
)

// This file reports the records of a store to its deferral.Table, which decides when a deadline ends.

const (
	// recountBytes is the size of the records that one step of a recount reads.
	recountBytes = 1 << 20

	// recountRetry is the delay before a recount repeats a failed read.
	recountRetry = time.Minute
)

// deadlinesOf returns the batch's records that may have a deadline.
func (s *store) deadlinesOf(batch []chunk) (list []deferral.Deadline) {
	for _, p := range batch {
		if m := p.single; m != nil && (m.notBefore != 0 || s.deadlines.Of(m.ID) != 0) {
			list = append(list, deferral.Deadline{ID: m.ID, Until: m.notBefore})
		}
	}
	return list
}

// readDeadlines sets the deadlines of messages that were just read. s.reading is held.
func (s *store) readDeadlines(batch []*Message) {
	if s.deadlines.Len() == 0 { // a deadline is recorded before its message is written
		return
	}
	for _, m := range batch {
		m.notBefore = s.deadlines.Read(m.ID)
		m.holdsDeadline = m.notBefore != 0
	}
	s.deadlines.ForgetSkipped(s.Depth)
}

// finishRecordLocked finishes the held record of m, if it has one. Every record of a queue that is neither
// emptied nor closed ends here.
func (b *backlog) finishRecordLocked(m *Message) {
	if m.finished {
		b.held.done(m.ticket)
	} else {
		b.held.finish(m.ticket)
	}
	if m.holdsDeadline {
		m.holdsDeadline = false
		b.store.deadlines.Release(m.ID)
	}
}

// skipRecordLocked holds and finishes the record of a message that was just read.
func (b *backlog) skipRecordLocked(m *Message) {
	m.ticket = b.held.add(m)
	b.finishRecordLocked(m)
}

// beginSyncLocked precedes a write of the positions. That alone stores the finishes if none is behind an unfinished
// record. The result is called with its outcome, and with whether a channel's complete state was stored too.
func (b *backlog) beginSyncLocked() (end func(synced diskqueue.SyncResult, withState bool)) {
	durable := b.store.deadlines.BeginSync()
	gaps := b.held.finished > 0
	return func(synced diskqueue.SyncResult, withState bool) {
		if synced.Positions && (withState || !gaps) {
			durable()
		}
	}
}

// observeSync implements diskqueue.Observer.
func (t *Topic) observeSync() func(diskqueue.SyncResult) {
	t.mu.Lock()
	defer t.mu.Unlock()
	end := t.backlog.beginSyncLocked()
	return func(synced diskqueue.SyncResult) { end(synced, false) }
}

// hurryLocked moves the deadline of a ready or in-flight message to the present, if it is later. Otherwise a
// restart would defer the message again.
func (b *backlog) hurryLocked(m *Message) {
	now := time.Now().UnixNano()
	m.notBefore = min(m.notBefore, now)
	if b.store != nil {
		b.store.deadlines.Hurry(m.ID, now)
	}
}

// startRecount finds the records of the stored deadlines. It reads a large queue in the background, so that the
// start does not wait; all queues then take turns. stop ends the recount and waits for it.
func (s *store) startRecount(turns *diskwork.Lane) (stop func()) {
	r := recount{store: s, end: s.Tail()}
	if r.step() == nil && !s.deadlines.Recounting() {
		return func() {}
	}

	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { r.run(ctx, turns) })
	return func() {
		cancel()
		running.Wait()
	}
}

// A recount reads the records that a store had when it was opened.
type recount struct {
	*store
	begun bool
	from  diskqueue.Position // of the last record found, if begun
	end   diskqueue.Position
}

func (r *recount) run(ctx context.Context, turns *diskwork.Lane) {
	for ctx.Err() == nil && r.deadlines.Recounting() {
		if turns.Do(ctx, r.step) != nil { // a consumer's read reports the failure
			ctxtime.Sleep(ctx, recountRetry)
		}
	}
}

// step reads the next records, and ends the recount after the last.
func (r *recount) step() error {
	r.reading.Lock()
	defer r.reading.Unlock()
	if !r.deadlines.Recounting() {
		return nil
	}

	// from must stay at the start of a record, so each step visits the last record of the previous one again.
	size := 0
	damaged, err := r.peek(r.from, func(at diskqueue.Position, m *Message) bool {
		switch {
		case !at.Before(r.end):
			return false
		case r.begun && at == r.from:
			return true
		}
		r.deadlines.Found(m.ID)
		r.from, r.begun = at, true
		size += headerSize + len(m.Body)
		return size < recountBytes
	})
	if err == nil && damaged { // the files of a moved directory look damaged, but may return
		err = r.deadlines.CheckFile()
	}
	if err == nil && size < recountBytes {
		r.deadlines.EndRecount()
	}
	return err
}
