package overlay

import (
	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// SetState has no equivalent in command set 1, and a member reports that set until it has learned
// the sets of the others, as after a restart or an election. The Overlay therefore postpones the
// state instead of dropping it. A postponed state is not part of the session's backlog, because a
// cluster with an older member could never commit it.

// RecordState records m, a SetState, as the latest state of the session. Call it before proposing
// or deferring m. If the members are not known to support m, the Overlay commits it once they are.
func (s *Session) RecordState(m *fsmpb.Mutation) {
	o := s.overlay
	supported := o.member.CommandSet() >= fsm.CommandSetOf(m)
	o.mu.Lock()
	defer o.mu.Unlock()
	s.state = m
	if !supported {
		o.postponed[s] = true
	}
}

// resumeStates defers the postponed states that all members now support.
func (o *Overlay) resumeStates() {
	if len(o.postponed) == 0 {
		return
	}
	commandSet := o.member.CommandSet()
	for s := range o.postponed {
		switch {
		case !o.sessions[s]:
			delete(o.postponed, s)
		case commandSet >= fsm.CommandSetOf(s.state):
			delete(o.postponed, s)
			s.unsent.setState = s.state
			s.account()
			o.invalidate()
		}
	}
}
