package overlay

import (
	"slices"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica"

	"google.golang.org/protobuf/proto"
)

// While commits are slow, some session gets a backlog during the probes of almost every pass.
func TestDisconnectWaitsOnlyForTheBacklogsOfItsNSQD(t *testing.T) {
	for name, tt := range map[string]struct {
		host    string // of the session with a backlog
		probed  bool
		wantEnd bool
	}{
		"another nsqd":          {host: "b", wantEnd: true},
		"the same nsqd":         {host: "a"},
		"the same nsqd, probed": {host: "a", probed: true, wantEnd: true},
	} {
		t.Run(name, func(t *testing.T) {
			config := Config{Limit: 100, ReconnectTime: func(*fsmpb.Producer) time.Duration { return time.Minute }}
			o := New(isolatedMember{view: fsm.New().View()}, config)
			track := func(serial uint64, host string) *Session {
				return o.Track(fsm.SessionID{Node: "n1", Epoch: 1, Serial: serial}, &fsmpb.Producer{BroadcastAddress: host}, nil)
			}
			closed, open := track(1, "a"), track(2, tt.host)
			closed.Defer(fsm.Register(1, "t", ""), nil)
			closed.End(false)
			open.Defer(fsm.OpenBeside(2, open.info), nil)

			var probed []*Session
			if tt.probed {
				probed = append(probed, open)
			}
			planned := o.planPass(probed, []fsm.Result{fsm.ResultNoSession}).mutations

			end := slices.IndexFunc(planned, func(m *fsmpb.Mutation) bool { return m.GetEndSession() != nil })
			if (end >= 0) != tt.wantEnd || (tt.wantEnd && end != len(planned)-1) {
				t.Errorf("the pass is %v; want the end of the closed session as its last mutation: %v", planned, tt.wantEnd)
			}
		})
	}
}

// laggingMember has committed a batch that its view lacks.
type laggingMember struct{ isolatedMember }

func (laggingMember) Unapplied() []replica.CommittedBatch {
	return []replica.CommittedBatch{{Index: 9, At: time.Now(), Batch: new(fsmpb.Batch)}}
}

// Unregister would permanently remove the name from an orphaned session of the nsqd, which an outdated view may lack.
func TestPassUnregistersOnlyIfTheNSQDCertainlyHasNoOrphanedSession(t *testing.T) {
	info := &fsmpb.Producer{BroadcastAddress: "a"}
	registry := fsm.New()
	registry.Apply(1, 1, &fsmpb.Batch{Writer: "n1", Epoch: 1, Sequence: 1, Mutations: []*fsmpb.Mutation{fsm.OpenBeside(1, info), fsm.Register(1, "t", "")}})
	registered := registry.View()
	registry.Apply(2, 1, &fsmpb.Batch{Writer: "n2", Epoch: 1, Sequence: 1, Mutations: []*fsmpb.Mutation{fsm.OpenBeside(1, info), fsm.OrphanNode("n2", 1, 0)}})
	for name, tt := range map[string]struct {
		member Member
		want   *fsmpb.Mutation
	}{
		"a current view":      {isolatedMember{view: registered}, fsm.Unregister(1, "t", "")},
		"an outdated view":    {laggingMember{isolatedMember{view: registered}}, fsm.Withdraw(1, "t", "")},
		"an orphaned session": {isolatedMember{view: registry.View()}, fsm.Withdraw(1, "t", "")},
	} {
		o := New(tt.member, Config{Limit: 100, ReconnectTime: func(*fsmpb.Producer) time.Duration { return time.Minute }})
		s := o.Track(fsm.SessionID{Node: "n1", Epoch: 1, Serial: 1}, info, nil)
		s.Defer(fsm.Withdraw(1, "t", ""), nil)
		s.Defer(fsm.Register(1, "t", ""), nil) // the nsqd has created the topic again
		if planned := o.planPass([]*Session{s}, []fsm.Result{fsm.ResultOK}).mutations; len(planned) == 0 || !proto.Equal(planned[0], tt.want) {
			t.Errorf("%s: the pass is %v, want %v first", name, planned, tt.want)
		}
	}
}
