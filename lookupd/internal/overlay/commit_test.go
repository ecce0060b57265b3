package overlay

import (
	"slices"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/commandset"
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
			planned := o.planPass(probed, []fsm.Result{fsm.ResultNoSession}, commandset.LifeCycle).mutations

			end := slices.IndexFunc(planned, func(m *fsmpb.Mutation) bool { return m.GetEndSession() != nil })
			if (end >= 0) != tt.wantEnd || (tt.wantEnd && end != len(planned)-1) {
				t.Errorf("the pass is %v; want the end of the closed session as its last mutation: %v", planned, tt.wantEnd)
			}
		})
	}
}
