package replica

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

const (
	// ownWritesWait limits how long a read waits for the local registry to show this member's
	// acknowledged writes. A healthy member needs 10 ms. A partitioned member must keep serving.
	ownWritesWait = 250 * time.Millisecond
	// consistentWait limits a linearizable read, so that a failure returns 503 within 1 s.
	consistentWait = 800 * time.Millisecond
	// confirmPoll is the polling interval for Raft's commit index once the local registry has
	// reached the required index.
	confirmPoll = 2 * time.Millisecond
)

// reads controls reads of the local registry: readiness, staleness and linearizable reads.
type reads struct {
	// Read-only.
	quorum          *quorum
	local           *localRegistry
	store           *storage.Store
	acked           func() uint64 // highest index of a write that this member has acknowledged
	departed        func() string // see membership.departed
	serveStaleAfter time.Duration // --serve-stale-after
	started         time.Time
	log             hclog.Logger

	ready    atomic.Bool   // to answer lookups; see becomeReady
	stranded atomic.Bool   // see ErrNeverReady
	readTerm atomic.Uint64 // term whose first entry the leader has applied; 0: does not lead
	renewals atomic.Uint64 // number of lease renewals that a leader has answered
	fresh    freshnessClock
	rounds   readRounds
	settling settling
}

// readable returns the view, after a brief wait for this member's acknowledged writes. See
// Registry.Readable.
func (r *reads) readable(ctx context.Context) (*fsm.View, error) {
	if !r.ready.Load() {
		return r.unready()
	}
	acked := r.acked()
	if r.confirmedIndex() >= acked {
		return r.local.view(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, ownWritesWait)
	defer cancel()
	r.awaitIndex(ctx, acked) // after a timeout, the older view is served
	return r.local.view(), nil
}

// confirmedIndex returns the index up to which the local registry is known to match the cluster.
// Entries restored from disk count only after a leader has confirmed them, because indexes alone
// cannot distinguish an old copy of a data directory from the cluster's current log.
func (r *reads) confirmedIndex() uint64 {
	return min(r.local.view().Index(), r.quorum.raft.CommitIndex())
}

// awaitIndex waits until confirmedIndex reaches index or ctx is done.
func (r *reads) awaitIndex(ctx context.Context, index uint64) error {
	for {
		moved := r.local.viewChanged.wait()
		if r.confirmedIndex() >= index {
			return nil
		}
		var confirmed <-chan time.Time
		if r.local.view().Index() >= index {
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

// consistent performs a linearizable read. See Registry.Consistent.
func (r *reads) consistent(ctx context.Context) (*fsm.View, error) {
	ctx, cancel := context.WithTimeout(ctx, consistentWait)
	defer cancel()
	index, err := r.readIndex(ctx)
	if err == nil {
		err = r.awaitIndex(ctx, index)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: consistent read: %w", ErrUnavailable, err)
	}
	return r.local.view(), nil
}

// readIndex obtains from the leader an index that covers every write acknowledged before the
// call. It retries until ctx is done.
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
		return r.sharedConfirm(ctx)
	}
	addr, id := r.quorum.raft.LeaderWithID()
	if id == "" || id == r.quorum.self {
		return 0, ErrNotLeader
	}
	ctx, cancel := context.WithTimeout(ctx, consistentWait/2)
	defer cancel()
	client, err := r.quorum.peers.Client(id, addr)
	if err != nil {
		return 0, err
	}
	resp, err := client.ReadIndex(ctx, &peerpb.ReadIndexRequest{})
	if err != nil {
		return 0, err
	}
	return resp.Index, nil
}

// sharedConfirm returns the result of confirm. Concurrent callers share one round.
func (r *reads) sharedConfirm(ctx context.Context) (uint64, error) {
	return r.rounds.do(ctx, r.confirm)
}

// confirm is the leader's part of a linearizable read. It returns the commit index, which covers
// every write acknowledged before the call under two conditions:
//   - The leader has applied an entry of its own term. Before that, its commit index may lag
//     behind the writes that its predecessor acknowledged.
//   - It was still the leader after it read the index: a quorum has responded to a request
//     that was sent later. raft.VerifyLeader also accepts the response to an earlier
//     heartbeat, so it only serves to trigger the next heartbeat immediately.
func (r *reads) confirm(ctx context.Context) (uint64, error) {
	term := r.quorum.raft.CurrentTerm()
	if r.readTerm.Load() != term {
		return 0, fmt.Errorf("%w: no entry of term %d applied yet", ErrNotLeader, term)
	}
	index := r.quorum.raft.CommitIndex()
	since := time.Now() // after the index was read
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

// do returns the result of a call of confirm that started after do was called.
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

// startLocked starts the round r.next. Its goroutine exits within consistentWait/2, and starts
// the following round if one is waiting.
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
