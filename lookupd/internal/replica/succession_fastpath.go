package replica

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/peerpb"
)

// When the leader's process dies, its kernel closes the connections and refuses new ones.
// Followers use that signal to elect a new leader in about 10 ms, instead of waiting for their
// heartbeat timeouts. All other failures are left to the timeouts: a dead or partitioned host
// sends nothing, the kernel of a paused or starved process still accepts connections, and one
// closed connection proves nothing.
//
// A firewall that rejects connections looks like a crash. That costs an election but no data, because Raft
// checks the votes and logs as usual. See "Leader failover" in lookupd/DESIGN.md.

const (
	// A dying process may still accept connections just after its first connection closes. So the
	// leader's port is probed for about 90 ms, and must refuse twice in a row.
	crashProbes   = 30
	crashRefusals = 2
	probePause    = 3 * time.Millisecond

	// rankPause staggers the followers that detected the same crash. The one with the longest log
	// starts an election first, and the next only if that has no result.
	rankPause = 30 * time.Millisecond
	// rankTimeout limits the query for the other followers' log positions.
	rankTimeout = 20 * time.Millisecond
	// campaignTimeout limits the wait for a busy Raft. After it, the observation of the leader
	// may be outdated.
	campaignTimeout = 20 * time.Millisecond
)

// leadership identifies the leader of one term.
type leadership struct {
	id   raft.ServerID
	addr raft.ServerAddress
	term uint64
}

// following returns the current leader. ok is false unless this member is a voting follower that
// knows its leader and is not stopping.
func (s *succession) following() (l leadership, ok bool) {
	l.term = s.quorum.raft.CurrentTerm()
	l.addr, l.id = s.quorum.raft.LeaderWithID()
	votes := slices.Contains(s.quorum.voterIDs(), s.quorum.self)
	if l.id == "" || l.id == s.quorum.self {
		return l, false
	}
	// Raft clears the leader before it changes the term. If the term is unchanged afterwards, the
	// leader belongs to that term.
	if s.quorum.raft.CurrentTerm() != l.term {
		return l, false
	}
	return l, s.quorum.raft.State() == raft.Follower && votes && !s.quorum.stopping.Load()
}

// watchLeaderCrash starts an election when the leader's process has died, at most once per leader and
// term. It runs until ctx is done.
//
// A closed connection to the leader only starts the check. The election requires that the leader's port also
// refuses new connections. A peer that falsely claimed the leader's ID therefore causes only a few dials.
func (s *succession) watchLeaderCrash(ctx context.Context) {
	var handled leadership // the last leader whose crash has made this member campaign
	for {
		var closedPeer string
		select {
		case closedPeer = <-s.lost:
		case <-ctx.Done():
			return
		}

		leader, ok := s.following() // ok: this member is a voting follower with a leader, and is not stopping
		if !ok || string(leader.id) != closedPeer {
			continue // only the loss of its own leader concerns a follower
		}
		// One crash closes several connections, and a second election for the same crash would disturb the first.
		//
		// A member that abstains is too poorly connected to lead, and starts no election; see watchLinks.
		if leader == handled || s.abstains.Load() {
			continue
		}
		if s.quorum.links.outbound(leader.id) == peerpb.LinkState_LINK_UNREACHABLE {
			// This member has already been unable to connect to the leader while it received the leader's
			// heartbeats. A refused connection is therefore no evidence of a crash.
			continue
		}

		// The queued events are discarded. Those for the leader would only repeat the check that follows, and those for
		// other peers would be ignored.
		for len(s.lost) > 0 {
			<-s.lost
		}
		if !s.crashed(ctx, leader.addr) {
			continue
		}

		// All followers notice the crash at once, and would split the vote if they all campaigned. awaitTurn gives the
		// followers with a better chance a head start, and returns false if one of them has become a candidate.
		if !s.awaitTurn(ctx, leader.id) {
			continue
		}
		// The dials and the wait took time. Meanwhile, an election may have changed the leader or the term, or this
		// member may have begun to stop or been closed.
		if current, ok := s.following(); !ok || current != leader || ctx.Err() != nil {
			continue
		}

		// A failed campaign is not repeated, because Raft starts its own election after the heartbeat timeout.
		handled = leader
		s.log.Warn("the leader's process has exited; starting an election", "leader", nodeOf(leader.id), "term", leader.term)
		campaign, cancel := context.WithTimeout(ctx, campaignTimeout)
		if err := s.campaign(campaign); err != nil {
			s.log.Debug("cannot start an election", "err", err)
		}
		cancel()
	}
}

// crashed reports whether the host at addr refuses connections. It gives up after the heartbeat
// timeout, when Raft would detect the failure itself.
func (s *succession) crashed(ctx context.Context, addr raft.ServerAddress) bool {
	ctx, cancel := context.WithTimeout(ctx, s.opts.HeartbeatTimeout)
	defer cancel()
	refusals := 0
	for range crashProbes {
		conn, err := s.dial(ctx, string(addr))
		switch {
		case ctx.Err() != nil:
			return false // even if one of several addresses has refused
		case errors.Is(err, syscall.ECONNREFUSED):
			refusals++
		default:
			refusals = 0
		}
		if conn != nil {
			conn.Close()
		}
		if refusals == crashRefusals {
			return true
		}
		sleep(ctx, probePause)
	}
	return false
}

// awaitTurn gives the voters that rank before this member a head start. It returns false if
// one of them is a candidate by then: on a slow disk it is still saving its term, and a second
// candidate would split the vote.
func (s *succession) awaitTurn(ctx context.Context, gone raft.ServerID) bool {
	rank, _ := s.rank(ctx, gone)
	if rank == 0 {
		return true
	}
	sleep(ctx, time.Duration(rank)*rankPause)
	_, contested := s.rank(ctx, gone)
	return !contested
}

// rank returns the number of voters that should start an election before this member. contested reports that one of
// those voters is already a candidate. gone is the dead leader, which is left out.
//
// A voter with a longer log ranks first, because Raft grants no vote to a candidate with a shorter log. Among equal
// logs, the lower ID ranks first, so that all followers compute the same order. A voter that does not respond is
// assumed to have a log as long as this member's.
func (s *succession) rank(ctx context.Context, gone raft.ServerID) (rank int, contested bool) {
	ctx, cancel := context.WithTimeout(ctx, rankTimeout)
	defer cancel()
	type standing struct{ ranksBefore, isCandidate bool }
	standings := make(chan standing)
	ownLastLog := s.quorum.raft.LastIndex()
	asked := 0
	for _, other := range s.quorum.servers() {
		if other.Suffrage != raft.Voter || other.ID == s.quorum.self || other.ID == gone {
			continue
		}
		asked++
		go func() {
			lastLog := ownLastLog
			isCandidate := false
			if st, err := s.status(ctx, string(other.Address)); err == nil {
				lastLog = st.LastLogIndex
				isCandidate = st.Role == raft.Candidate.String()
			}
			ranksBefore := lastLog > ownLastLog || (lastLog == ownLastLog && other.ID < s.quorum.self)
			standings <- standing{ranksBefore, isCandidate}
		}()
	}
	for range asked { // every goroutine sends once, at the latest when ctx is done
		if other := <-standings; other.ranksBefore {
			rank++
			contested = contested || other.isCandidate
		}
	}
	return rank, contested
}
