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
	"nsqraft/lookupd/peerpb"
)

const (
	// maxStrays bounds the sessions that one call of endStrays ends.
	maxStrays = 1024
	// strayTimeout bounds one attempt to end them.
	strayTimeout = 5 * time.Second
)

// A proposer has committed what this member's sessions and clients want changed: its writer
// makes batches of it, and the leader, here or there, appends those to the log.
type proposer struct {
	// Read-only after Open.
	quorum     *quorum
	copy       *localCopy
	sessions   Sessions
	log        hclog.Logger
	writer     *writer
	append     func(batch []byte, timeout time.Duration) raft.ApplyFuture // to the log, if this member leads
	asked      *unanswered
	transfers  *transferWatch
	took       prometheus.Observer // seconds from append to the result
	fatal      func(error)
	departed   func() string // why this is no member any more; "" while it is
	commandSet func() uint32 // the newest set of mutations that all members know

	serial atomic.Uint64 // of the newest session
}

// newProposer returns a proposer whose writer's first epoch is epoch. What else it needs is
// for the caller to set.
func newProposer(q *quorum, c *localCopy, sessions Sessions, epoch uint64, log hclog.Logger) *proposer {
	p := &proposer{quorum: q, copy: c, sessions: sessions, log: log}
	p.writer = newWriter(q.node, epoch, p.commit, log.Named("writer"))
	p.writer.now, p.writer.leader, p.writer.onFenced = time.Now, q.knownLeader, sessions.CloseAll
	p.writer.unapplied.applied = func() uint64 { return c.view().Index() }
	return p
}

// submit implements Registry.Submit.
func (p *proposer) submit(ctx context.Context, m *fsmpb.Mutation) *Proposal {
	proposal := NewProposal(ctx, m)
	if why := p.departed(); why != "" {
		// The leader it knew would still take it, and an nsqd that connects again at once be
		// registered through a member that never renews its lease.
		proposal.Resolve(0, fmt.Errorf("%w: this nsqlookupd is no longer a member of its cluster: %s", ErrUnavailable, why))
		return proposal
	}
	if set := fsm.CommandSetOf(m); set > 1 && set > p.commandSet() {
		proposal.Resolve(0, fmt.Errorf("%w: not all members are known to support this change, and an older member would exit on it", ErrUnavailable))
		return proposal
	}
	p.writer.submit(proposal)
	return proposal
}

// epoch returns that of this life of the member.
func (p *proposer) epoch() uint64 { return p.writer.epoch.Load() }

// crowded reports whether more than half of what can wait for a batch does: commands that
// come now would time out. Without a leader the queue cannot drain, and must not keep nsqds out.
func (p *proposer) crowded() bool {
	if len(p.writer.queue) <= maxQueued/2 {
		return false
	}
	known, _ := p.quorum.knownLeader()
	return known
}

// newSession implements Registry.NewSession.
func (p *proposer) newSession() fsm.SessionID {
	return fsm.SessionID{Node: p.quorum.node, Epoch: p.epoch(), Serial: p.serial.Add(1)}
}

// commit is the writer's committer: the leader's log, wherever the leader is.
func (p *proposer) commit(ctx context.Context, batch []byte) (fsm.Outcome, error) {
	addr, id := p.quorum.raft.LeaderWithID()
	if p.quorum.leads() {
		return p.apply(ctx, batch)
	}
	if id == "" || id == p.quorum.self {
		return fsm.Outcome{}, ErrNotLeader
	}
	client, err := p.quorum.peers.client(id, addr)
	if err != nil {
		return fsm.Outcome{}, err
	}
	resp, err := client.Propose(ctx, &peerpb.ProposeRequest{Batch: batch})
	if err != nil {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			p.quorum.peers.reset(id)
		}
		return fsm.Outcome{}, fromStatus(err)
	}
	results := make([]fsm.Result, len(resp.Results))
	for i, r := range resp.Results {
		results[i] = fsm.Result(r)
	}
	return fsm.Outcome{Status: fsm.Status(resp.Status), Index: resp.Index, Results: results, Epoch: resp.Epoch, Sequence: resp.Sequence}, nil
}

// apply commits a batch on this member's own log, if it leads.
func (p *proposer) apply(ctx context.Context, batch []byte) (fsm.Outcome, error) {
	begun := time.Now()
	enqueue := attemptTimeout
	if deadline, ok := ctx.Deadline(); ok {
		enqueue = max(time.Millisecond, time.Until(deadline))
	}
	if !p.asked.begin() {
		return fsm.Outcome{}, fmt.Errorf("%w: this member is shutting down", ErrNotLeader)
	}
	term := p.quorum.raft.CurrentTerm()
	future := p.append(batch, enqueue)
	err := await(ctx, endingFuture{future, p.asked.pending.Done})
	if ctx.Err() == nil && p.transfers.note(err, term, time.Now()) {
		p.fatal(fmt.Errorf("a leadership transfer is stuck, so this leader rejects every write (hashicorp/raft#696); restart this member: %w", err))
	}
	if err != nil {
		return fsm.Outcome{}, raftError(err)
	}
	p.took.Observe(time.Since(begun).Seconds())
	return future.Response().(fsm.Outcome), nil
}

// applyNothing has an entry applied that changes nothing.
func (p *proposer) applyNothing(ctx context.Context) error {
	data, err := fsm.Encode(&fsmpb.Batch{Time: time.Now().UnixNano()})
	if err != nil {
		return err
	}
	_, err = p.apply(ctx, data)
	return err
}

// raftError says what an error of raft.Apply means for the entry: certainly
// not committed, or nobody knows.
func raftError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress), errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	default:
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	}
}

// endStrays ends what the registry credits to this member though it holds no
// such connection: a session whose end could not be proposed when it came. A
// member that stops has closed them itself and leaves them to the cluster; it is
// said to stop before it closes the first, so that is asked last.
func (p *proposer) endStrays(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, strayTimeout)
	defer cancel()
	if known, _ := p.quorum.knownLeader(); !known {
		return
	}
	var strays []*Proposal
	for s := range p.copy.view().Sessions(p.quorum.node, p.epoch()) {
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

// orphan leaves this member's sessions to the cluster, which keeps their producers
// listed until they have reconnected or the grace is over.
func (p *proposer) orphan(ctx context.Context) {
	orphaned := p.submit(ctx, fsm.OrphanNode(p.quorum.node, p.epoch(), 0))
	if _, err := orphaned.Wait(); err != nil {
		p.log.Warn("cannot notify the cluster that this member is shutting down; the cluster will notice when the member's lease expires", "err", err)
	}
}
