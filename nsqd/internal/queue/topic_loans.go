package queue

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// On a full or failing disk, a topic cannot move its backlog to the disk queues of its channels, although
// only consuming that backlog frees space. The topic then lends the messages: each channel gets
// a copy in memory, and the topic keeps its disk record or its share of the disk reserve until
// every channel has finished the copy or written it to its own disk queue.

// A loan is a message of a topic that channels hold in memory only.
type loan struct {
	message   *Message // the topic's
	borrowers int      // channels that still depend on the message; guarded by loans.mu
}

// loans tracks the messages that a topic has lent. The zero value is ready to use.
type loans struct {
	open map[*loan]struct{} // guarded by the topic's mutex

	mu     sync.Mutex // acquired after the mutexes of the topic and its channels
	repaid []*loan    // have no borrowers left, and wait for settleLoans
}

// mayLendLocked reports whether fewer messages are lent than may be kept in memory.
func (t *Topic) mayLendLocked() bool {
	if len(t.loans.open) > 0 && (t.env.budget.exhausted() || t.env.pressure.critical()) {
		return false
	}
	return int64(len(t.loans.open)) < max(t.env.opts.MemQueueSize, readMessages)
}

// lendLocked queues a batch from the topic's backlog in the memory of the channels.
func (t *Topic) lendLocked(channels []*Channel, batch []chunk) {
	if t.loans.open == nil {
		t.loans.open = make(map[*loan]struct{})
	}
	var lent []*loan
	for _, p := range batch {
		for _, m := range p.unpacked() {
			l := &loan{message: m, borrowers: len(channels)}
			t.loans.open[l] = struct{}{}
			lent = append(lent, l)
		}
	}
	for _, c := range channels {
		c.borrowLocked(lent)
	}
}

// repay records that one channel no longer depends on the loan. The caller may hold any mutex of
// the topic or its channels.
func (t *Topic) repay(l *loan) {
	t.loans.mu.Lock()
	defer t.loans.mu.Unlock()
	l.borrowers--
	if l.borrowers > 0 {
		return
	}
	t.loans.repaid = append(t.loans.repaid, l)
	if len(t.loans.repaid) == 1 {
		t.env.background.Go(func() {
			t.mu.Lock()
			defer t.mu.Unlock()
			t.settleLoansLocked()
		})
	}
}

// settleLoansLocked finishes the topic's messages that all channels have repaid, and wakes the pump.
func (t *Topic) settleLoansLocked() {
	t.loans.mu.Lock()
	repaid := t.loans.repaid
	t.loans.repaid = nil
	t.loans.mu.Unlock()
	var finished []*Message
	for _, l := range repaid {
		if _, open := t.loans.open[l]; open {
			delete(t.loans.open, l)
			finished = append(finished, l.message)
		}
	}
	if len(t.loans.open) == 0 {
		t.loans.open = nil
	}
	if len(finished) > 0 {
		t.backlog.finishedLocked(singles(finished))
		t.wakePump()
	}
}

// recallLoansLocked returns lent messages to the topic's memory queue: the memory-only ones, or all of
// them. Channels keep their copies, so these messages may be delivered twice.
func (t *Topic) recallLoansLocked(all bool) {
	t.settleLoansLocked()
	for l := range t.loans.open {
		if all || !l.message.stored() {
			delete(t.loans.open, l)
			t.backlog.pushBackLocked(l.message)
		}
	}
}

// cancelLoansLocked forgets all loans, because the topic is being emptied.
func (t *Topic) cancelLoansLocked() {
	t.loans.open = nil
	t.wakePump()
}

// borrowed maps a channel's copies of lent messages to their loans. It is guarded by the channel's
// mutex.
type borrowed struct {
	lender *Topic
	loans  map[*Message]*loan
}

// add records that m depends on the loan.
func (b *borrowed) add(m *Message, l *loan) {
	if b.loans == nil {
		b.loans = make(map[*Message]*loan)
	}
	m.borrowed = true
	b.loans[m] = l
}

// repay ends the loan of m, if m is borrowed.
func (b *borrowed) repay(m *Message) {
	if !m.borrowed {
		return
	}
	m.borrowed = false
	b.lender.repay(b.loans[m])
	delete(b.loans, m)
	if len(b.loans) == 0 {
		b.loans = nil
	}
}

// repayAll ends all loans.
func (b *borrowed) repayAll() {
	for m := range b.loans {
		b.repay(m)
	}
}

// borrowLocked queues a copy of each lent message in memory, regardless of --mem-queue-size. The topic's
// mutex is held.
func (c *Channel) borrowLocked(lent []*loan) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.deleted {
		for _, l := range lent {
			c.topic.repay(l)
		}
		return
	}

	b := &c.backlog
	e := c.backlog.enforcer.Load()
	now, wall := c.env.clock(), time.Now().UnixNano()
	for _, l := range lent {
		// After a restart or a drain, the channel may already have the message.
		id := l.message.ID
		m := b.known[id]
		twin := m != nil && !m.hasBody(l.message.Body)
		if twin || b.isParkedLocked(id) { // a parked body cannot be compared without I/O
			id, m = b.newIDLocked(), nil
		}

		switch {
		case m == nil && e.dropsOnArrival(l.message.frameSize()):
			e.dropOnArrivalLocked(l.message)
			c.topic.repay(l)
		case m == nil:
			m = l.message.forChannel()
			m.ID = id
			b.recovered.inherit(m.ID)
			if b.recovered.includes(m.ID) {
				b.recovered.add(queueSize{1, m.frameSize()})
			}
			b.borrowed.add(m, l)
			b.known[m.ID] = m
			if m.notBefore > wall {
				c.deferUntilLocked(m, now+m.notBefore-wall)
			} else {
				b.pushBackLocked(m)
			}
		case m.borrowed: // the topic has recalled the earlier loan
			b.borrowed.repay(m)
			b.borrowed.add(m, l)
		default: // the channel has the message without a loan
			c.topic.repay(l)
		}
	}

	c.countQueuedLocked(nil, len(lent))
	if e != nil {
		e.armLocked(0)
	}
	c.armLocked(now + int64(readRetry))
}

// storeBorrowedUnlocking rewrites the borrowed messages to the channel's disk queue if they fit,
// which ends their loans. The caller holds the disk lock.
func (c *Channel) storeBorrowedUnlocking() {
	b := &c.backlog
	if len(b.borrowed.loans) == 0 {
		return
	}
	messages := slices.SortedFunc(maps.Keys(b.borrowed.loans), func(x, y *Message) int {
		return slices.Compare(x.ID[:], y.ID[:])
	})
	rewrites := b.cloneForDiskLocked(messages, c.deferralDeadlineLocked)
	c.mu.Unlock()
	b.store.mark.Cover(max(highestNumber(rewrites), b.recovered.upTo.Load()))
	c.mu.Lock()
	tail := b.store.Tail()
	b.markRewrittenLocked(messages, rewrites[:c.rewriteUnlocking(singles(rewrites))], tail)
}

// storeBorrowedOnTimerUnlocking calls storeBorrowed, and schedules a retry while loans remain.
func (c *Channel) storeBorrowedOnTimerUnlocking() {
	b := &c.backlog
	if len(b.borrowed.loans) > 0 && !b.diskInUse && !c.closing && c.mayRewriteLocked() {
		b.acquireDiskUnlocking()
		c.storeBorrowedUnlocking()
		b.releaseDiskLocked()
		c.wakeConsumersLocked(1) // a consumer may have found the disk locked
	}
	if len(b.borrowed.loans) > 0 {
		c.armLocked(c.env.clock() + int64(readRetry))
	}
}
