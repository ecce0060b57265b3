package overlay

import (
	"sync"
	"sync/atomic"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// This file builds the merged view. It makes a fork, which is a private copy of the local registry, and applies the
// Overlay's changes to the fork with the registry's own code.
//
// A rebuild forks the registry and applies all changes, which is too slow to do for each command of a long outage.
// The merger therefore keeps its fork, and applies only the increments, the changes since the last merge. Both
// ways must give the same view (TestIncrementalMergeEqualsARebuild).

// maxIncrements bounds the mutations that are kept to update the cached view without a rebuild.
const maxIncrements = 4096

// A Merged is the local registry with an Overlay applied.
type Merged struct {
	View      *fsm.View
	Committed *fsm.View // the registry on which View is based
	Changes   int       // the number of merged entries; if it is 0, View is Committed
}

// A merger caches the latest merged view. Its lock is separate from Overlay.mu and is taken
// first, so that a rebuild does not delay the answers to nsqds.
type merger struct {
	mu        sync.Mutex
	latest    Merged
	version   uint64
	fork      *fsm.Fork
	revisions atomic.Uint64
	cached    atomic.Bool
}

// A plan is the work that brings a merger up to date.
type plan struct {
	committed *fsm.View         // the local registry
	version   uint64            // of the Overlay
	changes   int               // see Merged.Changes
	rebuild   bool              // the plan applies to a new fork of committed
	replayed  []*fsmpb.Mutation // of this member's committed batches that the local registry lacks
	unopened  []*Session        // those that the registry may lack
	mutations []*fsmpb.Mutation // all changes for a rebuild, and otherwise the increments
}

// Merged returns a view with all changes that were applied or deferred before the call.
func (o *Overlay) Merged() Merged {
	m := &o.merger
	if !o.inUse.Load() && !m.cached.Load() {
		view := o.member.View()
		return Merged{View: view, Committed: view}
	}
	o.mu.Lock()
	version := o.version
	index := o.member.View().Index()
	o.mu.Unlock()

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fork != nil && m.version >= version && m.latest.Committed.Index() >= index {
		return m.latest
	}
	p := o.plan(m.latest.Committed)
	m.cached.Store(p.changes > 0)
	if p.changes == 0 {
		m.fork, m.latest = nil, Merged{}
		return Merged{View: p.committed, Committed: p.committed}
	}
	if p.rebuild {
		node, epoch := o.member.Life()
		m.fork = p.committed.Fork(node, epoch, &m.revisions)
	}
	p.applyTo(m.fork)
	m.latest = Merged{m.fork.View(), p.committed, p.changes}
	m.version = p.version
	return m.latest
}

// plan returns the work that brings the merger's fork up to date. cached is the view on which that fork is based, or
// nil if there is no fork. plan consumes the increments, so the caller must apply the result. The caller does that
// without Overlay.mu.
func (o *Overlay) plan(cached *fsm.View) plan {
	o.mu.Lock()
	defer o.mu.Unlock()
	// The batches are read before the view. A batch that is applied in between is then in both, instead of in
	// neither.
	batches := o.member.Unapplied()
	view := o.member.View()

	// view may be the first one in which a leader has ended sessions whose connections are still open. Their
	// registrations must return to the backlogs now, or this reader would miss those nsqds.
	o.restoreLost(view)

	p := plan{
		committed: view,
		version:   o.version,
		changes:   o.visible(),
		rebuild:   o.rebuild || view != cached, // a fork does not receive later log entries
		mutations: o.increments,
	}
	o.increments, o.rebuild = nil, false
	// Unapplied batches alone need no merge, because the local registry normally applies them in a moment. Overlay.replay
	// requests a merge by raising o.replayUntil. It is called when a batch is overdue, and when a pass removes committed
	// mutations from the backlogs.
	if p.changes == 0 && view.Index() >= o.replayUntil {
		return p
	}

	// A follower that loses its leader may be unable to apply a batch that it has already acknowledged to an nsqd.
	// Every merge therefore replays all batches that view lacks, including those after o.replayUntil.
	for _, b := range batches {
		if b.Index > view.Index() {
			p.replayed = append(p.replayed, b.Batch.Mutations...)
		}
	}
	p.changes += len(p.replayed)

	// Two more cases need a rebuild:
	//
	//   - Replayed mutations precede the deferred ones, so they cannot be added to a fork that has the deferred ones.
	//   - An incremental merge drops an unregistered name from the view. That is wrong if the earlier registration of
	//     the name can no longer be cancelled, for example because it was already submitted. The registry then keeps
	//     the name. retainsRemoved detects this case.
	p.rebuild = p.rebuild || len(p.replayed) > 0 || o.retainsRemoved(p.mutations)
	if !p.rebuild {
		return p
	}

	p.mutations = make([]*fsmpb.Mutation, 0, p.changes)
	for s := range o.backlogged {
		if s.unopened {
			p.unopened = append(p.unopened, s)
		}
		p.mutations = s.backlog(p.mutations)
	}
	p.mutations = o.appendRemovals(p.mutations)
	return p
}

// retainsRemoved reports whether the increments unregister a durable name that may have to stay known.
//
// An incremental merge treats an unregistered name as if it had never been registered. That is wrong if the name's
// registration is still going to be committed, because the registry then keeps the name. The view must be rebuilt in
// that case. retainsRemoved compares only topics, because a false positive merely costs a rebuild.
func (o *Overlay) retainsRemoved(increments []*fsmpb.Mutation) bool {
	topics := make(map[string]bool) // the topics that an increment unregisters, or of which it unregisters a channel
	for _, m := range increments {
		// Every increment is a registration or its removal. An ephemeral channel never stays known, so it is ignored.
		if n, registers := registration(m); !registers && !ephemeral(n.channel) {
			topics[n.topic] = true
		}
	}
	if len(topics) == 0 {
		return false
	}
	for n := range o.names { // a closed session has left these names, and a pass will commit them
		if topics[n.topic] {
			return true
		}
	}
	for s := range o.backlogged {
		for _, m := range s.sent { // these may be committed already, so a later removal cannot cancel them
			if n, registers := registration(m); registers && topics[n.topic] {
				return true
			}
		}
	}
	return false
}

// appendRemovals appends the effect of the closed sessions to list.
func (o *Overlay) appendRemovals(list []*fsmpb.Mutation) []*fsmpb.Mutation {
	for n, fence := range o.names {
		// Unlike KeepName, this shows the name before the life cycle is enabled. A Fork declares nothing.
		list = append(list, fsm.Fenced(fsm.CreateChannel(n.topic, n.channel), fence))
	}
	for key, d := range o.disconnects {
		if d.shown {
			list = append(list, fsm.EndSession(key.session.Serial))
		}
	}
	// EndProducer has no effect on an nsqd that has reconnected.
	for _, d := range o.disconnects {
		if d.overdue && !d.running {
			list = append(list, fsm.EndProducer(d.producer))
		}
	}
	for _, producer := range o.missing {
		list = append(list, fsm.EndProducer(producer))
	}
	return list
}

// applyTo applies the plan to fork. It uses the order in which the registry will apply the same changes: the replayed
// batches, the opening of sessions, and then the deferred mutations.
func (p plan) applyTo(fork *fsm.Fork) {
	for _, m := range p.replayed {
		fork.Apply(m)
	}
	for _, s := range p.unopened {
		// The direct proposal that opens the session may have been committed after its timeout. Opening the session
		// again would drop its registrations.
		if !fork.HasSession(s.id.Serial) {
			fork.Apply(fsm.OpenBeside(s.id.Serial, s.info))
		}
	}
	for _, m := range p.mutations {
		fork.Apply(m)
		// In the registry, a durable name stays known after its removal. But in a backlog, a registration and its
		// removal cancel out, so a rebuild leaves no name. An incremental merge has applied both, and must forget the
		// name to give the same view. An ephemeral channel disappears by itself.
		if n, registers := registration(m); !p.rebuild && !registers && !ephemeral(n.channel) {
			fork.Forget(p.committed, n.topic, n.channel)
		}
		if change := m.GetSetActive(); change != nil && !change.Active {
			// m hides a session whose nsqd has stopped sending PINGs. The nsqd's sessions on other members must not
			// keep it listed. A fork treats those members as failed, and FinishReplay ends an nsqd's sessions on
			// failed members.
			fork.Apply(fsm.FinishReplay(change.Session))
		}
	}
}

// Changed returns a channel that is closed at the next change of the Overlay.
func (o *Overlay) Changed() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.changed == nil {
		o.changed = make(chan struct{})
	}
	return o.changed
}

// increment records a change that can be applied to the cached view.
func (o *Overlay) increment(m *fsmpb.Mutation) {
	if o.rebuild || len(o.increments) == maxIncrements {
		o.invalidate()
		return
	}
	o.increments = append(o.increments, m)
	o.nextVersion()
}

// invalidate records a change that requires a rebuild of the cached view.
func (o *Overlay) invalidate() {
	o.increments, o.rebuild = nil, true
	o.nextVersion()
}

func (o *Overlay) nextVersion() {
	o.version++
	o.inUse.Store(true)
	if o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
}
