package replica

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/ctxtime"
	"nsqraft/lookupd/internal/peerpb"
)

// A member must commit the mutations of all its nsqds in order and at most once, although the leader can
// change or fall silent at any time. After a timeout, the member cannot know whether a log has its
// request. Giving up could lose a mutation, and submitting it again could apply it after a later one.
//
// The writer therefore numbers its batches. Its epoch identifies one incarnation of the member, and the
// sequence number counts the batches of that epoch. The registry applies only the next number. It answers
// a repetition of the last number with the recorded outcome, and rejects all others. An earlier epoch is
// fenced: the registry rejects all its batches.
//
// The writer keeps these invariants:
//
//   - At most one batch is in flight, so the registry has to record only the last outcome.
//   - A batch that may have reached a log is never changed. It is sent again until its outcome is known.
//   - A sequence number is used again only if its batch has certainly reached no log.
//   - A proposal fails with ErrUnavailable only if it will never be committed. In any doubt, it fails with
//     ErrUnknown.
//   - The fence of a batch is read before its proposals are taken, and therefore before their contexts end.
//
// A second batch in flight does not improve throughput, and waiting to fill a batch saves little CPU time.
// See "Write path" and "Performance" in lookupd/DESIGN.md.

const (
	// A batch is one log entry. It is small enough that 64 batches fit in one AppendEntries, and
	// large enough that a burst of registrations is not limited by disk or network round trips.
	maxBatchMutations = 1024
	maxBatchBytes     = 64 << 10

	// maxQueued limits the mutations that wait for a batch. When the queue is full, a proposal
	// fails immediately with ErrUnavailable.
	maxQueued = 1 << 15

	// attemptTimeout limits the first attempt to commit a batch. A leader that is silent for
	// longer has probably been replaced. On slow disks, however, a commit takes longer and a
	// retry queues behind it. So the timeout doubles with each attempt, up to maxAttempt.
	attemptTimeout = time.Second
	maxAttempt     = 16 * time.Second
	// resolvedAtOnce limits the sessions that are woken before the goroutine yields.
	resolvedAtOnce = 64
	// retryPause is the delay after an attempt that failed immediately.
	retryPause = 5 * time.Millisecond
)

var (
	// ErrNotLeader means that the request was definitely not committed, because the member that
	// received it is not the leader.
	ErrNotLeader = errors.New("not the leader")
	// ErrRejected means that the request is invalid, so a retry cannot succeed.
	ErrRejected = errors.New("refused")
)

// States of a proposal. It moves from queued to one of the others, and returns to queued only if
// it is certain that its batch will not apply it.
const (
	proposalQueued    int32 = iota
	proposalSent            // part of a batch that a leader may have
	proposalAbandoned       // its context ended first; it is never sent
)

// A committer commits one encoded batch and returns its outcome. After ErrNotLeader the batch was
// not committed, and after ErrRejected it never will be. After any other error the outcome is
// unknown, and the caller must send the same batch again. fence may be nil.
type committer func(ctx context.Context, batch []byte, fence *peerpb.Fence) (fsm.Outcome, error)

// A writer groups the mutations of one member into batches, and commits one batch at a time, in
// order. It resends a batch unchanged until the outcome is known. The registry applies each batch
// only once, because batches have sequence numbers within the writer's epoch.
type writer struct {
	// Read-only once run has started.
	node     string
	commit   committer
	now      func() time.Time
	leader   func() (known bool, changed <-chan struct{}) // see quorum.knownLeader
	onFenced func()                                       // called when the epoch changes, which invalidates the open sessions
	log      hclog.Logger
	queue    chan *Proposal

	epoch atomic.Uint64 // of this incarnation; raised if the registry rejects it
	acked atomic.Uint64 // highest index at which a batch of this writer was applied

	unapplied unappliedBatches

	settled chan settlement // to the resolving goroutine; closed when run returns

	// Owned by run.
	sequence     uint64        // of the batch in flight, or else of the last applied batch
	held         []*Proposal   // dequeued and not yet resolved
	attemptLimit time.Duration // timeout of the next attempt
}

// newWriter returns a writer for the member node. The caller must set now, leader and onFenced.
func newWriter(node string, firstEpoch uint64, commit committer, log hclog.Logger) *writer {
	w := &writer{
		node:         node,
		commit:       commit,
		log:          log,
		queue:        make(chan *Proposal, maxQueued),
		settled:      make(chan settlement, 1),
		attemptLimit: attemptTimeout,
	}
	w.unapplied.applied = w.acked.Load
	w.epoch.Store(firstEpoch)
	return w
}

// submit queues p, or resolves it with ErrUnavailable if the queue is full.
func (w *writer) submit(p *Proposal) {
	select {
	case w.queue <- p:
	default:
		p.Resolve(0, fmt.Errorf("%w: the write queue is full (%d changes)", ErrUnavailable, maxQueued))
	}
}

// A settlement is the outcome of a batch: either one result per proposal, in order, or one error
// for all.
type settlement struct {
	proposals []*Proposal
	results   []fsm.Result // nil if err is not
	index     uint64       // of the batch's log entry
	err       error
}

// resolve resolves the proposals and yields after every resolvedAtOnce. Waking a thousand
// sessions at once would delay the goroutines that handle Raft's messages, including heartbeats.
func (s settlement) resolve() {
	for i, p := range s.proposals {
		if s.err != nil {
			p.Resolve(0, s.err)
		} else {
			p.index = s.index
			p.Resolve(s.results[i], nil)
		}
		if i%resolvedAtOnce == resolvedAtOnce-1 {
			runtime.Gosched()
		}
	}
}

// run commits batches until ctx is done, and then fails the remaining proposals. A proposal is a submitted mutation
// whose caller waits for the result, and resolving the proposal delivers that result. Each iteration handles one batch.
// It resolves the batch's proposals, unless they have to go into the next batch.
func (w *writer) run(ctx context.Context) {
	// Resolving a batch can wake many callers. Another goroutine does that, so that the next batch need not wait.
	var resolving sync.WaitGroup
	resolving.Go(func() {
		for s := range w.settled {
			s.resolve()
		}
	})
	defer resolving.Wait()
	defer close(w.settled)
	defer w.drain() // fails the remaining proposals through w.settled, so it must run before the close

	// w.begin commits an empty first batch, which announces this incarnation to the registry.
	if w.begin(ctx) != nil {
		return
	}
	for {
		// w.held has the proposals of the last batch if that found no leader, or those that the leader dropped. They
		// are sent again without waiting for a new proposal.
		if len(w.held) == 0 {
			select {
			case p := <-w.queue:
				w.held = append(w.held, p)
			case <-ctx.Done():
				return
			}
		}

		// The batch is filled after the wait for a leader, so that it omits the proposals that were cancelled
		// meanwhile.
		if w.awaitLeader(ctx) != nil {
			return
		}
		fence := max(w.unapplied.applied(), w.acked.Load()) + 1 // a lagging member advances it with each attempt
		batch := w.fillBatch()
		if len(batch.Mutations) == 0 {
			continue // all proposals were cancelled
		}

		outcome, err := w.deliver(ctx, batch, w.fenceHeld(fence))
		switch {
		case err == nil:
			dropped := w.removeDropped(batch, &outcome)
			// A follower can learn the outcome before its own registry has applied the batch. w.unapplied keeps the
			// batch for readers until then, and must have it before w.settle reports the results to the callers. The
			// rejected mutations are left out, because readers must not see them.
			if outcome.Status == fsm.StatusApplied {
				w.unapplied.add(outcome.Index, withoutRejected(batch, outcome.Results))
			}
			// With a status other than StatusApplied, the epoch or sequence number is unusable, and w.settle starts a
			// new epoch.
			w.settle(ctx, outcome)
			w.held = dropped // the next batch has a later fence, and omits those whose requests have ended
		case errors.Is(err, ErrNotLeader):
			// The batch has reached no log, so it may be built again for the next leader.
			w.requeue()
		case errors.Is(err, ErrRejected):
			w.log.Error("a batch of registry changes was rejected", "err", err)
			// The batch has reached no log, so the next one takes its sequence number.
			w.sequence--
			w.resolveHeld(fmt.Errorf("%w: %w", ErrUnavailable, err))
		default: // ctx has ended, and a leader may have the batch
			w.resolveHeld(ErrUnknown)
			return
		}
	}
}

// begin commits an empty batch that announces this incarnation, so that the sessions of earlier
// incarnations are orphaned before a new one opens. If the registry has a later epoch, left by a
// clock that was ahead, the writer continues after that epoch.
func (w *writer) begin(ctx context.Context) error {
	for {
		if err := w.awaitLeader(ctx); err != nil {
			return err
		}
		w.sequence = 1
		outcome, err := w.deliver(ctx, w.newBatch(), nil)
		switch {
		case errors.Is(err, ErrNotLeader):
			continue // the batch has reached no log, so the same epoch is tried again
		case err != nil:
			return err
		case outcome.Status == fsm.StatusApplied:
			w.acknowledge(outcome.Index)
			return nil
		}
		w.log.Warn("the registry has a later epoch from a previous run of this member; continuing from that epoch",
			"epoch", w.epoch.Load(), "registry_epoch", outcome.Epoch)
		w.epoch.Store(outcome.Epoch + 1)
		w.onFenced() // sessions opened so far have IDs with the rejected epoch
	}
}

// newBatch returns an empty batch with the current epoch and sequence number.
func (w *writer) newBatch() *fsmpb.Batch {
	return &fsmpb.Batch{Writer: w.node, Epoch: w.epoch.Load(), Sequence: w.sequence, Time: w.now().UnixNano()}
}

// awaitLeader returns nil once a leader is known, or the error of ctx once it is done.
func (w *writer) awaitLeader(ctx context.Context) error {
	for {
		known, changed := w.leader()
		if known {
			return ctx.Err()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// fillBatch returns the next batch without waiting. The batch has the proposals that are already in w.held,
// followed by those in the queue up to the batch limits. It omits abandoned proposals, which fail with
// ErrUnavailable, and can therefore be empty.
//
// Afterwards, w.held[i] is the proposal of the batch's mutation i. settle relies on that to assign the
// results.
func (w *writer) fillBatch() *fsmpb.Batch {
	waiting := w.held
	w.held = nil
	batch := w.newBatch()
	size := 0
	take := func(p *Proposal) {
		if p.Take() {
			w.held = append(w.held, p)
			batch.Mutations = append(batch.Mutations, p.mutation)
			size += proto.Size(p.mutation)
			return
		}
		p.Resolve(0, ErrUnavailable)
	}
	for _, p := range waiting {
		take(p)
	}
	for len(batch.Mutations) < maxBatchMutations && size < maxBatchBytes {
		select {
		case p := <-w.queue:
			take(p)
		default:
			w.nextSequence(batch)
			return batch
		}
	}
	w.nextSequence(batch)
	return batch
}

// fenceHeld returns the fence at index for the batch of w.held, or nil if no proposal needs one.
func (w *writer) fenceHeld(index uint64) *peerpb.Fence {
	var fenced []uint32
	for i, p := range w.held {
		if p.fenced {
			fenced = append(fenced, uint32(i))
		}
	}
	if len(fenced) == 0 {
		return nil
	}
	return &peerpb.Fence{Index: index, Mutations: fenced}
}

// removeDropped removes the writes that the leader has dropped from w.held, batch and outcome. It returns their
// proposals, which are queued again.
func (w *writer) removeDropped(batch *fsmpb.Batch, outcome *fsm.Outcome) (dropped []*Proposal) {
	if len(outcome.Results) != len(w.held) || !slices.Contains(outcome.Results, resultDropped) {
		return nil
	}
	held, results := w.held, outcome.Results
	w.held, batch.Mutations, outcome.Results = nil, nil, nil
	for i, p := range held {
		if p.fenced && results[i] == resultDropped {
			p.state.Store(proposalQueued)
			dropped = append(dropped, p)
			continue
		}
		w.held = append(w.held, p)
		batch.Mutations = append(batch.Mutations, p.mutation)
		outcome.Results = append(outcome.Results, results[i])
	}
	return dropped
}

// nextSequence gives batch the next sequence number. An empty batch gets none, because it is not sent,
// and the registry would reject the next batch after the gap.
func (w *writer) nextSequence(batch *fsmpb.Batch) {
	if len(batch.Mutations) > 0 {
		w.sequence++
		batch.Sequence = w.sequence
	}
}

// deliver sends batch until its outcome is known or ctx ends. It returns ErrNotLeader and ErrRejected only if no
// attempt can have reached a log. If the batch is rejected after an attempt that may have reached one, deliver returns
// an outcome with StatusGap instead.
func (w *writer) deliver(ctx context.Context, batch *fsmpb.Batch, fence *peerpb.Fence) (fsm.Outcome, error) {
	// The batch is decoded again as a check, because a log entry that cannot be decoded would stop every member.
	data, err := fsm.Encode(batch)
	if err == nil {
		_, err = fsm.Decode(data)
	}
	if err != nil {
		return fsm.Outcome{}, fmt.Errorf("%w: %w", ErrRejected, err)
	}

	// Every attempt sends the same bytes and fence. The state machine answers a duplicate with the recorded outcome.
	mayBeInLog := false // an attempt has ended with an unknown outcome
	for {
		begun := time.Now()
		outcome, err := w.attempt(ctx, data, fence)
		took := time.Since(begun)
		if err == nil {
			// The timeout follows the last commit: it stays long on slow disks, and shrinks when they recover.
			w.attemptLimit = min(max(attemptTimeout, 2*took), maxAttempt)
			return outcome, nil
		}
		if errors.Is(err, ErrRejected) {
			if !mayBeInLog {
				return fsm.Outcome{}, err
			}
			// An earlier leader may have appended the batch, but the current leader runs an older version and
			// rejects it. The next valid sequence number is then unknown. StatusGap makes the caller start a new
			// epoch, whose numbers begin again.
			return fsm.Outcome{Status: fsm.StatusGap, Epoch: batch.Epoch, Sequence: batch.Sequence}, nil
		}

		// The remaining errors require another attempt, here or in the caller, so ctx matters only from here on.
		if ctx.Err() != nil {
			return fsm.Outcome{}, ctx.Err()
		}
		if errors.Is(err, ErrNotLeader) {
			if !mayBeInLog {
				// The caller builds the batch again. Without the pause, the caller would spin until this member learns
				// of the new leader.
				sleep(ctx, retryPause)
				return fsm.Outcome{}, err
			}
			// Only a leader can report the outcome of the earlier attempt, so the batch is sent again.
		} else { // the outcome of this attempt is unknown
			mayBeInLog = true
			if took >= w.attemptLimit { // the attempt timed out, perhaps because the disks are slow
				w.attemptLimit = min(2*w.attemptLimit, maxAttempt)
			}
			w.log.Debug("the outcome of a batch is unknown; sending it again", "sequence", batch.Sequence, "err", err)
		}

		sleep(ctx, retryPause)
		if err := w.awaitLeader(ctx); err != nil {
			return fsm.Outcome{}, err
		}
	}
}

// attempt tries once to commit data. It is cancelled when the leader changes, so that the next attempt need
// not wait for the timeout of a request to a dead leader.
func (w *writer) attempt(ctx context.Context, data []byte, fence *peerpb.Fence) (fsm.Outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, w.attemptLimit)
	defer cancel()
	_, changed := w.leader()
	moved := make(chan struct{})
	go func() {
		defer close(moved)
		select {
		case <-changed:
			cancel()
		case <-ctx.Done():
		}
	}()
	outcome, err := w.commit(ctx, data, fence)
	cancel()
	<-moved
	return outcome, err
}

// settle resolves the proposals of the delivered batch. If the registry did not apply the batch,
// settle starts a new epoch.
func (w *writer) settle(ctx context.Context, outcome fsm.Outcome) {
	if outcome.Status == fsm.StatusApplied && len(outcome.Results) == len(w.held) {
		// The index is published before the results, so that a client that has its result reads its own write.
		w.acknowledge(outcome.Index)
		w.settled <- settlement{proposals: w.held, results: outcome.Results, index: outcome.Index}
		w.held = nil
		return
	}
	// The registry has a later incarnation of this member, or has lost its record of this one. In both
	// cases it lacks the open sessions.
	w.log.Error("the cluster does not recognize this member's epoch or batch sequence; "+
		"closing all nsqd connections so that the nsqds register again",
		"epoch", w.epoch.Load(), "sequence", w.sequence, "registry_epoch", outcome.Epoch, "registry_sequence", outcome.Sequence)
	w.resolveHeld(ErrUnknown)
	w.epoch.Store(max(outcome.Epoch, w.epoch.Load()) + 1)
	w.onFenced()
	w.begin(ctx) // if this fails, the next batch fails for the same reason, and run handles that
}

// acknowledge records that a batch of this writer was applied at index. Local reads wait for that
// index.
func (w *writer) acknowledge(index uint64) {
	if index > w.acked.Load() {
		w.acked.Store(index)
	}
}

// requeue requeues the proposals of a batch that no leader received. They go first into the next
// batch.
func (w *writer) requeue() {
	w.sequence--
	for _, p := range w.held {
		p.state.Store(proposalQueued)
	}
}

// resolveHeld fails the proposals in w.held with err.
func (w *writer) resolveHeld(err error) {
	w.settled <- settlement{proposals: w.held, err: err}
	w.held = nil
}

// drain fails all remaining proposals. A leader may have the held ones, but the queued ones were never sent.
func (w *writer) drain() {
	w.resolveHeld(ErrUnknown)
	for {
		select {
		case p := <-w.queue:
			p.Resolve(0, ErrUnavailable)
		default:
			return
		}
	}
}

// sleep waits for d or the end of ctx.
func sleep(ctx context.Context, d time.Duration) { ctxtime.Sleep(ctx, d) }
