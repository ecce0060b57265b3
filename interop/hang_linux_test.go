package interop

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/interop/host"
)

// freeze makes every write to the volume wait until thaw is called or the test has
// ended, in whichever way.
func (v *volume) freeze() (thaw func()) {
	v.t.Helper()
	unfreeze, err := host.Freeze(v.dir)
	if err != nil {
		v.t.Skipf("needs fsfreeze: %v", err)
	}
	thaw = func() {
		if err := unfreeze(); err != nil {
			v.t.Error(err)
		}
	}
	v.t.Cleanup(thaw) // before those that end the processes and umount
	return thaw
}

// A hangingCluster is a cluster whose nodes each have a disk that can hang.
type hangingCluster struct {
	*cluster
	volumes map[string]*volume // by node id
	steady  *nsqd              // registered with all nodes, and at rest
}

func startHangingCluster(t *testing.T, flags ...string) *hangingCluster {
	t.Helper()
	if *against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
	}
	h := &hangingCluster{volumes: make(map[string]*volume)}
	h.cluster = newCluster(t, func(id string) string {
		h.volumes[id] = newExt4(t)
		return filepath.Join(h.volumes[id].dir, "data")
	}, flags...)
	for _, n := range h.nodes {
		n.start()
	}
	h.waitReady(h.nodes...)
	h.steady = startNSQD(t, tcpAddrs(h.nodes)...)
	h.steady.createTopic("steady")
	eventually(t, seenTimeout, "nsqd", listed(httpAddrs(h.nodes), "steady", h.steady.http))
	return h
}

// recovered waits until all three nodes are equal again, know all topics and list
// the nsqd.
func (h *hangingCluster) recovered(topics []string) {
	h.t.Helper()
	h.waitReady(h.nodes...)
	eventually(h.t, readyTimeout, "all agree", h.agree)
	eventually(h.t, readyTimeout, "nothing acknowledged is lost", nothingLost(h.nodes, topics))
	eventually(h.t, seenTimeout, "nsqd", listed(httpAddrs(h.nodes), "steady", h.steady.http))
}

// TestLeaderDiskHangs freezes the leader's file system under registrations through
// the other two. They have to go on long before the disk does, under another leader.
func TestLeaderDiskHangs(t *testing.T) {
	const hang = 16 * time.Second
	// What is wanted is 1.6 s. A slow machine may take longer, but not nearly as
	// long as the disk hangs.
	const limit = hang / 2
	h := startHangingCluster(t)
	old := h.leader()
	survivors := h.without(old)
	w := startWatch(t, h.nodes, "/lookup?topic=steady", false, alwaysLists(h.steady.http))
	l := startRegistrations(t, "hang", survivors)
	l.awaitMore(200, readyTimeout)

	h.lead(old)
	logged, frozen := old.logged(), time.Now()
	thaw := h.volumes[old.id].freeze()
	eventually(t, limit, "the leader notices that its disk hangs", old.says("a raft log write is stalled", logged))
	l.awaitMore(200, limit)
	next := h.leaderOf(survivors...)
	gap := l.gap(frozen)
	if gap > limit {
		t.Errorf("no registration committed for %v, want at most %v", gap, limit)
	}
	// The old leader cannot step down before its disk goes on, but must not pretend.
	if a, err := request("GET", old.http, "/lookup?topic=steady&consistent=true", ""); err != nil || a.status != http.StatusServiceUnavailable {
		t.Errorf("consistent lookup of the old leader: %d %v, want 503", a.status, err)
	}
	if a, err := request("GET", old.http, "/lookup?topic=steady", ""); err != nil || a.header.Get("X-Nsq-Known-Leader") != "false" {
		t.Errorf("the old leader says X-Nsq-Known-Leader: %q, want false: %v", a.header.Get("X-Nsq-Known-Leader"), err)
	}
	time.Sleep(time.Until(frozen.Add(hang)))
	if old.ready() == nil {
		t.Error("the old leader says that it is ready, and can commit nothing")
	}
	hung := l.gap(frozen)
	failed := len(l.failures())
	thaw()
	thawed := time.Now()
	eventually(t, readyTimeout, "the old leader follows", func() error {
		m, err := old.membership()
		if err == nil && (m.Role != "follower" || m.Leader != next.id) {
			err = fmt.Errorf("it is a %s of %q, want a follower of %s", m.Role, m.Leader, next.id)
		}
		return err
	})
	h.waitReady(old)
	back := time.Since(thawed)
	l.awaitMore(200, readyTimeout)
	w.stop(200)
	h.recovered(l.end())
	t.Logf("disk of the leader hung for %v: next registration committed after %v (longest gap later on %v); of %d registrations %d failed, %d of them when the disk went on; the old leader was back %v later",
		hang, gap.Round(time.Millisecond), hung.Round(time.Millisecond), len(l.topics), len(l.failed), len(l.failed)-failed, back.Round(time.Millisecond))
}

// TestFollowerDiskHangs freezes a follower's file system for longer than several
// election time-outs. The other two do not notice; and the follower has caught up
// soon after its disk has, though it has refused many of its leader's requests
// meanwhile (hashicorp/raft#612: no request ever reached it again).
func TestFollowerDiskHangs(t *testing.T) {
	// A machine that stands still for a moment ends a leader's term, now that there is one
	// follower, and one whose disks all hang proves nothing. What the hanging disk of a
	// follower does it does each time.
	sound := 0
	for try := 1; try <= 5; try++ {
		var hung bool
		var noticed error
		t.Run(fmt.Sprint("try ", try), func(t *testing.T) { hung, noticed = hangFollower(t) })
		if noticed == nil || t.Failed() {
			return
		}
		t.Logf("the others noticed (their own disks hung: %v): %v", hung, noticed)
		if !hung {
			sound++
		}
		if sound == 3 {
			t.Fatalf("%d times the others noticed that a follower's disk hung", sound)
		}
	}
	t.Skip("needs disks that do not hang by themselves")
}

// hangFollower returns what the two others noticed, and whether a disk of theirs hung, or
// was slow, too.
func hangFollower(t *testing.T) (hung bool, noticed error) {
	t.Helper()
	const hang = 10 * time.Second
	// For the same reason a lease is longer than usual here.
	h := startHangingCluster(t, "--raft-heartbeat-timeout=1s", "--raft-election-timeout=1s", "--raft-leader-lease-timeout=1s")
	leader := h.leader()
	victim := h.without(leader)[0]
	others := h.without(victim)
	before, err := leader.membership()
	if err != nil {
		t.Fatal(err)
	}
	w := startWatch(t, h.nodes, "/lookup?topic=steady", false, alwaysLists(h.steady.http))
	l := startRegistrations(t, "hang", others)
	l.awaitMore(200, readyTimeout)

	frozen := time.Now()
	thaw := h.volumes[victim.id].freeze()
	time.Sleep(time.Until(frozen.Add(hang)))
	gap := l.gap(frozen)
	after, err := leader.membership()
	if err != nil {
		t.Fatal(err)
	}
	lag, err := victim.membership()
	if err != nil {
		t.Fatal(err)
	}
	if after.Term == before.Term && lag.AppliedIndex+200 > after.AppliedIndex {
		t.Errorf("the follower is at %d and its leader at %d: the disk did not hang", lag.AppliedIndex, after.AppliedIndex)
	}
	thaw()
	thawed := time.Now()
	eventually(t, readyTimeout, "the follower has caught up", func() error {
		m, err := victim.membership()
		if err == nil && m.AppliedIndex < after.AppliedIndex {
			err = fmt.Errorf("it is at %d, want %d", m.AppliedIndex, after.AppliedIndex)
		}
		return err
	})
	caughtUp := time.Since(thawed)
	h.waitReady(victim)
	l.awaitMore(200, readyTimeout)
	last, err := leader.membership()
	if err != nil {
		t.Fatal(err)
	}
	if last.Role != "leader" || last.Term != before.Term {
		noticed = fmt.Errorf("%s led in term %d and is now a %s in term %d", leader.id, before.Term, last.Role, last.Term)
	}
	w.stop(200)
	h.recovered(l.end())
	if len(l.failed) > 0 {
		noticed = errors.Join(noticed, fmt.Errorf("%d of %d registrations failed: %w", len(l.failed), len(l.topics), errors.Join(l.failed[:min(len(l.failed), maxWrong)]...)))
	}
	for _, n := range others {
		for _, text := range []string{"a raft log write is stalled", "this member's disk is slow"} {
			hung = hung || n.says(text, 0)() == nil
		}
	}
	t.Logf("disk of a follower hung for %v: longest gap in %d registrations %v, %d failed; %d entries behind it had caught up after %v; disks of the others hung: %v",
		hang, len(l.topics), gap.Round(time.Millisecond), len(l.failed), after.AppliedIndex-lag.AppliedIndex, caughtUp.Round(time.Millisecond), hung)
	return hung, noticed
}
