package replica

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/internal/defect"
	"nsqraft/lookupd/peerpb"
)

const (
	// ownWritesWait bounds how long a read waits for this member's copy to show
	// what this member has acknowledged. A healthy copy is there in 10 ms; one
	// that is cut off must go on answering.
	ownWritesWait = 250 * time.Millisecond
	// consistentWait bounds a linearizable read: 503 within 1 s.
	consistentWait = 800 * time.Millisecond
	// confirmPoll is how often a copy that is far enough is asked whether it is confirmed.
	confirmPoll = 2 * time.Millisecond
)

// reads decides what this member may answer from its copy: whether it is ready to answer
// at all, how fresh the copy is, and from where on a read is consistent.
type reads struct {
	// Read-only.
	quorum   *quorum
	copy     *localCopy
	store    *Storage
	acked    func() uint64 // index of the newest that this member has acknowledged
	departed func() string // why it is no member any more; "" while it is
	patience time.Duration // how long without a leader until it serves what its disk holds
	started  time.Time
	log      hclog.Logger

	ready    atomic.Bool   // to answer lookups; see becomeReady
	readTerm atomic.Uint64 // term whose first entry the leader has applied; 0: does not lead
	fresh    freshnessClock
	rounds   readRounds
	settling settling
}

// readable implements Registry.Readable.
func (r *reads) readable(ctx context.Context) (*fsm.View, error) {
	if !r.ready.Load() && !(defect.Seeded && defect.On(defect.ServeUnready)) {
		return nil, ErrNotReady
	}
	acked := r.acked()
	if r.shown() >= acked {
		return r.copy.view(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, ownWritesWait)
	defer cancel()
	r.awaitIndex(ctx, acked)
	return r.copy.view(), nil
}

// shown returns up to which index this copy certainly is the cluster's. What came from
// the disk counts only once a leader has confirmed it: indexes alone would not tell the
// log of an old copy of a data folder from the one that the cluster has gone on with.
func (r *reads) shown() uint64 { return min(r.copy.view().Index(), r.quorum.raft.CommitIndex()) }

// awaitIndex waits until the copy shows index.
func (r *reads) awaitIndex(ctx context.Context, index uint64) error {
	for {
		moved := r.copy.moved.wait()
		if r.shown() >= index {
			return nil
		}
		var confirmed <-chan time.Time
		if r.copy.view().Index() >= index {
			confirmed = time.After(confirmPoll)
		}
		select {
		case <-moved:
		case <-confirmed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// consistent implements Registry.Consistent.
func (r *reads) consistent(ctx context.Context) (*fsm.View, error) {
	if defect.Seeded && defect.On(defect.ReadOwnCopy) {
		return r.copy.view(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, consistentWait)
	defer cancel()
	index, err := r.readIndex(ctx)
	if err == nil {
		err = r.awaitIndex(ctx, index)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: consistent read: %w", ErrUnavailable, err)
	}
	return r.copy.view(), nil
}

// readIndex asks whoever leads, until ctx ends, for an index that covers all
// that was acknowledged before the call.
func (r *reads) readIndex(ctx context.Context) (uint64, error) {
	for {
		known, changed := r.quorum.knownLeader()
		if known {
			index, err := r.readIndexOnce(ctx)
			if err == nil {
				return index, nil
			}
			if ctx.Err() != nil {
				return 0, err
			}
			sleep(ctx, retryPause)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

func (r *reads) readIndexOnce(ctx context.Context) (uint64, error) {
	if r.quorum.leads() {
		return r.confirmed(ctx)
	}
	addr, id := r.quorum.raft.LeaderWithID()
	if id == "" || id == r.quorum.self {
		return 0, ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, consistentWait/2)
	defer cancel()
	client, err := r.quorum.peers.client(id, addr)
	if err != nil {
		return 0, err
	}
	resp, err := client.ReadIndex(ctx, &peerpb.ReadIndexRequest{})
	if err != nil {
		return 0, err
	}
	return resp.Index, nil
}

// confirmed returns what confirm does, in one round for all who wait for it.
func (r *reads) confirmed(ctx context.Context) (uint64, error) { return r.rounds.do(ctx, r.confirm) }

// confirm is the leader's half of a linearizable read. What was
// acknowledged before the call is at or below its commit index, provided that
//   - an entry of its own term has been applied: a new leader's commit index
//     may still lag behind what its predecessor acknowledged;
//   - it was still the leader after the index was read: a majority must have
//     answered something that was sent later. raft.VerifyLeader alone is content
//     with the answer to an earlier heartbeat; here it only makes the next one
//     come at once.
func (r *reads) confirm(ctx context.Context) (uint64, error) {
	if defect.Seeded && defect.On(defect.ReadUnverified) {
		return r.quorum.raft.CommitIndex(), nil
	}
	term := r.quorum.raft.CurrentTerm()
	if r.readTerm.Load() != term {
		return 0, fmt.Errorf("%w: no entry of term %d applied yet", ErrNotLeader, term)
	}
	index, since := r.quorum.raft.CommitIndex(), time.Now()
	if err := r.quorum.confirmLeadership(ctx, term, since); err != nil {
		return 0, err
	}
	return index, nil
}

// readRounds lets one round of confirmation serve all reads that were waiting
// when it began.
type readRounds struct {
	mu      sync.Mutex
	running *readRound // its index may have been read already: too early to join
	next    *readRound // begins when running ends
}

type readRound struct {
	done  chan struct{}
	index uint64
	err   error
}

// do returns what a call of confirm gives that began after do was called.
func (r *readRounds) do(ctx context.Context, confirm func(context.Context) (uint64, error)) (uint64, error) {
	r.mu.Lock()
	round := r.next
	if round == nil {
		round = &readRound{done: make(chan struct{})}
		r.next = round
		if r.running == nil {
			r.startLocked(confirm)
		}
	}
	r.mu.Unlock()
	select {
	case <-round.done:
		return round.index, round.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// startLocked makes next the running round. The goroutine ends by itself
// within consistentWait/2, and starts the one after it.
func (r *readRounds) startLocked(confirm func(context.Context) (uint64, error)) {
	round := r.next
	r.running, r.next = round, nil
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), consistentWait/2)
		defer cancel()
		round.index, round.err = confirm(ctx)
		close(round.done)
		r.mu.Lock()
		defer r.mu.Unlock()
		r.running = nil
		if r.next != nil {
			r.startLocked(confirm)
		}
	}()
}
