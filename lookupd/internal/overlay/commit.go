package overlay

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/commandset"
	"nsqraft/lookupd/replica"
)

// This file commits the Overlay's changes in passes.
//
// After an outage, the member does not know which of its timed-out proposals were committed, or whether a leader
// has ended its sessions. A pass therefore begins with probes, and plans its mutations only when it has their
// results. The sessions keep deferring changes meanwhile, because Overlay.mu is not held while a pass waits.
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
	enable      bool                // EnableLifeCycle must precede the mutations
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
	if !due {
		return false
	}

	// The probes change nothing. They queue behind all earlier proposals with an unknown
	// result, and report which sessions the registry has. They also delay the pass until a
	// quorum exists, so that it commits the latest net effect.
	probes := []*fsmpb.Mutation{fsm.Unregister(0, "", "")} // of no session; a pass with only removals must wait too
	for _, s := range sessions {
		probes = append(probes, fsm.Unregister(s.id.Serial, "", ""))
	}
	found, err := o.submit(ctx, probes)
	if err != nil {
		return false
	}

	o.member.Readable(ctx) // waits briefly until the local registry shows the absences that precede the probes
	p := o.planPass(sessions, found[1:], o.member.CommandSet())
	for _, s := range p.lost { // their nsqds must reconnect and send all registrations again
		s.hangUp()
	}

	if p.enable {
		// If this fails, the mutations apply as they did before the life cycle.
		o.member.Submit(ctx, commandset.EnableLifeCycle(o.member.CommandSet()))
	}
	results, err := o.submit(ctx, p.mutations)
	if err != nil {
		return false
	}

	for _, s := range o.finishPass(p, results) { // see Session.Rejected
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
		p := o.member.Submit(ctx, m)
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

// planPass selects the next mutations to commit: the backlogs of the sessions and, if no backlog is left out, the
// effects of the closed sessions. found holds the probe result of each session. commandSet is the newest command
// set that all members support.
func (o *Overlay) planPass(sessions []*Session, found []fsm.Result, commandSet uint32) *pass {
	o.mu.Lock()
	defer o.mu.Unlock()
	current := len(o.member.Unapplied()) == 0 // the view includes the probes
	view := o.member.View()
	o.restoreLost(view)

	// Decide which sessions need a sign of life before they are opened.
	for i, s := range sessions {
		// The other members have recorded the nsqd as absent, and opening the session would end that absence. The
		// session is doubted only once, because the absence stays recorded after Confirm.
		needsOpening := found[i] == fsm.ResultNoSession && s.unopened
		if needsOpening && !s.doubted && s.absent(view) {
			s.doubt()
		}
		// An outdated view could show a session of an nsqd that has died since.
		if current && s.Unconfirmed() && s.connectedElsewhere(view) {
			s.Confirm()
		}
	}

	p := new(pass)
	planned := make(map[*Session]bool)
	for i, s := range sessions {
		exists := found[i] != fsm.ResultNoSession
		switch {
		case !o.backlogged[s]: // the connection has closed during the probes
			continue
		case s.Unconfirmed(), len(p.mutations) >= maxPassMutations: // it waits for a later pass
			continue
		case s.attemptInFlight(): // the result of that proposal decides whether its mutation is repeated
			continue
		case exists || s.unopened:
			p.addSession(s, exists, commandSet)
		case view.Session(s.id) != nil:
			// A leader has ended the session, but the local registry still has its registrations. restoreLost takes
			// them from this checkpoint when the local registry has caught up.
			o.checkpoint = view
		default: // only the nsqd still knows the registrations
			p.lost = append(p.lost, s)
		}
		planned[s] = true
	}

	// Removals wait for the registrations, so that an nsqd that has reconnected is never missing.
	if o.allPlanned(planned) {
		p.addRemovals(o, view, commandSet)
	}

	// The life cycle of names prevents a downgrade, so it is enabled only at its first use. The names of closed
	// sessions always need it.
	mayEnable := commandSet >= commandset.LifeCycle && !view.LifeCycleEnabled()
	p.enable = mayEnable && (len(o.names) > 0 || slices.ContainsFunc(p.mutations, view.NeedsLifeCycle))

	// addSession has dropped mutations that were committed late. Merged views must show them until they are applied.
	o.replay(o.member.Unapplied())
	return p
}

// allPlanned reports whether planned has every session whose changes can be committed.
func (o *Overlay) allPlanned(planned map[*Session]bool) bool {
	for s := range o.backlogged {
		if !planned[s] && !s.Unconfirmed() {
			return false
		}
	}
	return true
}

// addSession appends as much of the session's backlog as fits. It first opens the session, unless that exists in
// the registry.
func (p *pass) addSession(s *Session, exists bool, commandSet uint32) {
	from := len(p.mutations)
	if !exists {
		p.add(fsm.OpenBeside(s.id.Serial, s.info), commandSet)
	}
	s.dropCommittedAttempts(exists)
	if len(s.sent) < maxPassMutations {
		s.sent, s.unsent = s.backlog(nil), changes{}
	}
	s.local = false
	s.account()
	sent := min(len(s.sent), maxPassMutations-len(p.mutations))
	for _, m := range s.sent[:sent] {
		if m.GetSetState() != nil && fsm.CommandSetOf(m) > commandSet {
			s.state = cmp.Or(s.state, m)
			s.overlay.postponed[s] = true
		}
		p.add(m, commandSet)
	}
	p.shares = append(p.shares, share{s, s.restores, sent, from, len(p.mutations)})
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
		s.sent = s.sent[1:]
	}
	s.attempts = nil
}

// add appends m, or its closest equivalent in the command set that all members know. A
// SetState has none; see state.go.
func (p *pass) add(m *fsmpb.Mutation, commandSet uint32) {
	if fsm.CommandSetOf(m) <= commandSet {
		p.mutations = append(p.mutations, m)
	} else if open := m.GetOpenBeside(); open != nil {
		p.mutations = append(p.mutations, fsm.OpenSession(open.Session, open.Producer))
	} else if w := m.GetWithdraw(); w != nil {
		p.mutations = append(p.mutations, fsm.Unregister(w.Session, w.Topic, w.Channel))
	}
}

// addRemovals appends the effect of the closed sessions, as far as it fits: first the durable names that they left
// uncommitted, and then their ends.
//
// Such a name must not undo a deletion that was committed meanwhile. The registry records deletions only once its
// life cycle of names is enabled, so a name that this record does not cover is discarded. Its nsqd registers it
// again when it returns.
func (p *pass) addRemovals(o *Overlay, view *fsm.View, commandSet uint32) {
	p.names = make(map[keptName]uint64)
	enabled := view.LifeCycleEnabled()
	supported := commandSet >= commandset.LifeCycle
	for n, fence := range o.names {
		if len(p.mutations) >= maxPassMutations {
			return
		}
		switch {
		case enabled != supported:
			// The name waits: either this pass enables the life cycle, or the member has not yet learned the
			// command sets of the others.
		case enabled && view.MayKeepName(n.topic, n.channel, fence):
			p.names[n] = fence
			p.mutations = append(p.mutations, fsm.KeepName(n.topic, n.channel, n.nsqd, fence))
		default:
			delete(o.names, n)
			o.invalidate()
		}
	}
	for key, d := range o.disconnects {
		if len(p.mutations) >= maxPassMutations {
			return
		}
		if !d.shown || d.committed { // a disconnect that is not shown still relies on its direct proposal
			continue
		}
		p.disconnects = append(p.disconnects, d)
		if key.producer == "" { // otherwise the session was never submitted, and there is nothing to end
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
			s.sent = s.sent[sh.sent:]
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
