package presence

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/liveness"
)

type fakePings map[fsm.SessionID]int64

func (p fakePings) LastPing(id fsm.SessionID) int64 { return p[id] }
func (fakePings) HeardElsewhere(fsm.SessionID) bool { return false }

func TestResponsiveOmitsInactiveSilentAndOrphanedProcesses(t *testing.T) {
	r, pings, now := fsm.New(), make(fakePings), time.Now()
	for i, s := range []struct{ id, host, instance string }{
		{"A", "a", "a1"}, {"A", "a", "a1"}, {"A", "a", "a2"}, {"A", "c", "a3"}, {"A", "d", "inactive"}, {"A", "e", "silent"}, {"B", "b", "b1"},
	} {
		id, info := fsm.SessionID{Node: "n1", Epoch: 1, Serial: uint64(i + 1)}, nsqd(s.id, s.host)
		info.Instance = s.instance
		apply(r, fsm.OpenBeside(id.Serial, info))
		pings[id] = now.UnixNano()
		if s.instance == "silent" || i == 0 { // a1 has another connection
			pings[id] = now.Add(-2 * liveness.MissedPings).UnixNano()
		}
		if s.instance == "inactive" {
			apply(r, fsm.SetActive(id.Serial, false))
		}
	}
	all := Responsive(r.View(), pings, now)
	if got, want := all.Instances("A"), []string{"a1", "a2", "a3"}; !slices.Equal(got, want) {
		t.Errorf("the instances are %v, want %v", got, want)
	}
	if diff := cmp.Diff([]cluster.Clones{{ID: "A", NSQDs: []string{"a:4151", "a:4151", "c:4151"}}}, all.Clones()); diff != "" {
		t.Errorf("clones (-want +got):\n%s", diff)
	}
	apply(r, fsm.OrphanNode("n1", 1, 1))
	if all := Responsive(r.View(), pings, now); len(all) != 0 {
		t.Errorf("the responsive processes of a failed member are %v, want none", all)
	}
}
