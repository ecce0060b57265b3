package overlay

import (
	"testing"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// learningMember reports the command set that a test assigns.
type learningMember struct {
	isolatedMember
	commandSet uint32
}

func (m *learningMember) CommandSet() uint32 { return m.commandSet }

func TestStateWaitsForTheCommandSet(t *testing.T) {
	for name, tt := range map[string]struct {
		initialSet uint32
		deferred   bool
		states     []string
	}{
		"deferred, then a new leader knows no sets": {fsm.CommandSet, true, []string{"draining"}},
		"received before the sets are known":        {1, false, []string{"draining"}},
		"the latest state wins":                     {1, false, []string{"failing", ""}},
	} {
		t.Run(name, func(t *testing.T) {
			member := &learningMember{isolatedMember{view: fsm.New().View()}, tt.initialSet}
			o := New(member, Config{Limit: DefaultLimit})
			s := o.Track(fsm.SessionID{Node: "n1", Epoch: 1, Serial: 1}, &fsmpb.Producer{BroadcastAddress: "h"}, nil)
			commit := func() []*fsmpb.Mutation {
				o.resumeStates()
				p := o.planPass([]*Session{s}, []fsm.Result{fsm.ResultOK}, member.commandSet)
				o.finishPass(p, make([]fsm.Result, len(p.mutations)))
				return p.mutations
			}
			for _, state := range tt.states {
				m := fsm.SetState(1, state)
				s.RecordState(m)
				if tt.deferred {
					s.Defer(m, nil)
				}
			}
			member.commandSet = 1
			if got := commit(); len(got) > 0 || s.Backlogged() {
				t.Fatalf("with command set 1: committed %v, backlogged %t; want nothing, false", got, s.Backlogged())
			}
			member.commandSet = fsm.CommandSet
			want := tt.states[len(tt.states)-1]
			if got := commit(); len(got) != 1 || got[0].GetSetState() == nil || got[0].GetSetState().State != want {
				t.Fatalf("committed %v, want the state %q", got, want)
			}
			if got := commit(); len(got) > 0 || s.Backlogged() {
				t.Errorf("afterwards: committed %v, backlogged %t; want nothing, false", got, s.Backlogged())
			}
		})
	}
}
