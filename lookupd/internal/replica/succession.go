package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/peerpb"
)

// A succession manages leadership changes. It transfers leadership on request, at shutdown,
// when the local disk is slow (succession_yield.go), or when another voter is better connected
// (succession_links.go). It also delays this member's candidacy after a loss of quorum
// (succession_holdback.go), and starts an election immediately when the leader's process has died
// (succession_fastpath.go).
type succession struct {
	// Read-only.
	quorum       *quorum
	opts         *Options
	transferTo   func(raft.ServerID, raft.ServerAddress) raft.Future // Raft's transfer of leadership
	inflight     *inflightRequests
	campaign     func(context.Context) error // starts an election without a pre-vote
	lost         <-chan string               // server IDs of closed connections
	dial         dialer
	status       func(ctx context.Context, addr string) (*peerpb.StatusResponse, error) // queries the member at addr
	writeLatency func() (least, most time.Duration)                                     // recent write latency of the local log
	log          hclog.Logger

	yielded  time.Time   // time of the last attempt by yieldIfSlow; owned by duties.lead
	abstains atomic.Bool // this member starts no election; set by watchLinks

	heldBackSince atomic.Pointer[time.Time] // start of the last delay by holdBack; nil once reviewHoldBack has ended it

	mu            sync.Mutex
	peerLatencies map[string]time.Duration // log write latency by node ID, as reported in this term
}

// transfer has the leader move its leadership to member to, or to the most up-to-date voter if to is
// empty. See Member.Transfer.
func (s *succession) transfer(ctx context.Context, to string) error {
	return s.quorum.atLeader(ctx,
		func(ctx context.Context) error { return s.transferOnLeader(ctx, to) },
		func(ctx context.Context, leader peerpb.PeerClient) error {
			_, err := leader.Transfer(ctx, &peerpb.TransferRequest{Node: to})
			return err
		})
}

// transferOnLeader performs transfer on the leader.
func (s *succession) transferOnLeader(ctx context.Context, to string) error {
	if to == s.quorum.node && s.quorum.leads() {
		return s.quorum.beginChange(ctx) // a delayed transfer must not undo this one
	}
	if err := s.checkLinks(ctx, to); err != nil {
		return err
	}
	if err := s.quorum.beginChange(ctx); err != nil {
		return err
	}
	next, err := s.transferAndWait(ctx, to)
	if err == nil && to != "" && nodeOf(next.ID) != to {
		return Conflict(fmt.Sprintf("OVERTAKEN: %s became the leader because %s took too long", nodeOf(next.ID), to))
	}
	return err
}

// transferAndWait transfers leadership to the member with the ID to, or to the best successor if to is empty. It waits
// until another member is the leader, and returns that member.
//
// Raft abandons a transfer after one election timeout, but a target with a busy disk may need longer to save its vote
// and still win. The transfer is repeated only after this member is re-elected, because two transfers in one term can
// leave Raft stuck.
func (s *succession) transferAndWait(ctx context.Context, to string) (next raft.Server, err error) {
	var attemptedTerm uint64 // the last term in which a transfer was attempted; 0: none
	for {
		// The channel is taken before the leader is read, so that no change in between is missed.
		_, changed := s.quorum.knownLeader()
		next.Address, next.ID = s.quorum.raft.LeaderWithID()
		term := s.quorum.raft.CurrentTerm()

		if s.quorum.leads() && term != attemptedTerm {
			// No transfer has been attempted yet, or this member has won the election that the last attempt caused.
			err = s.transferLocally(ctx, to)
			if errors.Is(err, ErrRejected) {
				return next, err // the target is not a voter, so a retry cannot help
			}
			if noTargetResponds := errors.As(err, new(Conflict)); noTargetResponds {
				if attemptedTerm == 0 {
					return next, err // no earlier attempt explains the silence
				}
				// A target responded before the earlier attempt, and is probably still busy with that election. No
				// transfer has started in this term, so attemptedTerm stays unchanged and allows a retry.
				sleep(ctx, retryPause)
			} else {
				attemptedTerm = term // also after an error, because the target may still win
			}
			if ctx.Err() == nil {
				continue // the leader and the term were read before the attempt, and may be outdated
			}
		} else {
			if attemptedTerm == 0 {
				// This member lost its leadership before any attempt. A new leader is then not the result of a
				// transfer, and must not be reported as a success.
				return next, ErrNotLeader
			}
			if next.ID != "" && next.ID != s.quorum.self {
				return next, nil // the new leader need not be the target, because any voter can win the election
			}
		}

		// Wait for the result of the election. This select also produces the error if ctx ended during an attempt.
		select {
		case <-changed:
		case <-ctx.Done():
			return next, errors.Join(ctx.Err(), err)
		}
	}
}

// transferLocally asks Raft to transfer leadership to the member with ID to, or to the best
// successor if to is empty. The target must be a reachable voter, because Raft may wait forever
// for any other (see transferWatch).
func (s *succession) transferLocally(ctx context.Context, to string) error {
	target, ok := s.successor()
	if to != "" {
		target, ok = s.quorum.voter(to)
		if !ok {
			return fmt.Errorf("%w: %s is not a voter in this cluster", ErrRejected, to)
		}
		_, ok = s.quorum.responding(target)
		if !ok && s.quorum.leads() {
			return Conflict("NO_SUCCESSOR: " + to + " does not respond, or cannot store new log entries yet")
		}
	}
	if !ok && s.quorum.leads() {
		return Conflict("NO_SUCCESSOR: no other voter is reachable to take over leadership")
	}
	if !s.inflight.begin() {
		return fmt.Errorf("%w: this member is shutting down", ErrNotLeader)
	}
	// Raft never resolves a transfer that it had not started before its shutdown, so Close must
	// wait for this one as it does for entries.
	err := await(ctx, callbackFuture{s.transferTo(target.ID, target.Address), s.inflight.pending.Done})
	if errors.Is(err, raft.ErrNotLeader) {
		return ErrNotLeader
	}
	return err
}

// successor returns the best voter to take over from this leader. ok is false if no other voter can.
//
// It prefers the voters that are at least as well connected as this leader, because leadership would soon move away
// from a worse-connected one. Within each of these two groups, the longest log wins, because a transfer must first
// bring the target's log up to date.
func (s *succession) successor() (best raft.Server, ok bool) {
	var bestLastLog uint64
	var bestIsWorse bool // best is worse connected than this leader
	for _, other := range s.quorum.servers() {
		if other.Suffrage != raft.Voter || other.ID == s.quorum.self {
			continue
		}
		lastLog, responds := s.quorum.responding(other)
		if !responds {
			continue // a transfer to an unresponsive voter could block Raft forever
		}
		// A stalled link carries only small requests, so missing entries may never arrive.
		stalled := s.quorum.links.outbound(other.ID) == peerpb.LinkState_LINK_STALLED
		if stalled && lastLog < s.quorum.raft.LastIndex() {
			continue
		}

		isWorse := s.worseConnected(other.ID)
		betterLinks := bestIsWorse && !isWorse
		longerLog := isWorse == bestIsWorse && lastLog > bestLastLog
		if !ok || betterLinks || longerLog {
			best, ok = other, true
			bestLastLog = lastLog
			bestIsWorse = isWorse
		}
	}
	return best, ok
}

// transferAtShutdown marks this member as stopping, and transfers leadership if it is the leader.
// It tries up to three times, because concurrent writes can make a transfer fail.
func (s *succession) transferAtShutdown(ctx context.Context) {
	s.quorum.stopping.Store(true)
	for try := 0; try < 3 && ctx.Err() == nil; try++ {
		if !s.quorum.leads() || len(s.quorum.voterIDs()) <= 1 {
			return // there is nothing to transfer, or no other voter to take it
		}
		if err := s.transferLocally(ctx, ""); err != nil {
			s.log.Warn("leadership transfer failed", "err", err)
			sleep(ctx, 20*time.Millisecond)
			continue
		}
		for s.quorum.leads() && ctx.Err() == nil {
			sleep(ctx, time.Millisecond)
		}
	}
}
