package queue

import (
	"sync"
	"time"
)

// A MemoryGauge measures the memory that the process uses, in bytes. pacing.Gauge documents the methods.
type MemoryGauge interface {
	Limit() int64
	Used() int64
	Add(n int64)
	Refresh()
}

// memoryMarks are the levels of memory use, in bytes, from which the queues react. The rest of the limit is for
// garbage, the program's code, socket buffers and unsynced writes.
type memoryMarks struct {
	short    int64 // only small durable queues keep further messages in memory
	critical int64 // no durable queue does
	drop     int64 // large ephemeral queues drop messages
	transfer int64 // transfers take turns
}

// programSize is the approximate resident memory of an idle nsqd in bytes, which no gauge counts.
const programSize = 10 << 20

// marksFor returns the marks for a limit. Dropping loses messages, so it waits until the whole process takes three
// quarters of the limit.
func marksFor(limit int64) memoryMarks {
	m := memoryMarks{short: limit / 2, critical: limit / 8 * 5}
	m.drop = max(m.critical, limit/4*3-programSize)
	m.transfer = m.drop + limit/16
	return m
}

const (
	// transferRetry is the delay before a refused transfer is tried again.
	transferRetry = 10 * time.Millisecond

	// rewriteCopies is the number of copies of a body that exist while it is read and written again.
	rewriteCopies = 3

	// memoryPerTurn is the part of the limit, in bytes, for each large channel that is being opened or closed.
	memoryPerTurn = 128 << 20
)

// memoryPressure compares the memory that the process really uses with its limit. It is safe for concurrent use.
// The zero value has no limit.
//
// A transfer is a read, a write or a delivery of more than small bytes. All channels of a topic reach a large
// message at once, so transfers reserve memory before they allocate it.
type memoryPressure struct {
	// Read-only once a topic exists.
	gauge MemoryGauge // may be nil
	marks memoryMarks
	small int64         // in bytes
	turns chan struct{} // a semaphore

	filesInMemory bool // see dataVolume.inMemory

	mu        sync.Mutex // acquired after the mutexes of queues
	transfers int
	moves     int
	reserved  int64
	bodies    int64 // bytes that publishes have reserved; see AwaitBodyTurn
}

// watch sets the gauge.
func (p *memoryPressure) watch(g MemoryGauge) {
	p.gauge = g
	p.marks = marksFor(g.Limit())
	p.small = min(readSizeLimit, g.Limit()/256)
	p.turns = make(chan struct{}, max(1, g.Limit()/memoryPerTurn))
}

func (p *memoryPressure) reaches(mark int64) bool {
	return p.gauge != nil && p.gauge.Used() >= mark
}

func (p *memoryPressure) short() bool    { return p.reaches(p.marks.short) }
func (p *memoryPressure) critical() bool { return p.reaches(p.marks.critical) }

// isLarge reports whether a queue or a transfer of n bytes is subject to the marks.
func (p *memoryPressure) isLarge(n int64) bool { return p.gauge != nil && n > p.small }

// allows reports whether a durable queue may have n bytes in memory. Small queues have a higher mark, so that an
// abandoned channel does not send their traffic through the disk.
func (p *memoryPressure) allows(n int64) bool {
	return !p.short() || (!p.isLarge(n) && !p.critical())
}

// allowsCopy is allows for a queue of resident bytes and n more that were read from disk. It leaves the memory
// for writing those again.
func (p *memoryPressure) allowsCopy(resident, n int64) bool {
	if p.isLarge(n) {
		return !p.reaches(p.marks.short - rewriteCopies*n)
	}
	return p.allows(resident + n)
}

// add reports an allocation of n bytes.
func (p *memoryPressure) add(n int64) {
	if p.gauge != nil {
		p.gauge.Add(n)
	}
}

// refresh may wait for a garbage collection. No queue's mutex is held.
func (p *memoryPressure) refresh() {
	if p.gauge != nil {
		p.gauge.Refresh()
	}
}

// allocated is add and refresh for messages whose bodies have the given total size.
func (p *memoryPressure) allocated(messages int, bytes int64) {
	p.add(bytes + int64(messages)*chunkOverhead)
	p.refresh()
}

// tryTransfer reserves n bytes, and reports whether they fit. One transfer always fits. After success, the caller
// calls endTransfer with n.
func (p *memoryPressure) tryTransfer(n int64) bool {
	if !p.isLarge(n) {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.transfers+p.moves > 0 && !p.fitsLocked(n) {
		return false
	}
	p.transfers++
	p.reserved += n
	return true
}

// tryMove is tryTransfer for a move of dead letters. A move frees memory, so it waits only for other moves. After
// success, the caller calls endMove with n.
func (p *memoryPressure) tryMove(n int64) bool {
	if !p.isLarge(n) {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.moves > 0 && !p.fitsLocked(n) {
		return false
	}
	p.moves++
	p.reserved += n
	return true
}

func (p *memoryPressure) endMove(n int64) {
	if p.isLarge(n) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.moves--
		p.reserved -= n
	}
}

// yieldToMoves waits before the retry of a refused move. The wait counts as a transfer, so that no further dead
// letters are read between two moves. No queue's mutex is held.
func (p *memoryPressure) yieldToMoves() {
	p.count(1, 0)
	time.Sleep(transferRetry)
	p.count(-1, 0)
	p.refresh()
}

func (p *memoryPressure) fitsLocked(n int64) bool {
	return !p.reaches(p.marks.transfer - p.reserved - n)
}

func (p *memoryPressure) endTransfer(n int64) {
	if p.isLarge(n) {
		p.count(-1, -n)
	}
}

func (p *memoryPressure) count(transfers int, reserved int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.transfers += transfers
	p.reserved += reserved
}

// beginSend counts the delivery of a large message from disk as a transfer until endSend. The gauge has its memory
// already.
func (p *memoryPressure) beginSend(co *Consumer, m *Message) {
	if m.ticket != 0 && p.isLarge(m.frameSize()) && !co.sendsLarge.Swap(true) {
		p.count(1, 0)
	}
}

func (p *memoryPressure) endSend(co *Consumer) {
	if co.sendsLarge.Load() && co.sendsLarge.Swap(false) {
		p.count(-1, 0)
	}
}

// awaitTurn waits until a channel that is being opened or closed may transfer n bytes. Unlike tryTransfer, it
// does not depend on consumers. The caller calls end afterwards.
func (p *memoryPressure) awaitTurn(n int64) (end func()) {
	if !p.isLarge(n) {
		return func() {}
	}
	p.turns <- struct{}{}
	p.count(1, n)
	return func() {
		p.endTransfer(n)
		<-p.turns
	}
}

// residentBytesLocked returns the size of the queued, deferred and in-flight messages that are in memory.
func (b *backlog) residentBytesLocked() int64 {
	n := b.memory.bytes
	if c := b.owner; c != nil {
		n += c.deferred.bytes + c.flights.bytes
	}
	return n
}

// overflowsLocked reports whether memory pressure sends n new bytes to disk. --mem-queue-bytes replaces that rule.
// A derived budget does not, because the hard limit may be only slightly above memory.high.
func (b *backlog) overflowsLocked(n int64) bool {
	explicitBudget := b.budget.budget != nil && !b.budget.budget.derived
	if b.store == nil || explicitBudget || b.pressure.filesInMemory {
		return false
	}
	return !b.pressure.allows(b.residentBytesLocked() + n)
}

// dropsLocked reports whether memory pressure makes an ephemeral queue drop new messages.
func (b *backlog) dropsLocked() bool {
	return b.store == nil && b.pressure.isLarge(b.residentBytesLocked()) && b.pressure.reaches(b.pressure.marks.drop)
}

// claimLocked is budgetShare.claim that also considers memory pressure.
func (b *backlog) claimLocked(batch []chunk) bool {
	if b.restoring {
		b.budget.forceClaim(batch)
		return true
	}
	return len(batch) == 0 || (!b.overflowsLocked(memorySize(batch)) && b.budget.claim(batch))
}

// detachLocked calls detachBody, unless memory is short and the copy would multiply a body that channels share.
func (b *backlog) detachLocked(m *Message) {
	if !m.ownsBody && (m.ticket != 0 || !b.pressure.short()) {
		m.detachBody()
		b.pressure.add(int64(len(m.Body)))
	}
}

// averageUnread returns the average size of the unread records in bytes. The backlog has a store.
func (b *backlog) averageUnread() int64 {
	messages, bytes := b.store.UnreadSize()
	return bytes / max(messages, 1)
}
