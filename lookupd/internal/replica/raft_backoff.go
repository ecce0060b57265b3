package replica

import (
	"sync"
	"time"
)

const (
	// Delays are repeated if there are repeatedDelays in a row, with at most delayGap between them.
	repeatedDelays = 2
	delayGap       = 500 * time.Millisecond
	// backoffWindow is how close a leader change and a repeated delay must be to cause a backoff.
	backoffWindow = 2 * time.Second
	// backoffFactor relates the backoff to the delay that it must tolerate. A round trip can include
	// one pause of each member, and the rest is a margin.
	backoffFactor = 4
	maxBackoff    = 10 * time.Second
	// backoffReset is the time without repeated delays after which the backoff ends.
	backoffReset = 10 * time.Second
)

// A backoff extends Raft's timeouts when terms end while this process is delayed again and again, as on
// a throttled CPU. The measured latencies cannot do that, because quick responses alternate with the
// slow ones.
//
// Late messages do not count as delays: a leader with a bad link must be replaced, not tolerated.
type backoff struct {
	base time.Duration // the configured heartbeat timeout; read-only

	mu       sync.Mutex    // a leaf
	delayed  time.Time     // end of the last delay
	inARow   int           // delays up to that one
	repeated time.Time     // end of the last delay that counted as repeated
	longest  time.Duration // of the repeated delays since the last reset
	unstable time.Time     // when the leader was last missing or new
	raised   time.Time
	timeout  time.Duration
}

// recordWait records that the process has woken up for a timer that was due at began. That is a delay if
// it is late by most of a timeout. Overlapping delays count once.
func (b *backoff) recordWait(began time.Time) {
	now := time.Now()
	took := now.Sub(began)
	if took < b.base*3/4 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if began.Before(b.delayed) {
		return
	}
	if began.Sub(b.delayed) > delayGap {
		b.inARow = 0
	}
	b.inARow++
	if b.inARow >= repeatedDelays {
		b.repeated = now
		b.longest = max(b.longest, took)
	}
	b.delayed = now
}

// update returns the minimum of all Raft timeouts, or 0 without a backoff. stable is true if the member
// has had the same leader since the previous call.
func (b *backoff) update(stable bool) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	if !stable {
		b.unstable = now
	}
	switch {
	case now.Sub(b.repeated) > backoffReset:
		b.timeout, b.longest = 0, 0
	case now.Sub(b.repeated) > backoffWindow, now.Sub(b.unstable) > backoffWindow:
		// Neither delays nor leader changes alone raise the backoff.
	case b.unstable.Sub(b.raised) > 2*b.timeout: // an election takes up to two timeouts, and counts once
		b.timeout = min(max(backoffFactor*b.base, 2*b.timeout), backoffFactor*b.longest, maxBackoff)
		b.raised = now
	}
	return b.timeout
}
