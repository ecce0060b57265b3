package overlay

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/replica"
)

// twoSessions returns a registry in which one nsqd has session 1 on each of the members n1 and n2. Both sessions
// register names. The session on n2 then withdraws deleted, which sets those names aside on n1.
func twoSessions(revisions *atomic.Uint64, names, deleted []name) (*fsm.View, *Session) {
	info := &fsmpb.Producer{BroadcastAddress: "a"}
	view := fsm.New().View()
	var fork *fsm.Fork
	for _, node := range []string{"n1", "n2"} {
		fork = view.Fork(node, 1, revisions)
		fork.Apply(fsm.OpenBeside(1, info))
		for _, n := range names {
			fork.Apply(fsm.Register(1, n.topic, n.channel))
		}
		view = fork.View()
	}
	for _, n := range deleted {
		fork.Apply(fsm.Withdraw(1, n.topic, n.channel))
	}

	view = fork.View()
	o := New(isolatedMember{view: view}, Config{Limit: 100, ReconnectTime: func(*fsmpb.Producer) time.Duration { return time.Minute }})
	return view, o.Track(fsm.SessionID{Node: "n1", Epoch: 1, Serial: 1}, info, nil)
}

// An nsqd sends each UNREGISTER to all members. One of them can commit it while another one has to defer it.
func TestDeletedNameNeverReturnsAfterADeferredUnregister(t *testing.T) {
	for seed := range uint64(500) {
		rng := seeded.Rand(t, seed, 0)
		names := make([]name, 8)
		for i := range names {
			names[i] = name{[]string{"t", "u", "e#ephemeral"}[rng.IntN(3)], []string{"", "c", "d#ephemeral", "e#ephemeral"}[rng.IntN(4)]}
		}
		deleted := names[:rng.IntN(len(names))]
		var revisions atomic.Uint64
		base, s := twoSessions(&revisions, names, deleted[:rng.IntN(len(deleted)+1)])

		direct, deferred := base.Fork("n1", 1, &revisions), base.Fork("n1", 1, &revisions)
		for _, n := range deleted {
			m := fsm.Withdraw(1, n.topic, n.channel)
			direct.Apply(m)
			s.Defer(m, nil)
		}
		for _, m := range s.backlog(nil) {
			deferred.Apply(m)
		}
		deferred.Apply(fsm.SetActive(1, true)) // a later PING restores the names that are still set aside

		if got, want := discoverable(deferred.View()), discoverable(direct.View()); got != want {
			t.Fatalf("seed %d, after the deletion of %v:\ngot:%s\nwant:%s", seed, deleted, got, want)
		}
	}
}

func TestShortLivedChannelsDoNotFillTheOverlayWhileANameIsSetAside(t *testing.T) {
	aside := []name{{"t", "old#ephemeral"}}
	_, s := twoSessions(new(atomic.Uint64), aside, aside)
	for i := range 2 * s.overlay.config.Limit {
		channel := fmt.Sprint(i, "#ephemeral")
		if err := s.Defer(fsm.Register(1, "t", channel), nil); err != nil {
			t.Fatalf("register channel %s: %v", channel, err)
		}
		s.Defer(fsm.Withdraw(1, "t", channel), nil)
	}
}

func TestNameIndexReadsEachMutationOnce(t *testing.T) {
	var index nameIndex
	var list []*fsmpb.Mutation
	reads := 0
	contains := func(n name) bool {
		return index.contains(n, len(list), func(i int) *fsmpb.Mutation { reads++; return list[i] })
	}
	for i := range 100 {
		topic := fmt.Sprint("t", i)
		list = append(list, fsm.Register(1, topic, "c"), fsm.Withdraw(1, topic, "d"))
		if !contains(name{topic, "c"}) || !contains(name{topic, ""}) || contains(name{topic, "d"}) {
			t.Fatalf("the index of %v has %v", list, index.names)
		}
	}
	if reads != len(list) {
		t.Errorf("%d reads of %d mutations", reads, len(list))
	}
}

func TestRemovalIsDeferredOnlyWhileARegistrationMayBeCommitted(t *testing.T) {
	old, later := name{"old", ""}, name{"later", ""}
	for list, replace := range map[string]func(*Session, *fsmpb.Mutation){
		"sent": func(s *Session, m *fsmpb.Mutation) { s.setSent([]*fsmpb.Mutation{m}) },
		"submissions": func(s *Session, m *fsmpb.Mutation) {
			o := s.overlay
			for _, sub := range o.submissions {
				sub.proposal.Resolve(0, replica.ErrUnavailable)
			}
			o.pruneSubmissions(o.member.View())
			o.submissions = append(o.submissions, submission{2, m, replica.NewProposal(t.Context(), m)})
		},
	} {
		_, s := twoSessions(new(atomic.Uint64), nil, nil)
		for _, n := range []name{old, later} {
			replace(s, fsm.Register(1, n.topic, ""))
			if s.mayHold(old) != (n == old) || s.mayHold(later) != (n == later) {
				t.Errorf("with only %v in %s: may hold %v: %v, and %v: %v", n, list, old, s.mayHold(old), later, s.mayHold(later))
			}
		}
	}
}
