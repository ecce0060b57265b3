package replica

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/peerpb"
)

// A succession decides who leads next. It hands leadership on when an operator asks for
// it, this member stops or its disk is slow (yield.go); it leaves an election to the others
// (holdback.go), or stands for one at once since the leader's process has died (fastpath.go).
type succession struct {
	// Read-only.
	quorum   *quorum
	opts     *Options
	handTo   func(raft.ServerID, raft.ServerAddress) raft.Future // Raft's transfer of leadership
	asked    *unanswered
	campaign func(context.Context) error // stands for election, without a pre-vote
	lost     <-chan string               // ids of servers of which a connection has ended
	dial     dialer
	status   func(ctx context.Context, addr string) (*peerpb.StatusResponse, error) // what the member there says of itself
	took     func() (least, most time.Duration)                                     // by writes to this member's log lately
	log      hclog.Logger

	yielded time.Time // when this member last did; of the goroutine that leads

	mu     sync.Mutex
	theirs map[string]time.Duration // what writes to the others' logs took, by id, as told in this term
}

// transfer implements Member.Transfer.
func (s *succession) transfer(ctx context.Context, to string) error {
	return s.quorum.atLeader(ctx,
		func(ctx context.Context) error { return s.transferAsked(ctx, to) },
		func(ctx context.Context, leader peerpb.PeerClient) error {
			_, err := leader.Transfer(ctx, &peerpb.TransferRequest{Node: to})
			return err
		})
}

// transferAsked is transfer where this member leads.
func (s *succession) transferAsked(ctx context.Context, to string) error {
	if to == s.quorum.node && s.quorum.leads() {
		return nil
	}
	next, err := s.transferAway(ctx, to)
	if err == nil && to != "" && nodeOf(next.ID) != to {
		return Conflict(fmt.Sprintf("OVERTAKEN: %s became the leader because %s took too long", nodeOf(next.ID), to))
	}
	return err
}

// transferAway hands leadership on as transferLocally does, waits until another member
// leads, and returns it. Raft gives a transfer up after one election time-out, but a
// successor whose disk is busy may need longer for its own vote, and still win. It is
// asked again only if this member has been elected anew: twice in one term may leave
// Raft stuck (see transferWatch).
func (s *succession) transferAway(ctx context.Context, to string) (next raft.Server, err error) {
	for asked := uint64(0); ; {
		_, changed := s.quorum.knownLeader()
		next.Address, next.ID = s.quorum.raft.LeaderWithID()
		term := s.quorum.raft.CurrentTerm()
		switch {
		case s.quorum.leads() && term != asked:
			err = s.transferLocally(ctx, to)
			switch refused := errors.As(err, new(Conflict)); {
			case errors.Is(err, ErrRejected), refused && asked == 0:
				return next, err
			case refused: // Raft has not been asked: the successor is still busy
				sleep(ctx, retryPause)
			default:
				asked = term
			}
			if ctx.Err() == nil {
				continue
			}
		case asked == 0:
			return next, ErrNotLeader
		case next.ID != "" && next.ID != s.quorum.self:
			return next, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return next, errors.Join(ctx.Err(), err)
		}
	}
}

// transferLocally hands leadership on, and only to a voter that answers: Raft
// would wait for the others, and may do so for ever (see transferWatch).
func (s *succession) transferLocally(ctx context.Context, to string) error {
	target, ok := s.successor()
	if to != "" {
		if target, ok = s.quorum.voter(to); !ok {
			return fmt.Errorf("%w: %s is not a voter in this cluster", ErrRejected, to)
		}
		if _, ok = s.quorum.answers(target); !ok && s.quorum.leads() {
			return Conflict("NO_SUCCESSOR: " + to + " does not respond")
		}
	}
	if !ok && s.quorum.leads() {
		return Conflict("NO_SUCCESSOR: no other voter is reachable to take over leadership")
	}
	if !s.asked.begin() {
		return fmt.Errorf("%w: this member is shutting down", ErrNotLeader)
	}
	// Raft never answers a transfer that it had not begun when it was shut down, so Close
	// waits for this one as for an entry.
	err := await(ctx, endingFuture{s.handTo(target.ID, target.Address), s.asked.pending.Done})
	if errors.Is(err, raft.ErrNotLeader) {
		return ErrNotLeader
	}
	return err
}

// successor returns the most advanced of the other voters that answer this
// leader.
func (s *succession) successor() (best raft.Server, ok bool) {
	var most uint64
	for _, other := range s.quorum.servers() {
		if other.Suffrage != raft.Voter || other.ID == s.quorum.self {
			continue
		}
		if last, answers := s.quorum.answers(other); answers && (!ok || last > most) {
			best, most, ok = other, last, true
		}
	}
	return best, ok
}

// handOver has this member stop, and transfers leadership if it has it. Writes that race
// with a transfer can make it fail, so it is tried again.
func (s *succession) handOver(ctx context.Context) {
	s.quorum.stopping.Store(true)
	for try := 0; try < 3 && ctx.Err() == nil && s.quorum.leads() && len(s.quorum.voterIDs()) > 1; try++ {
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
