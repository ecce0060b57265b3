package drill

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// A slowCluster has members that respond while they are the target of a fault, but lag behind.
type slowCluster struct {
	*fakeCluster
	role string // of such a member
}

func (s slowCluster) Cluster(_ context.Context, node string) (*clusterinfo.Cluster, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := &clusterinfo.Cluster{NodeID: node, Ready: true, Role: "follower", Leader: "n1", Term: 1, Voters: 3, CommitIndex: 800, AppliedIndex: 800}
	for _, n := range s.Nodes() {
		c.Members = append(c.Members, &clusterinfo.Member{ID: n.Name, Voter: true, Healthy: true, SnapshotIndex: s.snapshot})
	}
	if s.isTarget(node) {
		c.Role, c.AppliedIndex = s.role, 650
	}
	if node == c.Leader {
		c.Role = "leader"
	}
	return c, nil
}

func TestSlowCatchUpChecksRecoveryAfterTheFault(t *testing.T) {
	for _, drill := range []string{"slow-disk", "thin-link", "far-node"} {
		for role, want := range map[string]history.Status{"follower": history.Holds, "nonvoter": history.Missed} {
			synctest.Test(t, func(t *testing.T) {
				s := slowCluster{newFakeCluster(), role}
				got, err := run(t.Context(), s, s.wired(Options{Drills: []string{drill}, Dir: t.TempDir()}), s, func(r *history.Recorder) load {
					s.rec = r
					return s
				})
				if err != nil {
					t.Fatal(err)
				}
				if len(got.Header.Failed) > 0 {
					t.Errorf("failed drills: %q", got.Header.Failed)
				}

				status := make(map[string]history.Status)
				for _, c := range history.Check(got, history.Limits{}) {
					status[c.ID] = c.Status
				}
				healed, caughtUp := status["faults/healed"], status["cluster/slow-member-catches-up"]
				if healed != history.Holds || caughtUp != want {
					t.Errorf("%s with a lagging %s: recovery %q and catch-up %q, want holds and %s", drill, role, healed, caughtUp, want)
				}
			})
		}
	}
}

func TestReplaceAllCountsTheVotersOnceALeaderResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newFakeCluster()
		m.onBegin = func(env.Fault) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.since = time.Now().Add(time.Second)
		}
		got := m.must(t, Options{Drills: []string{"replace-all"}})
		if len(got.Header.Failed) > 0 || got.Faults[0].Voters != 3 {
			t.Errorf("failed drills %q and %d voters, want none and 3", got.Header.Failed, got.Faults[0].Voters)
		}
	})
}

func TestRecoveryIsNeverCheckedDuringAFault(t *testing.T) {
	catalogue := Catalogue
	defer func() { Catalogue = catalogue }()
	Catalogue = []*Drill{{Name: "early", script: func(inj *injector) {
		inj.begin(env.Fault{Kind: env.Pause}, "nsqd1")
		inj.awaitRecovery()
	}}}

	synctest.Test(t, func(t *testing.T) {
		failed := newFakeCluster().must(t, Options{Drills: []string{"early"}}).Header.Failed
		want := []string{"early: cannot check the recovery while the fault pause nsqd1 is active"}
		if !slices.Equal(failed, want) {
			t.Errorf("the failed drills are %q, want %q", failed, want)
		}
	})
}
