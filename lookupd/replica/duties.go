package replica

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/defect"
)

const (
	// dutyTick is how often the leader looks at leases, tombstones and members.
	dutyTick = 500 * time.Millisecond
	// lateTick: a tick that comes this late means that this process was stopped
	// or starved. The others may have renewed in vain, so all leases start anew.
	lateTick = 2 * dutyTick
	// endChunk bounds the sessions that one log entry ends, and so what Apply
	// takes for it.
	endChunk = 256
	// dutyTimeout bounds one decision on its way to the log.
	dutyTimeout = 2 * time.Second
	// maxClears bounds the tombstones taken off in one tick.
	maxClears = 1024
)

// duties are what a member does for the others' sake: it renews its lease with the leader
// (duties_renewal.go) and, while it leads, decides whose sessions and tombstones have had
// their time. Only the decisions are replicated; the clocks they are made by are the
// leader's own and start anew with it, but for what the grace of orphaned sessions has
// lasted already: see waits.
type duties struct {
	// Read-only.
	quorum     *quorum
	copy       *localCopy
	reads      *reads
	proposer   *proposer
	succession *succession
	promote    func(context.Context)              // gives a vote to members that have caught up
	noteDisk   func(raft.ServerID, time.Duration) // tells Raft's transport what a member's writes take
	opts       *Options
	fatal      func(error)
	log        hclog.Logger

	term        atomic.Pointer[term] // that this member leads; nil: none
	waits       waits
	commandSets commandSets
	toldLive    atomic.Uint32 // live voters as the leader last counted them
}

// A term is one that this member leads, and has applied an entry of.
type term struct {
	number uint64
	since  time.Time
	leases leases
}

// lead does the duties of the term number until ctx ends, which is when leadership does.
func (d *duties) lead(ctx context.Context, number uint64) {
	if err := d.begin(ctx, number); err != nil {
		d.log.Debug("lost leadership before applying the first entry of the term", "term", number, "err", err)
		return
	}
	t := &term{number: number, since: time.Now()}
	d.waits.count(t.since)
	defer d.waits.stop()
	d.succession.beginTerm()
	d.term.Store(t)
	defer d.term.CompareAndSwap(t, nil)
	d.reads.beginTerm(number)
	defer d.reads.endTerm(number)
	d.quorum.leading.notify()

	tick := time.NewTicker(dutyTick)
	defer tick.Stop()
	slow := time.NewTicker(yieldTick)
	defer slow.Stop()
	last := time.Now()
	for {
		select {
		case <-tick.C:
		case <-slow.C:
			d.succession.yield(ctx)
			continue
		case <-ctx.Done():
			return
		}
		now := time.Now()
		late := now.Sub(last) > lateTick
		last = now
		if late { // nobody's wait is counted since they were looked at last
			d.waits.count(now)
			t.leases.restart(now)
			continue
		}
		for more := true; more && ctx.Err() == nil; {
			var err error
			if more, err = d.run(ctx, t); err != nil && ctx.Err() == nil {
				d.log.Debug("leader maintenance failed", "term", number, "err", err)
			}
		}
		last = time.Now()
	}
}

// begin has an entry of the new term applied: everything acknowledged by
// earlier leaders comes before it.
func (d *duties) begin(ctx context.Context, number uint64) error {
	for {
		err := d.proposer.applyNothing(ctx)
		if err == nil || ctx.Err() != nil || d.quorum.raft.CurrentTerm() != number {
			return err
		}
		sleep(ctx, retryPause)
	}
}

// run decides what time has decided, and has it committed.
func (d *duties) run(ctx context.Context, t *term) (more bool, err error) {
	if d.proposer.transfers.refusing() {
		// If nobody writes, nobody would notice when that is over, or that it is not.
		ctx, cancel := context.WithTimeout(ctx, dutyTimeout)
		defer cancel()
		return false, d.proposer.applyNothing(ctx)
	}
	d.announce(t, time.Now()) // what was committed after its proposal was given up
	decisions, more := d.decide(t, time.Now())
	d.promote(ctx)
	if len(decisions) == 0 {
		return false, nil
	}
	// The clock was read before this: whoever led at that time or later may
	// decide by it. And the decision says its term: should it be committed in
	// another one, it changes nothing.
	confirm, cancel := context.WithTimeout(ctx, dutyTimeout)
	err = d.quorum.confirmLeadership(confirm, t.number, time.Now())
	cancel()
	if err != nil {
		return false, err
	}
	ctx, cancel = context.WithTimeout(ctx, dutyTimeout)
	defer cancel()
	proposals := make([]*Proposal, len(decisions))
	for i, m := range decisions {
		proposals[i] = d.proposer.submit(ctx, m)
	}
	for _, p := range proposals {
		if _, err := p.Wait(); err != nil {
			return false, err
		}
	}
	d.announce(t, time.Now())
	return more, nil
}

// decide returns the decisions that are due; more: and again at once, because
// one entry ends only so many sessions.
func (d *duties) decide(t *term, now time.Time) (decisions []*fsmpb.Mutation, more bool) {
	view := d.copy.view()
	known, waiting := make(map[life]bool), make(map[life]bool)
	d.waits.pass(now)
	lives := view.Lives()
	grace := d.opts.SessionGrace
	if defect.Seeded && defect.On(defect.NoGrace) {
		grace = 0
	}
	if !d.quorum.stopping.Load() {
		t.leases.renewed(life{d.quorum.node, d.proposer.epoch()})
	}
	for i, l := range lives {
		id := life{l.Node, l.Epoch}
		known[id] = true
		silent, back := t.leases.look(id, l.Orphaned, now)
		newest := lastLife(lives, i)
		var waited time.Duration
		if l.Orphaned && l.Sessions > 0 {
			waiting[id] = true
			waited = d.waits.waited(l, silent)
		}
		switch {
		case !l.Orphaned && silent > leaseTTL:
			t.leases.judge(id, isSilent)
			decisions = append(decisions, fsm.OrphanNode(l.Node, l.Epoch, t.number))
		case back && silent <= leaseTTL && newest:
			t.leases.judge(id, isBack)
			decisions = append(decisions, fsm.ReclaimNode(l.Node, l.Epoch, t.number))
		// A process that may be back has been given the time to say so to this leader.
		case waited > grace && (silent > leaseTTL || !newest):
			if t.leases.beginEnding(id) {
				d.log.Warn("--session-grace expired; removing the orphaned nsqd sessions of a member", "node", l.Node, "sessions", l.Sessions)
			}
			more = more || l.Sessions > endChunk
			decisions = append(decisions, fsm.EndNode(l.Node, l.Epoch, t.number, endChunk))
		}
	}
	t.leases.forget(known)
	d.waits.keep(waiting)
	for stone := range view.Tombstones() {
		if len(decisions) >= maxClears {
			break
		}
		if now.Sub(d.copy.tombstones.since(stone.Time)) > d.opts.TombstoneLifetime {
			decisions = append(decisions, fsm.ClearTombstone(stone))
		}
	}
	return decisions, more
}

// announce tells operators which verdicts are committed since it was called last.
func (d *duties) announce(t *term, now time.Time) {
	for _, l := range d.copy.view().Lives() {
		verdict, silent := t.leases.committed(life{l.Node, l.Epoch}, l.Orphaned, now)
		switch verdict {
		case isSilent:
			d.log.Warn("member stopped renewing its lease; its nsqd sessions are orphaned and stay listed for the grace period", "node", l.Node, "silent", silent.Round(time.Millisecond), "sessions", l.Sessions, "grace", d.opts.SessionGrace)
		case isBack:
			d.log.Info("member renewed its lease again; its nsqd sessions are no longer orphaned", "node", l.Node, "sessions", l.Sessions)
		}
	}
}

// lastLife reports whether lives[i] is its member's newest: lives are sorted by
// member, then epoch.
func lastLife(lives []fsm.Life, i int) bool {
	return i == len(lives)-1 || lives[i+1].Node != lives[i].Node
}
