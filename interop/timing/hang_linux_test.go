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

// A hangingCluster is a cluster whose nodes each have a disk that can hang.
type hangingCluster struct {
	*harness.Cluster
	volumes map[string]*harness.Volume // by node id
	steady  *harness.NSQD              // registered with all nodes, and at rest
}

func startHangingCluster(t *testing.T, flags ...string) *hangingCluster {
	t.Helper()
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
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
	harness.Eventually(t, harness.SeenTimeout, "nsqd", harness.Listed(harness.HTTPAddrs(h.Nodes), "steady", h.steady.HTTP))
	return h
}

// recovered waits until all three nodes are equal again, know all topics and list
// the nsqd.
func (h *hangingCluster) recovered(topics []string) {
	h.T.Helper()
	h.WaitReady(h.Nodes...)
	harness.Eventually(h.T, harness.ReadyTimeout, "all agree", h.Agree)
	harness.Eventually(h.T, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(h.Nodes, topics))
	harness.Eventually(h.T, harness.SeenTimeout, "nsqd", harness.Listed(harness.HTTPAddrs(h.Nodes), "steady", h.steady.HTTP))
}

// TestLeaderDiskHangs freezes the leader's file system under registrations through
// the other two. They have to go on long before the disk does, under another leader.
func TestLeaderDiskHangs(t *testing.T) {
	const hang = 16 * time.Second
	// What is wanted is 1.6 s. A slow machine may take longer, but not nearly as
	// long as the disk hangs.
	const limit = hang / 2
	h := startHangingCluster(t, harness.ProductionTiming)
	old := h.Leader()
	survivors := h.Without(old)
	w := harness.StartWatch(t, h.Nodes, "/lookup?topic=steady", false, harness.AlwaysLists(h.steady.HTTP))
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
	// The old leader cannot step down before its disk goes on, but must not pretend.
	if a, err := harness.Request("GET", old.HTTP, "/lookup?topic=steady&consistent=true", ""); err != nil || a.Status != http.StatusServiceUnavailable {
		t.Errorf("consistent lookup of the old leader: %d %v, want 503", a.Status, err)
	}
	if a, err := harness.Request("GET", old.HTTP, "/lookup?topic=steady", ""); err != nil || a.Header.Get("X-Nsq-Known-Leader") != "false" {
		t.Errorf("the old leader says X-Nsq-Known-Leader: %q, want false: %v", a.Header.Get("X-Nsq-Known-Leader"), err)
	}
	time.Sleep(time.Until(frozen.Add(hang)))
	if old.Ready() == nil {
		t.Error("the old leader says that it is ready, and can commit nothing")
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
			err = fmt.Errorf("it is a %s of %q, want a follower of %s", m.Role, m.Leader, next.ID)
		}
		return err
	})
	h.WaitReady(old)
	back := time.Since(thawed)
	l.AwaitMore(200, harness.ReadyTimeout)
	w.Stop(200)
	h.recovered(l.End())
	t.Logf("disk of the leader hung for %v: next registration committed after %v (longest gap later on %v); of %d registrations %d failed, %d of them when the disk went on; the old leader was back %v later",
		hang, gap.Round(time.Millisecond), hung.Round(time.Millisecond), len(l.Topics), len(l.Failed), len(l.Failed)-failed, back.Round(time.Millisecond))
}

// TestFollowerDiskHangs freezes a follower's file system for longer than several
// election time-outs. The other two do not notice; and the follower has caught up
// soon after its disk has, though it has refused many of its leader's requests
// meanwhile (hashicorp/raft#612: no request ever reached it again).
func TestFollowerDiskHangs(t *testing.T) {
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
	w := harness.StartWatch(t, h.Nodes, "/lookup?topic=steady", false, harness.AlwaysLists(h.steady.HTTP))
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
		t.Errorf("the follower is at %d and its leader at %d: the disk did not hang", lag.AppliedIndex, after.AppliedIndex)
	}
	thaw()
	thawed := time.Now()
	harness.Eventually(t, harness.ReadyTimeout, "the follower has caught up", func() error {
		m, err := victim.Membership()
		if err == nil && m.AppliedIndex < after.AppliedIndex {
			err = fmt.Errorf("it is at %d, want %d", m.AppliedIndex, after.AppliedIndex)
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
		t.Errorf("%s led in term %d and is now a %s in term %d", leader.ID, before.Term, last.Role, last.Term)
	}
	w.Stop(200)
	h.recovered(l.End())
	if len(l.Failed) > 0 {
		t.Errorf("%d of %d registrations failed: %v", len(l.Failed), len(l.Topics), errors.Join(l.Failed[:min(len(l.Failed), harness.MaxWrong)]...))
	}
	t.Logf("disk of a follower hung for %v: longest gap in %d registrations %v, %d failed; %d entries behind it had caught up after %v",
		hang, len(l.Topics), gap.Round(time.Millisecond), len(l.Failed), after.AppliedIndex-lag.AppliedIndex, caughtUp.Round(time.Millisecond))
}
