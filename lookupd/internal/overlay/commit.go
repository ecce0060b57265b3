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

// Limits of one commit pass. They leave most of the writer's queue to other proposals.
const (
	maxPassSessions  = 1024
	maxPassMutations = 8192
)

// A pass is one round of committing.
type pass struct {
	mutations   []*fsmpb.Mutation
	shares      []share
	names       map[keptName]uint64
	disconnects []*disconnect
	lost        []*Session
	enable      bool // EnableLifeCycle must precede the mutations
}

// A share is the part of a pass that belongs to one session.
type share struct {
	session  *Session
	restores int // session.restores when the pass was planned
	sent     int // how many of session.sent the pass includes
	from, to int // the range in pass.mutations
}

// commit runs one pass and reports whether it made progress.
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
	probes := []*fsmpb.Mutation{fsm.Unregister(0, "", "")}
	for _, s := range sessions {
		probes = append(probes, fsm.Unregister(s.id.Serial, "", ""))
	}
	found, err := o.submit(ctx, probes)
	if err != nil {
		return false
	}

	o.member.Readable(ctx) // waits briefly until the local registry shows the absences that precede the probes
	p := o.planPass(sessions, found[1:], o.member.CommandSet())
	for _, s := range p.lost {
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

// planPass selects the next mutations to commit. found holds the probe result of each session.
func (o *Overlay) planPass(sessions []*Session, found []fsm.Result, commandSet uint32) *pass {
	o.mu.Lock()
	defer o.mu.Unlock()
	current := len(o.member.Unapplied()) == 0 // the view includes the probes
	view := o.member.View()
	o.restoreLost(view)

	p := new(pass)
	for i, s := range sessions {
		if found[i] == fsm.ResultNoSession && s.unopened && !s.doubted && s.absent(view) {
			s.doubt()
		}
		if current && s.Unconfirmed() && s.connectedElsewhere(view) {
			s.Confirm()
		}
	}

	planned := make(map[*Session]bool)
	for i, s := range sessions {
		exists := found[i] != fsm.ResultNoSession
		switch {
		case !o.backlogged[s] || s.Unconfirmed() || len(p.mutations) >= maxPassMutations || s.attemptInFlight():
			continue
		case exists || s.unopened:
			p.addSession(s, exists, commandSet)
		case view.Session(s.id) != nil:
			o.checkpoint = view // restoreLost continues when the local registry has caught up
		default:
			p.lost = append(p.lost, s)
		}
		planned[s] = true
	}

	// Removals wait for the registrations, so that an nsqd that has reconnected is never missing.
	if o.allPlanned(planned) {
		p.addRemovals(o, view, commandSet)
	}

	p.enable = commandSet >= commandset.LifeCycle && !view.LifeCycleEnabled() &&
		(len(o.names) > 0 || slices.ContainsFunc(p.mutations, view.NeedsLifeCycle))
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
			s.state, s.overlay.postponed[s] = cmp.Or(s.state, m), true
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

// addRemovals appends the effect of the closed sessions. It discards their names if the registry has no
// record of the deletions since. The nsqds register those names when they return.
func (p *pass) addRemovals(o *Overlay, view *fsm.View, commandSet uint32) {
	p.names = make(map[keptName]uint64)
	for n, fence := range o.names {
		if len(p.mutations) >= maxPassMutations {
			return
		}
		switch enabled, supported := view.LifeCycleEnabled(), commandSet >= commandset.LifeCycle; {
		case enabled != supported: // the name waits for EnableLifeCycle, or for the member to learn the sets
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
		if !d.shown || d.committed {
			continue
		}
		p.disconnects = append(p.disconnects, d)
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
		if o.backlogged[s] && s.restores == sh.restores && !slices.Contains(results[sh.from:sh.to], fsm.ResultNoSession) {
			s.unopened, s.sent = false, s.sent[sh.sent:]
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
