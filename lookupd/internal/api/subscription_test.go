package api

import (
	"sync/atomic"
	"testing"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/testkit"
)

func TestTopicSettingsOfADormantTopicHaveOnlyItsDurableChannels(t *testing.T) {
	reg := testkit.NewRegistry()
	const topic = "t#ephemeral"
	for _, m := range []*fsmpb.Mutation{
		fsm.EnableLifeCycle(), fsm.OpenBeside(1, testkit.Producer(0)),
		fsm.Register(1, topic, "c"), fsm.Register(1, topic, "e#ephemeral"), fsm.Withdraw(1, topic, ""),
	} {
		reg.Apply(t, m)
	}
	view := reg.View()
	if s := topicSettings(view, view, topic); s.Exists || len(s.Channels) != 1 {
		t.Errorf("a subscriber receives %+v, want only the channel", s)
	}
}

func TestPendingRegistrationOverridesAbandonment(t *testing.T) {
	reg := testkit.NewRegistry()
	for _, m := range []*fsmpb.Mutation{fsm.EnableAbandonment(), fsm.OpenBeside(1, testkit.Producer(0)), fsm.Register(1, "t", "c"), fsm.Withdraw(1, "t", "c")} {
		reg.Apply(t, m)
	}
	view := reg.View()
	fork := view.Fork("n1", 1, new(atomic.Uint64))
	for _, pending := range []bool{false, true} {
		c := topicSettings(view, fork.View(), "t").Channels[0]
		if c.Pending != pending || c.Abandoned == pending {
			t.Errorf("with a pending registration: %t, a subscriber receives %+v", pending, c)
		}
		fork.Apply(fsm.Register(1, "t", "c"))
	}
}
