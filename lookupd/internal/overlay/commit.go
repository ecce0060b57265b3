package overlay

import (
	"context"
	"errors"
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica"
)

// This file commits the Overlay's changes in passes.
//
// After an outage, the member does not know which of its timed-out proposals were committed, or whether a leader
// has ended its sessions. A pass therefore begins with probes. A probe is a mutation without an effect, whose result
// is ResultNoSession if the registry lacks the session. The pass plans its mutations only when it has those results.
// The sessions keep deferring changes meanwhile, because Overlay.mu is not held while a pass waits.
//
// Opening a session lists its nsqd on every member, but the connection may be half-open. If the nsqd may be dead, the
// session is therefore doubted. It is then unconfirmed, and stays out of the registry until there is a sign of life:
// a command on its connection, or an active session of the same process on another member.
//
// A change leaves the backlog only after its commit. A pass that fails is therefore simply repeated.

// Limits of one commit pass. They leave most of the writer's queue to other proposals.
const (
	maxPassSessions  = 1024
	maxPassMutations = 8192
)

// A pass is one round of committing.
type pass struct {
	mutations   []*fsmpb.Mutation
	shares      []share
	names       map[keptName]uint64 // the entries of Overlay.names that the mutations include
	disconnects []*disconnect       // those that the pass completes
	lost        []*Session          // the registry has ended them, and the Overlay cannot restore them
	current     bool                // the view of the plan includes the probes
}

// A share is the part of a pass that belongs to one session.
type share struct {
	session  *Session
	restores int // session.restores when the pass was planned
	sent     int // how many of session.sent the pass includes
	from, to int // the range in pass.mutations
}

// commit runs one pass. It reports whether it has committed any mutations, in which case the caller should run
// another pass. It may block until a quorum exists or ctx ends.
func (o *Overlay) commit(ctx context.Context) bool {
	if !o.Uncommitted() || !o.member.Freshness().LeaderKnown {
		return false
	}
	sessions, due := o.candidates()
	if !due { // the only changes are those of sessions that wait for a sign of life from their nsqds
		return false
	}

	// A probe unregisters an empty name. The probes have three purposes:
	//
	//   - The result of a probe tells whether the registry has the session.
	//   - The probes queue behind all earlier proposals, so the results include the proposals that have timed out.
	//   - The probes block until a quorum exists, so the pass also includes the changes that are deferred until then.
	//
	// The first probe belongs to no session. It makes a pass without sessions wait too.
	probes := []*fsmpb.Mutation{fsm.Unregister(0, "", "")}
	for _, s := range sessions {
		probes = append(probes, fsm.Unregister(s.id.Serial, "", ""))
	}
	found, err := o.submit(ctx, probes)
	if err != nil {
		return false
	}

	// planPass needs to know which nsqds the other members have recorded as absent. Readable waits briefly until the
	// local registry has applied the entries before the probes.
	o.member.Readable(ctx) // planPass itself checks whether the view is current
	p := o.planPass(sessions, found[1:])
	for _, s := range p.lost { // these cannot be restored, so their nsqds must reconnect and register again
		s.dropped.Store(true)
		s.hangUp()
	}

	results, err := o.submit(ctx, p.mutations)
	if err != nil {
		return false
	}

	// finishPass returns the sessions for which the registry has rejected a registration because of its fence. The
	// rejection may be wrong: if the local registry lagged, the fence precedes a deletion that the registration in fact
	// followed. Only the nsqd knows whether it still has the name, so the nsqd must reconnect and register again.
	for _, s := range o.finishPass(p, results) {
		s.hangUp()
	}
	return len(p.mutations) > 0
}

// candidates returns the sessions for the next pass, and reports whether a pass has any work.
func (o *Overlay) candidates() (sessions []*Session, due bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	view := o.member.View()
	for s := range o.backlogged {
		if s.Unconfirmed() && !s.connectedElsewhere(view) {
			continue
		}
		sessions = append(sessions, s)
		if len(sessions) == maxPassSessions {
			break
		}
	}
	return sessions, len(sessions) > 0 || o.hasRemovals()
}

// submit proposes the mutations in order and waits for their results. After an error, any
// prefix of them may be committed; their fences make a repeat harmless.
func (o *Overlay) submit(ctx context.Context, mutations []*fsmpb.Mutation) ([]fsm.Result, error) {
	var proposals []*replica.Proposal
	for _, m := range mutations {
		p := o.Submit(ctx, m)
		proposals = append(proposals, p)
		if p.Failed() {
			break
		}
	}
	results := make([]fsm.Result, len(proposals))
	for i, p := range proposals {
		var err error
		if results[i], err = p.Wait(); err != nil {
			if !errors.Is(ctx.Err(), context.Canceled) {
				o.config.Log.Debug("cannot commit pending registrations", "err", err)
			}
			return nil, err
		}
	}
	return results, nil
}

// planPass selects the next mutations to commit. It selects the backlogs of sessions first, and then the effects of
// the closed sessions. found[i] is the probe result of sessions[i].
func (o *Overlay) planPass(sessions []*Session, found []fsm.Result) *pass {
	o.mu.Lock()
	defer o.mu.Unlock()
	// Unapplied is read before View. In the other order, a batch that is applied in between would make an outdated
	// view count as current.
	current := len(o.member.Unapplied()) == 0 // the view includes the probes and everything before them
	view := o.member.View()
	o.restoreLost(view)

	reviewDoubts(sessions, found, view, current)

	p := &pass{current: current}
	planned := p.addBacklogs(o, sessions, found, view)
	p.addRemovals(o, o.unplanned(planned), view)

	// addSession has dropped from the backlogs the mutations whose direct proposals succeeded late. Merged views must
	// still show those mutations until the local registry has applied them.
	o.replay(o.member.Unapplied())
	return p
}

// reviewDoubts decides which sessions must wait for a sign of life before they are opened. found[i] is the probe result
// of sessions[i]. current is true if view includes the probes. The caller holds Overlay.mu.
func reviewDoubts(sessions []*Session, found []fsm.Result, view *fsm.View, current bool) {
	for i, s := range sessions {
		// If the other members have recorded the nsqd as absent, the nsqd may be dead, and opening the session would
		// erase that record. The session is doubted only once, because the record remains after a sign of life.
		needsOpening := found[i] == fsm.ResultNoSession && s.unopened
		if needsOpening && !s.doubted && s.absent(view) {
			s.doubt()
		}
		// A session on another member is a sign of life only in a current view. An outdated view could show the
		// session of an nsqd that has died since.
		if current && s.Unconfirmed() && s.connectedElsewhere(view) {
			s.Confirm()
		}
	}
}

// addBacklogs appends the backlogs of the sessions that can be committed now, and adds the sessions that cannot be
// restored to p.lost. found[i] is the probe result of sessions[i]. The result has the sessions that need not delay the
// removals. The caller holds o.mu.
func (p *pass) addBacklogs(o *Overlay, sessions []*Session, found []fsm.Result, view *fsm.View) map[*Session]bool {
	planned := make(map[*Session]bool)
	for i, s := range sessions {
		if !o.backlogged[s] { // the connection has closed during the probes
			continue
		}
		if s.Unconfirmed() || len(p.mutations) >= maxPassMutations { // s awaits a sign of life, or the pass is full
			continue
		}
		if s.attemptInFlight() { // the result of a direct proposal decides whether its mutation is repeated
			continue
		}

		exists := found[i] != fsm.ResultNoSession
		if exists || s.unopened { // addSession opens a session that does not exist yet
			p.addSession(s, exists, view)
			planned[s] = true
			continue
		}

		// The session is lost: it was open, and a leader has ended it.
		if view.Session(s.id) != nil {
			// The local registry lags and still has the session's registrations. restoreLost takes them from the
			// checkpoint once the local registry shows the end of the session.
			o.checkpoint = view
		} else {
			p.lost = append(p.lost, s) // only the nsqd still knows its registrations
		}
		// Delaying the removals would not keep this nsqd listed. A leader ends all sessions of a partitioned member,
		// including the closed sessions that the removals would end.
		planned[s] = true
	}
	return planned
}

// unplanned returns the producers that have a session whose changes can be committed, and that planned lacks.
func (o *Overlay) unplanned(planned map[*Session]bool) map[string]bool {
	producers := make(map[string]bool)
	for s := range o.backlogged {
		if !planned[s] && !s.Unconfirmed() {
			producers[s.producer] = true
		}
	}
	return producers
}

// addSession appends as much of the session's backlog as fits. It first opens the session, unless that exists in
// the registry.
func (p *pass) addSession(s *Session, exists bool, view *fsm.View) {
	from := len(p.mutations)
	if !exists {
		p.mutations = append(p.mutations, fsm.OpenBeside(s.id.Serial, s.info))
	}
	s.dropCommittedAttempts(exists)
	if len(s.sent) < maxPassMutations {
		s.setSent(s.backlog(nil))
		s.unsent = changes{}
	}
	s.local = false
	s.account()
	sent := min(len(s.sent), maxPassMutations-len(p.mutations))
	mayHaveOrphans := !p.current || s.hasOrphans(view)
	for _, m := range s.sent[:sent] {
		// Unregister permanently removes the name from the nsqd's orphaned sessions. Such a session may still be
		// connected, and may have registered the name again. Withdraw only sets the name aside there.
		if u := m.GetUnregister(); u != nil && mayHaveOrphans {
			m = fsm.Withdraw(u.Session, u.Topic, u.Channel)
		}
		p.mutations = append(p.mutations, m)
	}
	p.shares = append(p.shares, share{s, s.restores, sent, from, len(p.mutations)})
}

// hasOrphans reports whether view has another session of the nsqd that is orphaned.
func (s *Session) hasOrphans(view *fsm.View) bool {
	p := view.Producer(s.producer)
	return p != nil && slices.ContainsFunc(p.Sessions(), func(id fsm.SessionID) bool { return id != s.id && view.Session(id).Orphaned })
}

func (s *Session) attemptInFlight() bool {
	return slices.ContainsFunc(s.attempts, func(p *replica.Proposal) bool { return !p.Settled() })
}

// dropCommittedAttempts removes the mutations whose direct proposal succeeded late. Repeating
// one could undo a deletion that was committed after it.
func (s *Session) dropCommittedAttempts(exists bool) {
	for _, attempt := range s.attempts {
		if result, _ := attempt.Wait(); !exists || result != fsm.ResultOK {
			break
		}
		s.setSent(s.sent[1:])
	}
	s.attempts = nil
}

// addRemovals appends the effect of the closed sessions, up to maxPassMutations. It first appends the durable names
// that those sessions left uncommitted, and then the ends of the sessions. unplanned has the producers with a backlog
// that the pass omits.
//
// Committing such a name must not undo a deletion. The name's fence prevents that, but only for the deletions since
// the life cycle was enabled. A name that may have been deleted without a record is therefore discarded. Its nsqd
// registers the name again when it returns.
func (p *pass) addRemovals(o *Overlay, unplanned map[string]bool, view *fsm.View) {
	p.names = make(map[keptName]uint64)
	for n, fence := range o.names {
		if len(p.mutations) >= maxPassMutations {
			return
		}
		switch {
		case !view.LifeCycleEnabled():
			// The probes have enabled the life cycle, but the local registry lags. The name waits for a later pass.
		case view.MayKeepName(n.topic, n.channel, fence): // the name exists, or the fence covers every deletion
			p.names[n] = fence
			p.mutations = append(p.mutations, fsm.KeepName(n.topic, n.channel, n.nsqd, fence))
		default: // the fence is too old
			delete(o.names, n)
			o.invalidate()
		}
	}
	for key, d := range o.disconnects {
		if len(p.mutations) >= maxPassMutations {
			return
		}
		// A disconnect that is not shown still relies on its direct proposal. A committed one only waits for the
		// local registry to apply it.
		if !d.shown || d.committed {
			continue
		}
		// A disconnect waits for the registrations of its nsqd, so that an nsqd that has reconnected is never missing.
		// It must not wait for other nsqds, because slow commits give some session a new backlog during every pass.
		if unplanned[d.producer] {
			continue
		}
		p.disconnects = append(p.disconnects, d)
		// A key with a producer stands for a session that was never submitted, so the registry has nothing to end.
		if key.producer == "" {
			p.mutations = append(p.mutations, fsm.EndSession(key.session.Serial))
		}
	}
}

// finishPass removes the committed changes. Merged views replay them until they are applied. It
// returns the sessions of which a fence has rejected a registration.
func (o *Overlay) finishPass(p *pass, results []fsm.Result) (rejected []*Session) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.commits++
	for _, sh := range p.shares {
		s := sh.session
		if slices.Contains(results[sh.from:sh.to], fsm.ResultStale) {
			s.rejected.Store(true) // before account lets the session answer OK again
			rejected = append(rejected, s)
		}
		// End and restore replace the backlog, and the share then no longer describes it.
		sameBacklog := o.backlogged[s] && s.restores == sh.restores
		if sameBacklog && !slices.Contains(results[sh.from:sh.to], fsm.ResultNoSession) {
			s.unopened = false
			s.setSent(s.sent[sh.sent:])
			s.account()
		}
	}
	for n, fence := range p.names {
		if o.names[n] == fence { // otherwise another session has registered it since
			delete(o.names, n)
		}
	}
	for _, d := range p.disconnects {
		d.committed = true
	}
	o.replay(o.member.Unapplied())
	o.invalidate()
	return rejected
}
