package queue

import (
	"math"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/pacing"
	"nsqraft/nsqd/internal/options"
)

// chunkOverhead is the approximate memory of a chunk or a deferred message beyond its frames, in bytes.
const chunkOverhead = 128

// A memoryBudget implements --mem-queue-bytes. It counts the queued and deferred messages that durable queues
// have in memory. A body that channels share counts for each, because any of them can be its last holder. It
// is safe for concurrent use.
//
// Invariant: used is the sum of the queues' budgetShare.charged.
type memoryBudget struct {
	limit   int64 // read-only; 0 means no limit, and then nothing is counted
	derived bool  // read-only; avoidThrottling has set limit
	used    atomic.Int64
}

// avoidThrottling derives the limit from the cgroup's memory.high, if that is the process's lowest memory limit
// and the user has set no budget. m is not in use yet.
//
// The marks of memoryPressure ignore memory.high, so that ephemeral queues drop no messages because of it.
func (m *memoryBudget) avoidThrottling(g *pacing.Gauge, log hclog.Logger) {
	if m.limit > 0 || g.High == 0 || g.High >= g.Limit() {
		return
	}
	m.limit, m.derived = g.High/4, true
	log.Info("--mem-queue-bytes defaults to a quarter of the cgroup's memory.high (MemoryHigh in systemd)",
		"budget", options.Size(m.limit), "memory_high", options.Size(g.High))
}

// exhausted reports whether no memory is left for any queue.
func (m *memoryBudget) exhausted() bool { return m.limit > 0 && m.used.Load() >= m.limit }

// add changes the used bytes by n.
func (m *memoryBudget) add(n int64) { m.exempt(m.used.Add(n), n) }

// tryAdd is add, unless fewer than margin bytes would stay free.
func (m *memoryBudget) tryAdd(n, margin int64) bool {
	for {
		used := m.used.Load()
		if used+n > m.limit-margin {
			return false
		}
		if m.used.CompareAndSwap(used, used+n) {
			m.exempt(used+n, n)
			return true
		}
	}
}

// exempt keeps the garbage collector's headroom from doubling the messages, whose size has changed by n to
// used. It reports whole MiB, so that few changes write to the shared counter.
func (m *memoryBudget) exempt(used, n int64) {
	if change := used>>20 - (used-n)>>20; change != 0 {
		pacing.AddIndex(change << 20)
	}
}

// A budgetShare is one queue's part of the memoryBudget. The zero value, which an ephemeral queue has, is
// unlimited.
//
// Invariant: whenever the queue's mutex is free, charged equals size.
type budgetShare struct {
	// Read-only.
	budget  *memoryBudget
	memory  *ring
	channel *Channel // nil in a topic

	claimed int64 // for puts in progress
	charged int64
}

// limitMemory subjects a backlog to memory pressure and, if it is durable, to the budget. It is not in use yet.
func (b *backlog) limitMemory(env *queueEnv, channel *Channel) {
	b.pressure = &env.pressure
	b.owner = channel
	if budget := &env.budget; b.store != nil && budget.limit > 0 {
		b.budget = budgetShare{budget: budget, memory: &b.memory, channel: channel}
		b.mu.share = &b.budget
	}
}

// memorySize returns the bytes that the batch takes of the budget.
func memorySize(batch []chunk) (n int64) {
	for i := range batch {
		n += int64(batch[i].size()) + chunkOverhead
	}
	return n
}

func (s *budgetShare) size() int64 {
	n := s.claimed + s.memory.bytes + int64(s.memory.chunks)*chunkOverhead
	if c := s.channel; c != nil {
		n += c.deferred.bytes + int64(len(c.deferred.heap))*chunkOverhead
	}
	return n
}

// settle updates the budget.
func (s *budgetShare) settle() {
	if change := s.size() - s.charged; change != 0 {
		s.charged += change
		s.budget.add(change)
	}
}

// margin returns the bytes of the budget that the queue must leave free. Backlogs leave an eighth, so that an
// abandoned channel does not send the traffic of all other queues through the disk. Of that eighth, a channel
// that delivers may take half of what is left, and any other queue only a small part.
func (s *budgetShare) margin() int64 {
	if c := s.channel; c != nil && len(c.consumers) > 0 && !c.paused {
		return min(s.budget.limit/8, s.charged)
	}
	return min(s.budget.limit/8, 64*s.charged)
}

// claim reserves memory for the batch, and reports whether it fits. After success, the caller calls release
// once the batch is queued or has failed.
func (s *budgetShare) claim(batch []chunk) bool {
	if s.budget == nil || len(batch) == 0 {
		return true
	}
	n := memorySize(batch)
	if !s.budget.tryAdd(n, s.margin()) {
		return false
	}
	s.claimed += n
	s.charged += n
	return true
}

// forceClaim is claim for a batch that may exceed the budget.
func (s *budgetShare) forceClaim(batch []chunk) {
	if s.budget != nil {
		s.claimed += memorySize(batch)
	}
}

// release ends the claim for a batch.
func (s *budgetShare) release(batch []chunk) {
	if s.budget != nil {
		s.claimed -= memorySize(batch)
	}
}

// free returns the bytes that the queue may add. It is negative if the queue should give up memory: messages
// that were read from disk or requeued cannot be refused.
func (s *budgetShare) free() int64 {
	if s.budget == nil {
		return math.MaxInt64
	}
	s.settle()
	return s.budget.limit - s.margin() - s.budget.used.Load()
}

// A queueMutex guards a topic or a channel. It settles the queue's budgetShare, so that no operation on the
// messages can omit that.
type queueMutex struct {
	checkedMutex
	share *budgetShare // nil if the queue has no budget
}

// Unlock releases the mutex.
func (mu *queueMutex) Unlock() {
	if mu.share != nil {
		mu.share.settle()
	}
	mu.checkedMutex.Unlock()
}
