package overlay

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/replica"
)

// The net effect of a sequence must leave a session with the same registrations as the sequence.
func TestNetEffectEqualsTheSequenceOfChanges(t *testing.T) {
	id := fsm.SessionID{Node: "n1", Epoch: 1, Serial: 1}
	registered := func(f *fsm.Fork) (names []name) {
		for topic, channel := range f.View().Registered(id) {
			names = append(names, name{topic, channel})
		}
		return names
	}
	for seed := range uint64(500) {
		rng := seeded.Rand(t, seed, 0)
		next := func() *fsmpb.Mutation {
			topic, channel := []string{"t", "u", "e#ephemeral"}[rng.IntN(3)], []string{"", "c", "d", "e#ephemeral"}[rng.IntN(4)]
			if rng.IntN(3) == 0 {
				return fsm.Withdraw(id.Serial, topic, channel)
			}
			return fsm.Register(id.Serial, topic, channel)
		}
		var revisions atomic.Uint64
		direct := fsm.New().View().Fork(id.Node, id.Epoch, &revisions)
		direct.Apply(fsm.OpenSession(id.Serial, &fsmpb.Producer{BroadcastAddress: "a"}))
		for range 10 {
			direct.Apply(next())
		}
		base := direct.View()

		var net changes
		for range 20 {
			m := next()
			direct.Apply(m)
			net.add(m, func(n name) bool { return base.Holds(id, n.topic, n.channel) })
		}
		deferred := base.Fork(id.Node, id.Epoch, &revisions)
		for m := range net.mutations(id.Serial) {
			deferred.Apply(m)
		}
		if got, want := registered(deferred), registered(direct); !slices.Equal(got, want) {
			t.Fatalf("seed %d: registered %v, want %v", seed, got, want)
		}
	}
}

// isolatedMember has an empty registry and never commits.
type isolatedMember struct {
	Member
	view *fsm.View
}

func (m isolatedMember) View() *fsm.View                   { return m.view }
func (isolatedMember) Life() (string, uint64)              { return "n1", 1 }
func (isolatedMember) Unapplied() []replica.CommittedBatch { return nil }

// BenchmarkMerge measures the first read after a change, with 50 topics of 2 channels pending per nsqd.
func BenchmarkMerge(b *testing.B) {
	for _, nsqds := range []uint64{200, 2000} {
		o := New(isolatedMember{view: fsm.New().View()}, Config{Limit: DefaultLimit})
		var s *Session
		for serial := uint64(1); serial <= nsqds; serial++ {
			info := &fsmpb.Producer{BroadcastAddress: fmt.Sprint("h", serial)}
			s = o.Track(fsm.SessionID{Node: "n1", Epoch: 1, Serial: serial}, info, nil)
			s.Defer(fsm.OpenBeside(serial, info), nil)
			for i := range 100 {
				s.Defer(fsm.Register(serial, fmt.Sprint("t", i/2), fmt.Sprint("c", i%2)), nil)
			}
		}
		for name, m := range map[string]*fsmpb.Mutation{"increment": fsm.Register(nsqds, "t0", "c2"), "rebuild": fsm.Withdraw(nsqds, "t0", "c2")} {
			b.Run(fmt.Sprintf("%s/nsqds=%d", name, nsqds), func(b *testing.B) {
				o.Merged()
				b.ReportAllocs()
				for b.Loop() {
					s.Defer(m, nil)
					o.Merged()
				}
			})
		}
	}
}
