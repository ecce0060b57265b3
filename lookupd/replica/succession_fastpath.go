package replica

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
)

// A leader whose process has died is succeeded in about 10 ms, rather than
// after the heartbeat time-outs of all followers. Its kernel tells: it ends the
// connections, and refuses new ones. A host that has died or is cut off tells
// nothing, a process that is stopped or starved still has a kernel that accepts,
// and one lost connection means nothing: then it is for the time-outs.

const (
	// A dying process may accept a moment longer than its first connection lives.
	// So the leader's port is tried for about 90 ms, and must refuse twice running.
	crashProbes   = 30
	crashRefusals = 2
	probePause    = 3 * time.Millisecond

	// rankPause parts the followers that have seen the same crash: the most
	// advanced stands first, the next only if nothing came of it.
	rankPause = 30 * time.Millisecond
	// rankTimeout bounds the question how far the others are.
	rankTimeout = 20 * time.Millisecond
	// campaignTimeout bounds how long Raft may be busy otherwise: what was true
	// of the leader may have changed after it.
	campaignTimeout = 20 * time.Millisecond
)

// leadership is one server's leading of one term.
type leadership struct {
	id   raft.ServerID
	addr raft.ServerAddress
	term uint64
}

// following returns whom this member follows. ok is false if it follows nobody, or
// could not succeed anybody.
func (s *succession) following() (l leadership, ok bool) {
	l.term = s.quorum.raft.CurrentTerm()
	l.addr, l.id = s.quorum.raft.LeaderWithID()
	votes := slices.Contains(s.quorum.voterIDs(), s.quorum.self)
	// Raft forgets the leader before it moves to another term: if the term is
	// the same afterwards, the leader was of that term.
	ok = l.id != "" && l.id != s.quorum.self && s.quorum.raft.CurrentTerm() == l.term &&
		s.quorum.raft.State() == raft.Follower && votes && !s.quorum.stopping.Load()
	return l, ok
}

// succeed makes this member stand for election when the leader's process has
// died, once for each leader and term.
//
// That the end of a connection was the leader's is only its own word. A lie
// costs a few dials: it is the refusal that decides.
func (s *succession) succeed(ctx context.Context) {
	var stoodAgainst leadership
	for {
		select {
		case id := <-s.lost:
			l, ok := s.following()
			if !ok || string(l.id) != id || l == stoodAgainst {
				continue
			}
			for len(s.lost) > 0 {
				<-s.lost // what is found out now answers for these as well
			}
			if !s.crashed(ctx, l.addr) {
				continue
			}
			if !s.awaitTurn(ctx, l.id) {
				continue
			}
			if now, ok := s.following(); !ok || now != l || ctx.Err() != nil {
				continue
			}
			stoodAgainst = l
			s.log.Warn("the leader's process has exited; starting an election", "leader", nodeOf(l.id), "term", l.term)
			campaign, cancel := context.WithTimeout(ctx, campaignTimeout)
			if err := s.campaign(campaign); err != nil {
				s.log.Debug("cannot start an election", "err", err)
			}
			cancel()
		case <-ctx.Done():
			return
		}
	}
}

// crashed reports whether nobody listens at addr any more, by the word of the
// kernel there. It does not wait longer than it takes to miss the heartbeats.
func (s *succession) crashed(ctx context.Context, addr raft.ServerAddress) bool {
	ctx, cancel := context.WithTimeout(ctx, s.opts.HeartbeatTimeout)
	defer cancel()
	refusals := 0
	for range crashProbes {
		conn, err := s.dial(ctx, string(addr))
		switch {
		case ctx.Err() != nil:
			return false // also if one of several addresses has refused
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

// rank returns how many voters, but for the leader that is gone, should stand for
// election before this one: those with more of the log, and of equals those
// with the lesser id. Who does not answer is taken for an equal. Contested reports that
// one of them is already a candidate.
func (s *succession) rank(ctx context.Context, gone raft.ServerID) (rank int, contested bool) {
	ctx, cancel := context.WithTimeout(ctx, rankTimeout)
	defer cancel()
	type rival struct{ before, candidate bool }
	rivals := make(chan rival)
	asked, own := 0, s.quorum.raft.LastIndex()
	for _, other := range s.quorum.servers() {
		if other.Suffrage != raft.Voter || other.ID == s.quorum.self || other.ID == gone {
			continue
		}
		asked++
		go func() {
			last, candidate := own, false
			if st, err := s.status(ctx, string(other.Address)); err == nil {
				last, candidate = st.LastLogIndex, st.Role == raft.Candidate.String()
			}
			rivals <- rival{last > own || last == own && other.ID < s.quorum.self, candidate}
		}()
	}
	for range asked {
		if r := <-rivals; r.before {
			rank, contested = rank+1, contested || r.candidate
		}
	}
	return rank, contested
}
