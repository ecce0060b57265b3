package api

import (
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
