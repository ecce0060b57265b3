package overlay

import (
	"fmt"
	"sync/atomic"
	"testing"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/testing/seeded"
)

// deferredSessions returns the sessions of count nsqds that connected without a quorum.
func deferredSessions(o *Overlay, count uint64) (sessions []*Session) {
	for serial := uint64(1); serial <= count; serial++ {
		info := &fsmpb.Producer{BroadcastAddress: fmt.Sprint("host", serial)}
		s := o.Track(fsm.SessionID{Node: "n1", Epoch: 1, Serial: serial}, info, nil)
		s.Defer(fsm.OpenSession(serial, info), nil)
		sessions = append(sessions, s)
	}
	return sessions
}

// discoverable describes what lookups return for v.
func discoverable(v *fsm.View) (text string) {
	for _, name := range v.TopicNames() {
		text += fmt.Sprint("\n", name, v.Topic(name).Channels())
		for _, p := range v.Topic(name).Producers() {
			text += " " + p.Info.BroadcastAddress
		}
	}
	return text
}

func TestIncrementalMergeEqualsARebuild(t *testing.T) {
	var revisions atomic.Uint64
	committed := fsm.New().View().Fork("n2", 1, &revisions)
	committed.Apply(fsm.CreateChannel("t", "c"))
	base := committed.View()
	for seed := range uint64(300) {
		rng := seeded.Rand(t, seed, 0)
		// Only the second overlay rebuilds its view for every read.
		overlays, sessions := [2]*Overlay{}, [2][]*Session{}
		for i := range overlays {
			overlays[i] = New(isolatedMember{view: base}, Config{Limit: DefaultLimit})
			overlays[i].merger.revisions.Store(revisions.Load()) // forks of a fork continue its numbers
			sessions[i] = deferredSessions(overlays[i], 3)
		}
		var history []string
		for range 40 {
			topic, channel := []string{"t", "u", "e#ephemeral"}[rng.IntN(3)], []string{"", "c", "d", "e#ephemeral"}[rng.IntN(4)]
			which, mutation := rng.IntN(3), []func(uint64, string, string) *fsmpb.Mutation{fsm.Register, fsm.Withdraw}[rng.IntN(2)]
			m := mutation(uint64(which+1), topic, channel)
			history = append(history, m.String())
			for i := range overlays {
				sessions[i][which].Defer(m, nil)
			}
			if rng.IntN(3) == 0 {
				continue
			}
			overlays[1].invalidate()
			if got, want := discoverable(overlays[0].Merged().View), discoverable(overlays[1].Merged().View); got != want {
				t.Fatalf("seed %d, after %q:\nupdated:%s\nrebuilt:%s", seed, history, got, want)
			}
		}
	}
}

func TestRemovalDoesNotRebuildTheMergedView(t *testing.T) {
	for _, n := range []name{{"new#ephemeral", ""}, {"new", ""}, {"kept", "new"}, {"kept", "new#ephemeral"}} {
		o := New(isolatedMember{view: fsm.New().View()}, Config{Limit: DefaultLimit})
		s := deferredSessions(o, 1)[0]
		s.Defer(fsm.Register(1, "kept", ""), nil)
		want := discoverable(o.Merged().View)
		fork := o.merger.fork
		s.Defer(fsm.Register(1, n.topic, n.channel), nil)
		o.Merged()
		s.Defer(fsm.Withdraw(1, n.topic, n.channel), nil)
		if got := discoverable(o.Merged().View); got != want || o.merger.fork != fork {
			t.Errorf("after the removal of %v: rebuilt %t, listed%s\nwant no rebuild, and%s", n, o.merger.fork != fork, got, want)
		}
	}
}

// BenchmarkShortLivedTopic registers and removes a topic while there are 60,000 pending registrations, with a
// read after each step.
func BenchmarkShortLivedTopic(b *testing.B) {
	o := New(isolatedMember{view: fsm.New().View()}, Config{Limit: DefaultLimit})
	sessions := deferredSessions(o, 200)
	for _, s := range sessions {
		for i := range 300 {
			s.Defer(fsm.Register(s.id.Serial, fmt.Sprint("t", s.id.Serial, "-", i/3), fmt.Sprint("c", i%3)), nil)
		}
	}
	o.Merged()
	for b.Loop() {
		sessions[0].Defer(fsm.Register(1, "brief#ephemeral", ""), nil)
		o.Merged()
		sessions[0].Defer(fsm.Withdraw(1, "brief#ephemeral", ""), nil)
		o.Merged()
	}
}
