package queue

import (
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
)

// applyPolicies makes the set apply to all present and future queues. Calls must not overlap.
func (tt *topicTable) applyPolicies(set *policy.Set) {
	tt.env.policies.Store(set)
	for _, t := range tt.sorted() { // first, so that no dead letter reaches an unprotected topic
		t.followDeadLetterPolicies()
	}
	for _, t := range tt.sorted() {
		t.Ref().followPolicy()
		for _, c := range t.sorted() {
			c.Ref().followPolicy()
		}
	}
}

// followPolicy makes the queue enforce its current policy. mu is not held.
func (q Ref) followPolicy() {
	q.mu.Lock()
	defer q.mu.Unlock()
	var p policy.Policy
	if found := q.topic.env.policies.Load().Resolve(q.topic.name, q.channelName()); found != nil && !q.isRetained() {
		p = *found
	}

	e := q.enforcer.Load()
	if e == nil && p != (policy.Policy{}) {
		e = &enforcer{Ref: q, admitted: admissions{ended: sync.NewCond(q.mu)}, runEnded: sync.NewCond(q.mu)}
		q.enforcer.Store(e)
	}
	if e == nil || e.policy == p {
		return
	}

	if q.channel != nil && e.policy.MaxIdle != p.MaxIdle {
		q.channel.lastUse = q.topic.env.clock()
	}
	e.policy = p
	e.refused = queueSize{}
	e.retryAt = 0
	e.shared.Store(&p)
	e.rejects.Store(p.Overflow == policy.Reject)
	if p.Limited() || p.DeadLetterTopic != "" { // that topic may have a limit
		q.store.mark.Enable()
		q.topic.backlog.store.mark.Enable() // after a crash, it passes messages on again
		e.unmarked = true
	}

	// Pending dead letters were diverted under the previous policy.
	e.setBlockedLocked(nil)
	e.reconsiderLocked(e.takePendingLocked())
	e.checkHead = q.channel != nil && p.MaxAttempts > 0
	e.armLocked(0)
}

// An enforcer applies a policy to one queue. It is created when the first policy applies, and keeps
// its counters afterwards.
//
// Publishers enforce the size limits, and consumers divert the messages that they must not receive.
// All other work runs in the callback of a timer, which is armed only while the queue has messages.
type enforcer struct {
	Ref                                   // read-only
	rejects atomic.Bool                   // the policy has a size limit that refuses publishes
	shared  atomic.Pointer[policy.Policy] // a copy of policy; see currentPolicy

	// Guarded by the queue's mutex. Times are in Unix nanoseconds.
	policy   policy.Policy // zero while none applies
	counts   policy.Status // only its counters and Blocked
	admitted admissions
	refused  queueSize // the last publish, if it was rejected
	unmarked bool      // the read mark may not cover the reads before the limit applied

	oversizedDrops policy.Counter // limits the warnings of dropOnArrival

	pending    ring           // messages that wait for the dead-letter topic
	checkHead  bool           // see divertHead
	sending    int            // messages from pending that are being moved
	retryAt    int64          // earliest next move after a failed one
	targetFull bool           // that move failed because of a size limit
	diskFull   bool           // that move failed for lack of disk space
	blocks     policy.Counter // how often moves began to fail; limits the warnings

	warnings []string // to be logged by run

	timer    *time.Timer
	armed    int64      // when the timer fires; 0 if it is not armed
	running  bool       // run is in progress; it arms the timer when it ends
	runEnded *sync.Cond // broadcast when running or reading becomes false
	stopped  bool

	awaitsRead bool // readExpiredInTurn was requested and has not ended
	reading    bool // it is in progress
}

// maxPolicyWait bounds the timer, because message ages follow the wall clock, which can be set.
const maxPolicyWait = time.Minute

// armLocked makes run start at due, unless it starts earlier.
func (e *enforcer) armLocked(due int64) {
	due = max(due, 1)
	if e.stopped || e.running || (e.armed != 0 && e.armed <= due) {
		return
	}
	e.armed = due
	wait := min(time.Duration(due-time.Now().UnixNano()), maxPolicyWait)
	if e.timer == nil {
		e.timer = time.AfterFunc(wait, e.run)
	} else {
		e.timer.Reset(wait)
	}
}

// run is the timer's callback. It does one batch of each kind of work, so that it holds mu only
// briefly, and arms the timer for the rest.
func (e *enforcer) run() {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.stopped || e.running {
		return
	}
	e.armed = 0
	e.running = true
	if e.unmarked {
		e.unmarked = false
		e.mu.Unlock()
		e.store.mark.Cover(0)
		e.mu.Lock()
	}
	e.dropOldestUnlocking(moveMessages)
	e.examineHeadUnlocking()
	e.movePendingUnlocking()
	e.logWarningsUnlocking()
	e.running = false
	e.runEnded.Broadcast()
	e.scheduleLocked()
}

// scheduleLocked arms the timer for the next work.
func (e *enforcer) scheduleLocked() {
	now := time.Now().UnixNano()
	if len(e.warnings) > 0 || e.unmarked {
		e.armLocked(0)
	}

	earliest := e.readRetryAt
	if e.suspendedLocked() {
		earliest = now + int64(readRetry)
	}
	e.armForOverflowLocked(earliest)
	if e.checkHead && !e.saturatedLocked() {
		e.armLocked(earliest)
	}
	if e.pending.len() > 0 {
		e.armLocked(max(earliest, e.retryAt))
	}

	published, ok := e.oldestPublishedLocked()
	expired := ok && e.policy.Expired(published, now)
	switch {
	case expired && e.awaitsRead: // readExpiredInTurn arms the timer
	case expired:
		e.armLocked(max(earliest, e.retryAt))
	case ok && e.policy.MaxAge > 0:
		e.armLocked(max(published+int64(e.policy.MaxAge), now+int64(expiryInterval)))
	}
	if !expired && e.pending.len() == 0 {
		e.setBlockedLocked(nil)
	}
}

// suspendedLocked reports whether the policy must remove no queued messages now. A topic's policy
// applies to its own queue only while no channel is about to receive those messages.
func (e *enforcer) suspendedLocked() bool {
	t := e.topic
	return !e.mayRemoveLocked() || (e.channel == nil && (t.starting > 0 || t.destinations != nil))
}

// enforceUnlocking is called after a put. The publisher drops as many messages as it has added, so that
// it cannot outrun the limit.
func (b *backlog) enforceUnlocking(batch []chunk) {
	if e := b.enforcer.Load(); e != nil && len(batch) > 0 {
		e.refused = queueSize{}
		if e.policy.MaxAge > 0 {
			e.armLocked(batch[0].published() + int64(e.policy.MaxAge))
		}
		if m := batch[0].single; m != nil && e.channel != nil && e.policy.Exhausted(m.Attempts) {
			e.checkHead = true
			e.armLocked(0)
		}
		if e.overLimitLocked() { // last, because it may recycle the batch's messages
			e.dropOldestUnlocking(countOf(batch) + moveMessages)
		}
	}
}

// countLocked adds n messages to one of the counters, and logs the first of a burst.
func (e *enforcer) countLocked(counter *policy.Counter, n int, action string) {
	now := time.Now().Unix()
	if n > 0 && !counter.Recent(now) {
		e.warnLocked(action)
	}
	counter.Add(n, now)
}

// countRemovedLocked is countLocked for messages that leave the queue, and so belong to a channel's result.
func (e *enforcer) countRemovedLocked(counter *policy.Counter, n int, action string) {
	e.countLocked(counter, n, action)
	if c := e.channel; c != nil {
		c.meterAtLocked(c.env.clock(), 0).Removed(n)
	}
}

// maxWarnings bounds the warnings that wait to be logged.
const maxWarnings = 8

// warnLocked queues a warning about an action of the policy, for run to log.
func (e *enforcer) warnLocked(action string) {
	if len(e.warnings) < maxWarnings {
		e.warnings = append(e.warnings, "policy "+e.policy.Selector.String()+" "+action)
		e.armLocked(0)
	}
}

// logWarningsUnlocking writes the warnings.
func (e *enforcer) logWarningsUnlocking() {
	warnings := e.warnings
	e.warnings = nil
	if warnings == nil {
		return
	}
	e.mu.Unlock()
	defer e.mu.Lock()
	for _, text := range warnings {
		e.topic.env.log.Warn(e.describe() + ": " + text + "; for counts, run: nsqctl policy show " + wire.NameArguments("", e.topic.name))
	}
}

// stopEnforcingUnlocking stops the enforcer permanently.
func (b *backlog) stopEnforcingUnlocking() {
	e := b.enforcer.Load()
	if e == nil {
		return
	}
	e.stopped = true
	if e.timer != nil {
		e.timer.Stop()
	}
	for e.running || e.reading {
		e.runEnded.Wait()
	}
}

// policyStatusLocked returns the queue's status for /stats, or nil if no policy has applied to it.
func (b *backlog) policyStatusLocked() *policy.Status {
	e := b.enforcer.Load()
	if e == nil {
		return nil
	}
	status := e.counts
	size := e.sizeLocked()
	status.Depth, status.Bytes = size.messages, size.bytes
	status.Full = e.fullLocked(e.countedLocked())
	status.Pending = int64(e.pending.len() + e.sending)
	if e.policy != (policy.Policy{}) {
		status.Applied = new(e.policy)
	}
	return &status
}
