package timing

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// A hangingCluster is a cluster in which each member has a disk that can be frozen.
type hangingCluster struct {
	*harness.Cluster
	volumes map[string]*harness.Volume // by node ID
	steady  *harness.NSQD              // idle, and registered with all members
}

func startHangingCluster(t *testing.T, flags ...string) *hangingCluster {
	t.Helper()
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	h := &hangingCluster{volumes: make(map[string]*harness.Volume)}
	h.Cluster = harness.NewCluster(t, func(id string) string {
		h.volumes[id] = harness.NewExt4(t)
		return filepath.Join(h.volumes[id].Dir, "data")
	}, flags...)
	for _, n := range h.Nodes {
		n.MustStart()
	}
	h.WaitReady(h.Nodes...)
	h.steady = harness.StartNSQD(t, harness.TCPAddrs(h.Nodes)...)
	h.steady.CreateTopic("steady")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(harness.HTTPAddrs(h.Nodes), "steady", h.steady.HTTP))
	return h
}

// recovered waits until all three members have the same registry, have all topics and list the
// nsqd.
func (h *hangingCluster) recovered(topics []string) {
	h.T.Helper()
	h.WaitReady(h.Nodes...)
	harness.Eventually(h.T, harness.ReadyTimeout, "all members have the same registry", h.Agree)
	harness.Eventually(h.T, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(h.Nodes, topics))
	harness.Eventually(h.T, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(harness.HTTPAddrs(h.Nodes), "steady", h.steady.HTTP))
}

// TestLeaderWithAHungDiskIsReplaced freezes the leader's file system while nsqds register with the
// other two members. Those must elect a new leader and continue long before the disk recovers.
func TestLeaderWithAHungDiskIsReplaced(t *testing.T) {
	const hang = 16 * time.Second
	// The target is 1.6 s. A slow machine may need longer, but much less than the duration of the
	// hang.
	const limit = hang / 2
	h := startHangingCluster(t, harness.ProductionTiming)
	old := h.Leader()
	survivors := h.Without(old)
	w := harness.StartMonitor(t, h.Nodes, "/lookup?topic=steady", false, harness.AlwaysLists(h.steady.HTTP))
	l := harness.StartRegistrations(t, "hang", survivors)
	l.AwaitMore(200, harness.ReadyTimeout)

	h.Lead(old)
	logged, frozen := old.LogSize(), time.Now()
	thaw := h.volumes[old.ID].Freeze()
	harness.Eventually(t, limit, "the leader notices that its disk hangs", old.Logs("a raft log write is stalled", logged))
	l.AwaitMore(200, limit)
	next := h.LeaderOf(survivors...)
	gap := l.Gap(frozen)
	if gap > limit {
		t.Errorf("no registration committed for %v, want at most %v", gap, limit)
	}
	// The old leader cannot step down until its disk recovers, but it must not act as the leader.
	if a, err := harness.Request("GET", old.HTTP, "/lookup?topic=steady&consistent=true", ""); err != nil || a.Status != http.StatusServiceUnavailable {
		t.Errorf("consistent lookup of the old leader: %d %v, want 503", a.Status, err)
	}
	if a, err := harness.Request("GET", old.HTTP, "/lookup?topic=steady", ""); err != nil || a.Header.Get("X-Nsq-Known-Leader") != "false" {
		t.Errorf("the old leader returned X-Nsq-Known-Leader: %q, want false: %v", a.Header.Get("X-Nsq-Known-Leader"), err)
	}
	time.Sleep(time.Until(frozen.Add(hang)))
	if old.Ready() == nil {
		t.Error("the old leader reports that it is ready, although it cannot commit")
	}
	hung := l.Gap(frozen)
	if hung > limit {
		t.Errorf("no registration committed for %v while the disk hung, want at most %v", hung, limit)
	}
	failed := len(l.Failures())
	thaw()
	thawed := time.Now()
	harness.Eventually(t, harness.ReadyTimeout, "the old leader follows", func() error {
		m, err := old.Membership()
		if err == nil && (m.Role != "follower" || m.Leader != next.ID) {
			err = fmt.Errorf("its role is %s with leader %q, want a follower of %s", m.Role, m.Leader, next.ID)
		}
		return err
	})
	h.WaitReady(old)
	back := time.Since(thawed)
	l.AwaitMore(200, harness.ReadyTimeout)
	w.Stop(200)
	h.recovered(l.End())
	t.Logf("the leader's disk hung for %v: next registration committed after %v (longest gap %v); of %d registrations, %d failed, %d of them after the disk recovered; the old leader was ready %v later",
		hang, gap.Round(time.Millisecond), hung.Round(time.Millisecond), len(l.Topics), len(l.Failed), len(l.Failed)-failed, back.Round(time.Millisecond))
}

// TestFollowerWithAHungDiskCausesNoElectionAndCatchesUp freezes a follower's file system for
// several election timeouts. The other two members must be unaffected. The follower must catch up
// soon after its disk recovers, although it has rejected many of the leader's requests. With the
// bug hashicorp/raft#612, it received no further request.
func TestFollowerWithAHungDiskCausesNoElectionAndCatchesUp(t *testing.T) {
	const hang = 10 * time.Second
	// With only one follower left, a single slow write would end the production lease.
	h := startHangingCluster(t)
	leader := h.Leader()
	victim := h.Without(leader)[0]
	others := h.Without(victim)
	before, err := leader.Membership()
	if err != nil {
		t.Fatal(err)
	}
	w := harness.StartMonitor(t, h.Nodes, "/lookup?topic=steady", false, harness.AlwaysLists(h.steady.HTTP))
	l := harness.StartRegistrations(t, "hang", others)
	l.AwaitMore(200, harness.ReadyTimeout)

	frozen := time.Now()
	thaw := h.volumes[victim.ID].Freeze()
	time.Sleep(time.Until(frozen.Add(hang)))
	gap := l.Gap(frozen)
	if gap > hang/2 {
		t.Errorf("no registration committed for %v while the disk hung, want at most %v", gap, hang/2)
	}
	after, err := leader.Membership()
	if err != nil {
		t.Fatal(err)
	}
	lag, err := victim.Membership()
	if err != nil {
		t.Fatal(err)
	}
	if lag.AppliedIndex+200 > after.AppliedIndex {
		t.Errorf("the follower is at index %d and the leader at %d; want a lag of at least 200 from the hung disk", lag.AppliedIndex, after.AppliedIndex)
	}
	thaw()
	thawed := time.Now()
	harness.Eventually(t, harness.ReadyTimeout, "the follower has caught up", func() error {
		m, err := victim.Membership()
		if err == nil && m.AppliedIndex < after.AppliedIndex {
			err = fmt.Errorf("its index is %d, want %d", m.AppliedIndex, after.AppliedIndex)
		}
		return err
	})
	caughtUp := time.Since(thawed)
	h.WaitReady(victim)
	l.AwaitMore(200, harness.ReadyTimeout)
	last, err := leader.Membership()
	if err != nil {
		t.Fatal(err)
	}
	if last.Role != "leader" || last.Term != before.Term {
		t.Errorf("%s was the leader in term %d and is now a %s in term %d; want no change", leader.ID, before.Term, last.Role, last.Term)
	}
	w.Stop(200)
	h.recovered(l.End())
	if len(l.Failed) > 0 {
		t.Errorf("%d of %d registrations failed: %v", len(l.Failed), len(l.Topics), errors.Join(l.Failed[:min(len(l.Failed), harness.MaxWrong)]...))
	}
	t.Logf("a follower's disk hung for %v: the longest gap in %d registrations was %v, and %d failed; the follower applied the %d missing entries in %v",
		hang, len(l.Topics), gap.Round(time.Millisecond), len(l.Failed), after.AppliedIndex-lag.AppliedIndex, caughtUp.Round(time.Millisecond))
}
