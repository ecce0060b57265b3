package api

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/metrics"
	"nsqraft/lookupd/internal/overlay"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/security"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/waiting"
)

// fakeMember implements the methods of Member that these tests need. The others panic.
type fakeMember struct {
	Member
	checks      []replica.Check
	transferErr error
}

func (m fakeMember) Health() []replica.Check                { return m.checks }
func (fakeMember) ClusterID() string                        { return "" }
func (m fakeMember) Transfer(context.Context, string) error { return m.transferErr }

// fakeSessions holds the time of each connected session's last PING. It has no overlay.
type fakeSessions map[fsm.SessionID]int64

func (s fakeSessions) LastPing(id fsm.SessionID) int64  { return s[id] }
func (fakeSessions) HeardElsewhere(fsm.SessionID) bool  { return false }
func (s fakeSessions) Len() int                         { return len(s) }
func (fakeSessions) Suspects(*fsm.View) map[string]bool { return nil }
func (fakeSessions) Overlay() *overlay.Overlay          { return nil }

// newTestAPI returns a Server for reg, and its handler.
func newTestAPI(reg *testkit.Registry) (*Server, http.Handler) {
	m, sessions := metrics.New(), make(fakeSessions)
	m.Watch(reg, sessions.Len, func() replica.Stats {
		return replica.Stats{HasLeader: true, Term: 3, DataBytes: 10, DiskFreeBytes: 20, FollowerLag: map[string]uint64{"n2": 7}, LastContact: -1,
			Links: map[string]cluster.LinkKind{"n2": cluster.LinkStalled, "n3": ""}}
	})
	a := NewServer(context.Background(), Config{
		Registry: reg, Member: fakeMember{checks: []replica.Check{{Name: "raft"}}}, Sessions: sessions,
		Waiting: waiting.NewList(), Rules: new(security.Rules), Metrics: m, Log: hclog.NewNullLogger(),
		TombstoneLifetime: 45 * time.Second, ConnectionsFull: func() bool { return false },
	})
	return a, a.Router()
}

// fill creates the registry that most tests use: hosta has t/c, t/b and u, hostb has t, and hostc has
// no topics. The topic empty and the channel v/w have no producers.
func fill(t testing.TB, reg *testkit.Registry) {
	for _, m := range []*fsmpb.Mutation{
		fsm.OpenSession(1, testkit.Producer(0)), fsm.OpenSession(2, testkit.Producer(1)), fsm.OpenSession(3, testkit.Producer(2)),
		fsm.Register(1, "t", "c"), fsm.Register(1, "t", "b"), fsm.Register(1, "u", ""), fsm.Register(2, "t", ""),
		fsm.CreateTopic("empty"), fsm.CreateChannel("v", "w"),
	} {
		reg.Apply(t, m)
	}
	reg.Log()
}
