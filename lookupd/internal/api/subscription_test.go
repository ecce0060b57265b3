package api

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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

func TestAbandonmentIsProvisionalWhileATopicDeletionCanCancelIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reg := testkit.NewRegistry()
		for _, m := range []*fsmpb.Mutation{fsm.EnableAbandonment(), fsm.OpenBeside(1, testkit.Producer(0)), fsm.Register(1, "t", "c"), fsm.Withdraw(1, "t", "c")} {
			reg.Apply(t, m)
		}
		var a abandonments
		want := func(when string, provisional bool) {
			t.Helper()
			settings := topicSettings(reg.View(), reg.View(), "t")
			a.mark(reg.View(), settings)
			if c := settings.Channels[0]; !c.Abandoned || c.Provisional != provisional || (a.due != nil) != provisional {
				t.Errorf("%s: got %+v with a review due: %t; want provisional: %t", when, c, a.due != nil, provisional)
			}
		}
		begun := time.Now()
		want("at first", true)
		a.review(begun.Add(fsm.TopicDeletionTime - time.Second))
		want("within the time of a topic deletion", true)
		a.review(time.Time{})
		want("without a consistent read", true)
		a.review(time.Now().Add(fsm.TopicDeletionTime))
		want("after that time", false)
	})
}
