package replica

import (
	"time"

	"github.com/hashicorp/raft"
)

// maxHoldBackPauses bounds a delay of the candidacy, in units of holdBackPause. The bound applies if the other
// members are connected and still elect no leader. With the timing "lan", writes then resume within 5 s.
const maxHoldBackPauses = 4

// holdBack delays this member's candidacy after it has stepped down as the leader of term. It
// does so only if the member lost contact with the quorum and the others can elect a leader
// without it.
//
// The former leader has the longest log, and the others grant it pre-votes while they still
// consider it their leader. It would often be re-elected and, on a lossy link, lose its lease
// again moments later. The others may have good links, and together they have every committed
// entry.
//
// There is no delay unless the others that responded recently form a quorum. With one of three
// members down, both remaining members are needed, and this one may be the only one with all
// entries.
//
// This member cannot know how long the others need, because late heartbeats have extended their
// timeouts. The delay therefore lasts until there is a leader (quorum.recordLeader), or until the others
// report that they need this member (reviewHoldBack).
func (s *succession) holdBack(term uint64) {
	voters := s.quorum.voterIDs()
	now := time.Now()
	silent := now.Sub(s.quorum.transport.MajorityAcked(term, voters))
	switch {
	case s.quorum.raft.CurrentTerm() != term:
		return // it was replaced, or transferred leadership
	case silent <= s.opts.LeaderLeaseTimeout:
		return // it stepped down for another reason: a failed write or a shutdown
	}
	pause := s.holdBackPause()
	// Twice the pause, since a link that loses packets can be silent for longer than it.
	if s.respondedSince(now.Add(-2*pause), voters) <= len(voters)/2 {
		return
	}

	s.heldBackSince.Store(&now)
	s.quorum.transport.HoldBack(maxHoldBackPauses * pause)
	s.log.Warn("this leader lost contact with the quorum; delaying its candidacy so that another member is elected",
		"term", term, "for", maxHoldBackPauses*pause)
}

// reviewHoldBack ends the delay of holdBack if the other voters have had time for an election, and report
// that they lack a quorum without this member.
func (s *succession) reviewHoldBack(voters int) {
	since := s.heldBackSince.Load()
	if since == nil || time.Since(*since) < s.holdBackPause() || !s.quorum.links.neededForQuorum(voters) {
		return
	}
	if s.heldBackSince.CompareAndSwap(since, nil) {
		s.quorum.transport.HoldBack(0)
	}
}

// holdBackPause returns how long the others may need to elect a leader with the configured timeouts.
// A follower notices the loss within three heartbeat timeouts, because Raft checks at random intervals
// of one to two. A candidate that starts too early or has a shorter log is rejected, and the next
// election follows within two election timeouts.
func (s *succession) holdBackPause() time.Duration {
	return 3*s.opts.HeartbeatTimeout + 2*s.opts.ElectionTimeout
}

// respondedSince returns the number of other voters that have responded to this member's
// AppendEntries at or after since.
func (s *succession) respondedSince(since time.Time, voters []raft.ServerID) (heard int) {
	for _, id := range voters {
		if c, ok := s.quorum.transport.Contact(id); id != s.quorum.self && ok && !c.At.Before(since) {
			heard++
		}
	}
	return heard
}
