package replica

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/peerpb"
)

const (
	// maxStrays bounds the sessions that one call of endStrays ends.
	maxStrays = 1024
	// strayTimeout bounds one attempt to end them.
	strayTimeout = 5 * time.Second
)

// A proposer commits the mutations of this member's sessions and HTTP clients. Its writer groups
// them into batches, and the local or remote leader appends those to the log.
type proposer struct {
	// Read-only after Open.
	quorum        *quorum
	local         *localRegistry
	sessions      Sessions
	log           hclog.Logger
	writer        *writer
	append        func(entry raft.Log, timeout time.Duration) raft.ApplyFuture // Raft.ApplyLog; succeeds only on the leader
	inflight      *inflightRequests
	transfers     *transferWatch
	applyDuration prometheus.Observer // seconds from append to the result
	fatal         func(error)
	departed      func() string // see membership.departed
	commandSet    func() uint32 // the newest command set that all members support

	serial atomic.Uint64 // of the newest session
}

// newProposer returns a proposer whose writer starts at epoch. The caller must set the remaining
// fields.
func newProposer(q *quorum, local *localRegistry, sessions Sessions, epoch uint64, log hclog.Logger) *proposer {
	p := &proposer{quorum: q, local: local, sessions: sessions, log: log}
	p.writer = newWriter(q.node, epoch, p.commit, log.Named("writer"))
	p.writer.now = time.Now
	p.writer.leader = q.knownLeader
	p.writer.onFenced = sessions.CloseAll
	p.writer.unapplied.applied = func() uint64 { return local.view().Index() }
	return p
}

// submit queues a mutation for the next batch and returns immediately. See Registry.Submit.
func (p *proposer) submit(ctx context.Context, m *fsmpb.Mutation) *Proposal {
	return p.enqueue(NewProposal(ctx, m))
}

// submitFenced is submit for the write of a client's request. See Registry.SubmitFenced.
func (p *proposer) submitFenced(ctx context.Context, m *fsmpb.Mutation) *Proposal {
	proposal := NewProposal(ctx, m)
	proposal.fenced = len(conflictsOf(m)) > 0
	return p.enqueue(proposal)
}

// enqueue passes proposal to the writer, or fails it if it cannot be committed. It returns proposal.
func (p *proposer) enqueue(proposal *Proposal) *Proposal {
	if why := p.departed(); why != "" {
		// The last known leader would still accept the mutation. An nsqd that reconnects
		// immediately would then be registered through a member that never renews its lease.
		proposal.Resolve(0, fmt.Errorf("%w: this nsqlookupd is no longer a member of its cluster: %s", ErrUnavailable, why))
		return proposal
	}
	if !p.supported(proposal.mutation) {
		proposal.Resolve(0, ErrOlderMember)
		return proposal
	}
	// The registry begins with the rules that stored logs need. No mutation may precede the current rules, or its
	// names would keep the earlier ones. Both proposals share a context, so neither is sent if the first is abandoned.
	if !p.local.view().AbandonmentEnabled() {
		if enable := fsm.EnableAbandonment(); p.supported(enable) {
			first := NewProposal(proposal.ctx, enable)
			p.writer.submit(first)
			if first.Failed() {
				proposal.Resolve(0, fmt.Errorf("%w: cannot enable the expiry of channels", ErrUnavailable))
				return proposal
			}
		}
	}
	p.writer.submit(proposal)
	return proposal
}

// supported reports whether all members can apply m. Command set 1 has the most frequent mutations, and needs no check.
func (p *proposer) supported(m *fsmpb.Mutation) bool {
	set := fsm.CommandSetOf(m)
	return set == 1 || set <= p.commandSet()
}

// epoch returns the epoch of this member's current incarnation.
func (p *proposer) epoch() uint64 { return p.writer.epoch.Load() }

// congested reports whether the write queue is more than half full, so that new commands would time
// out. It is false without a leader: the queue cannot drain then, and must not keep nsqds from
// connecting.
func (p *proposer) congested() bool {
	if len(p.writer.queue) <= maxQueued/2 {
		return false
	}
	known, _ := p.quorum.knownLeader()
	return known
}

// newSession returns the ID of a new session of this member. See Registry.NewSession.
func (p *proposer) newSession() fsm.SessionID {
	return fsm.SessionID{Node: p.quorum.node, Epoch: p.epoch(), Serial: p.serial.Add(1)}
}

// commit makes one attempt to commit batch, and is the writer's committer. The leader appends the batch to
// its own log. A follower sends it to the leader, whose peerService.Propose does the same.
//
// A successful result means that a quorum has stored the batch and that the leader has applied it. A
// follower's own registry may apply it later. See committer for the meaning of the errors.
func (p *proposer) commit(ctx context.Context, batch []byte, fence *peerpb.Fence) (fsm.Outcome, error) {
	addr, id := p.quorum.raft.LeaderWithID()
	if p.quorum.leads() {
		return p.apply(ctx, batch, fence)
	}
	if id == "" || id == p.quorum.self { // no leader is known, or this member has just stepped down
		return fsm.Outcome{}, ErrNotLeader
	}
	client, err := p.quorum.peers.Client(id, addr)
	if err != nil {
		return fsm.Outcome{}, err
	}
	resp, err := client.Propose(ctx, &peerpb.ProposeRequest{Batch: batch, Fence: fence})
	if err != nil {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			p.quorum.peers.Reset(id) // the connection may be dead, and a new one may take a working route
		}
		return fsm.Outcome{}, fromStatus(err)
	}
	results := make([]fsm.Result, len(resp.Results))
	for i, r := range resp.Results {
		results[i] = fsm.Result(r)
	}
	return fsm.Outcome{
		Status:   fsm.Status(resp.Status),
		Index:    resp.Index,
		Results:  results,
		Epoch:    resp.Epoch,
		Sequence: resp.Sequence,
	}, nil
}

// apply commits a batch through the local Raft, and returns the outcome of applying it. fence may be nil. Raft's
// errors become ErrNotLeader if the batch has not reached the log, as on a follower, and otherwise ErrUnknown.
func (p *proposer) apply(ctx context.Context, batch []byte, fence *peerpb.Fence) (fsm.Outcome, error) {
	entry, err := newEntry(batch, fence)
	if err != nil {
		return fsm.Outcome{}, fmt.Errorf("%w: %w", ErrRejected, err)
	}
	begun := time.Now()
	// Raft takes no context, but only a timeout for queueing the entry. With 0, it would wait forever.
	enqueueTimeout := attemptTimeout
	if deadline, ok := ctx.Deadline(); ok {
		enqueueTimeout = max(time.Millisecond, time.Until(deadline))
	}
	if !p.inflight.begin() {
		return fsm.Outcome{}, fmt.Errorf("%w: this member is shutting down", ErrNotLeader)
	}
	term := p.quorum.raft.CurrentTerm()
	future := p.append(entry, enqueueTimeout)
	err = await(ctx, callbackFuture{future, p.inflight.pending.Done})

	// Once ctx is done, err need not be Raft's response, and shows nothing about a leadership transfer.
	if ctx.Err() == nil && p.transfers.record(err, term, time.Now()) {
		p.fatal(fmt.Errorf("a leadership transfer is stuck, so this leader rejects every write (hashicorp/raft#696); "+
			"restart this member: %w", err))
	}
	if err != nil {
		return fsm.Outcome{}, raftError(err)
	}
	p.applyDuration.Observe(time.Since(begun).Seconds())
	return future.Response().(fsm.Outcome), nil
}

// applyNoop commits and applies an empty entry. It must run on the leader.
func (p *proposer) applyNoop(ctx context.Context) error {
	data, err := fsm.Encode(&fsmpb.Batch{Time: time.Now().UnixNano()})
	if err != nil {
		return err
	}
	_, err = p.apply(ctx, data, nil)
	return err
}

// raftError classifies an error of raft.Apply as ErrNotLeader (definitely not committed) or
// ErrUnknown.
func raftError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	default:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
}

// endStrays ends this member's sessions that are in the registry but have no connection, because
// their end could not be committed at the time. A stopping member closes its connections but must
// leave the sessions in the registry. It sets stopping before it closes the first one, so
// stopping is checked after sessions.Has.
func (p *proposer) endStrays(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, strayTimeout)
	defer cancel()
	if known, _ := p.quorum.knownLeader(); !known {
		return // nothing can be committed, and the next call finds the same sessions
	}
	var strays []*Proposal
	for s := range p.local.view().Sessions(p.quorum.node, p.epoch()) {
		if len(strays) == maxStrays {
			break
		}
		if !p.sessions.Has(s.ID) && !p.quorum.stopping.Load() {
			strays = append(strays, p.submit(ctx, fsm.EndSession(s.ID.Serial)))
		}
	}
	for _, stray := range strays {
		if _, err := stray.Wait(); err != nil {
			return
		}
	}
}

// orphan marks this member's sessions as orphaned. The cluster keeps their nsqds listed until
// they reconnect or the grace period expires.
func (p *proposer) orphan(ctx context.Context) {
	orphaned := p.submit(ctx, fsm.OrphanNode(p.quorum.node, p.epoch(), 0))
	if _, err := orphaned.Wait(); err != nil {
		p.log.Warn("cannot notify the cluster that this member is shutting down; "+
			"the cluster will notice when the member's lease expires", "err", err)
	}
}
