package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
)

const (
	// slowWriteLimit is the highest acceptable write latency of the leader's log. A command waits for
	// the batch in flight and then for its own, and each batch waits for the write in progress
	// and then for its own. These four writes must fit within RegisterTimeout.
	slowWriteLimit = 150 * time.Millisecond
	// yieldTick is the interval at which the leader checks its write latency after a slow write.
	// Otherwise calmYieldTick is enough: a transfer requires a second slow write, which takes longer.
	yieldTick     = 50 * time.Millisecond
	calmYieldTick = 2 * yieldTick
	// fasterWriteFactor is the factor by which another member's log must be faster. If all disks are
	// slow, leadership does not move.
	fasterWriteFactor = 3
	// yieldPause is the minimum time between two transfer attempts of one member. It can be
	// short, because leadership returns only from an even slower disk.
	yieldPause = 10 * time.Second
)

// yieldIfSlow transfers leadership if the local disk is slow and another voter's is much faster. A
// commit needs only the fastest quorum, but Raft's leader writes each entry before it sends it,
// so its disk delays every commit. yieldIfSlow compares the local minimum with the other member's
// maximum. If all disks have just become slow, the others have not reported that yet.
func (s *succession) yieldIfSlow(ctx context.Context) {
	took, _ := s.writeLatency()
	if took < slowWriteLimit || (!s.yielded.IsZero() && time.Since(s.yielded) < yieldPause) {
		return
	}
	to, theirs, ok := s.fastest()
	if !ok || theirs*fasterWriteFactor > took {
		return
	}
	s.log.Warn("this member's disk is slow; transferring leadership to a member with a faster disk", "write", took.Round(time.Millisecond),
		"member", nodeOf(to.ID), "successor_write", theirs.Round(time.Microsecond))
	s.yielded = time.Now() // even if it fails, because writes are rejected during a transfer
	transfer, cancel := context.WithTimeout(ctx, dutyTimeout)
	defer cancel()
	if err := s.transferLocally(transfer, nodeOf(to.ID)); err != nil && ctx.Err() == nil { // ctx ends with leadership
		s.log.Warn("leadership transfer failed", "err", err)
	}
}

// nextYieldCheck returns the time until yieldIfSlow is due.
func (s *succession) nextYieldCheck() time.Duration {
	if _, slowest := s.writeLatency(); slowest >= slowWriteLimit {
		return cadence.Until(yieldTick)
	}
	return cadence.Until(calmYieldTick)
}

// fastest returns the reachable voter with the lowest reported write latency, other than this
// member. It omits voters with worse links, because a slow leader is better than an unusable one.
func (s *succession) fastest() (best raft.Server, took time.Duration, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, other := range s.quorum.servers() {
		if other.Suffrage != raft.Voter || other.ID == s.quorum.self {
			continue
		}
		theirs := s.peerLatencies[nodeOf(other.ID)]
		if theirs == 0 {
			continue // it has reported no latency in this term
		}
		if ok && theirs >= took {
			continue // it is no faster than best
		}
		// The latency may have been reported before the other member failed or its links broke. That member must
		// therefore still respond, be no worse connected than this leader, and have no broken link to or from this
		// leader.
		if _, responds := s.quorum.responding(other); responds && !s.worseConnected(other.ID) && !s.quorum.links.broken(other.ID) {
			best, ok = other, true
			took = theirs
		}
	}
	return best, took, ok
}

// beginTerm discards the write latencies reported in earlier terms.
func (s *succession) beginTerm() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peerLatencies = make(map[string]time.Duration)
}

// recordWriteLatency records another member's recent log write latency.
func (s *succession) recordWriteLatency(node string, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peerLatencies[node] = took
}
