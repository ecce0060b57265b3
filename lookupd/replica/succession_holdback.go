package replica

import (
	"time"

	"github.com/hashicorp/raft"
)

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
func (s *succession) holdBack(term uint64) {
	voters, now := s.quorum.voterIDs(), time.Now()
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
	s.quorum.transport.HoldBack(pause)
	s.log.Warn("this leader lost contact with the quorum; delaying its candidacy so that another member is elected",
		"term", term, "for", pause)
}

// holdBackPause returns how long the others may need to elect a leader. A follower notices the
// loss within three heartbeat timeouts, because Raft checks at random intervals of one to two. A
// candidate that starts too early or has a shorter log is rejected, and the next election follows
// within two election timeouts.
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
