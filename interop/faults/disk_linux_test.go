package faults

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// TestMemberWithAFullDiskRecovers fills the disk of the leader, and then that of a follower. The
// other members continue, and the affected member logs the cause. It catches up when space is
// freed. If it has exited, the test restarts it as a supervisor would.
func TestMemberWithAFullDiskRecovers(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	var acknowledged []string
	var first *harness.Node
	for _, which := range []string{"leader", "follower"} {
		victim := c.Leader()
		if which == "follower" {
			// Choose a member that has not logged the error yet, because a log line is not repeated
			// within 30 s.
			victim = slices.DeleteFunc(c.Without(victim), func(n *harness.Node) bool { return n == first })[0]
		}
		first = victim
		survivors := c.Without(victim)
		w := harness.StartMonitor(t, survivors, "/ping", false, func(harness.Response) error { return nil })
		l := harness.StartLoad(t, "full-"+which, survivors)
		l.AwaitMore(50, harness.ReadyTimeout)
		begun := victim.LogSize()
		free := volumes[victim.ID].Fill()
		filled := time.Now()
		harness.Eventually(t, harness.ReadyTimeout, which+" logs that its disk is full", victim.Logs(harness.NoSpace, begun))
		output := time.Since(filled)
		l.AwaitMore(200, harness.ReadyTimeout)
		ended := victim.Alive() != nil
		if ended {
			t.Logf("%s", host.Tail(victim.Log, 3))
		}
		free()
		if ended {
			victim.Kill()
			victim.MustStart()
		}
		freed := time.Now()
		c.WaitReady(victim)
		acknowledged = append(acknowledged, l.End()...)
		harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes, acknowledged))
		w.Stop(1)
		t.Logf("full disk of the %s: logged after %v; longest gap in %d acknowledgements: %v; exited: %v; caught up %v after space was freed",
			which, output.Round(time.Millisecond), len(l.Topics), l.Gap(filled).Round(time.Millisecond), ended, time.Since(freed).Round(time.Millisecond))
	}
}

// TestClusterRecoversAfterAllDisksAreFull fills the disks of all three members. No further write is
// acknowledged, and all members recover when space is freed.
func TestClusterRecoversAfterAllDisksAreFull(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	l := harness.StartLoad(t, "all-full", c.Nodes)
	l.AwaitMore(50, harness.ReadyTimeout)
	var frees []func()
	for _, n := range c.Nodes {
		frees = append(frees, volumes[n.ID].Fill())
	}
	harness.Eventually(t, harness.ReadyTimeout, "acknowledgements stop", func() error {
		before := l.Count()
		time.Sleep(500 * time.Millisecond)
		if n := l.Count() - before; n > 0 {
			return fmt.Errorf("%d more topics were acknowledged", n)
		}
		return nil
	})
	// The leader logs the error at its next write. Another member logs it when it is elected.
	harness.Eventually(t, harness.ReadyTimeout, "two members log that their disks are full", func() error {
		output := 0
		for _, n := range c.Nodes {
			if n.Logs(harness.NoSpace, 0)() == nil {
				output++
			}
		}
		if output < 2 {
			return fmt.Errorf("%d members have logged it, want 2", output)
		}
		return nil
	})
	for _, free := range frees {
		free()
	}
	freed := time.Now()
	for _, n := range c.Nodes {
		if n.Alive() != nil {
			t.Logf("%s exited: %s", n.ID, host.Tail(n.Log, 2))
			n.Kill()
			n.MustStart()
		}
	}
	c.WaitReady(c.Nodes...)
	l.AwaitMore(50, harness.ReadyTimeout)
	t.Logf("all disks full: acknowledgements resumed %v after space was freed", time.Since(freed).Round(time.Millisecond))
	acknowledged := l.End()
	harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes, acknowledged))
}

// startOnSmallDisks starts a cluster in which each member has its own file system. volumes is keyed
// by node ID.
func startOnSmallDisks(t *testing.T) (c *harness.Cluster, volumes map[string]*harness.Volume) {
	t.Helper()
	volumes = make(map[string]*harness.Volume)
	c = harness.NewCluster(t, func(id string) string {
		volumes[id] = harness.NewTmpfs(t, "24m")
		return volumes[id].Dir
	})
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	return c, volumes
}

// TestRecoverIsRejectedOnAFullDisk tries to force a new cluster from the last of three members
// while its disk is full. The member rejects the request and still serves lookups. The request
// succeeds once space is freed.
func TestRecoverIsRejectedOnAFullDisk(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	last := c.Nodes[0]
	harness.MustSend(t, "POST", last.HTTP, "/topic/create?topic=orders", "")
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	free := volumes[last.ID].Fill()
	recover := func() (code int, output string) {
		code, stdout, stderr := harness.NSQCtl(t, []string{last.HTTP}, "cluster", "recover", "--yes")
		return code, stdout + stderr
	}
	if code, output := recover(); code != 1 || !strings.Contains(output, "NO_ROOM: not enough disk space for a snapshot") || !strings.Contains(output, "free disk space in that member's --data-path") {
		t.Errorf("on a full disk, nsqctl exited with %d, want 1 and NO_ROOM:\n%s", code, output)
	}
	if a, err := harness.Request("GET", last.HTTP, "/lookup?topic=orders", ""); err != nil || a.Status != http.StatusOK {
		t.Errorf("a lookup after the rejected recovery returned %v, %v; want status 200", a, err)
	}
	free()
	if code, output := recover(); code != 0 {
		t.Errorf("with free space, nsqctl exited with %d, want 0:\n%s", code, output)
	}
}

// TestPowerCutLosesNoAcknowledgedTopic cuts the power of all three hosts under load, which discards
// unsynced data. As a control, the same members then run without fsync and must lose acknowledged
// topics.
func TestPowerCutLosesNoAcknowledgedTopic(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd stores no data")
	}
	t.Parallel()
	volumes := make(map[string]*harness.Volume)
	c := harness.NewCluster(t, func(id string) string {
		volumes[id] = harness.NewExt4(t)
		return filepath.Join(volumes[id].Dir, "data")
	})
	for _, n := range c.Nodes {
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	var acknowledged []string
	for round := range 2 {
		topics := cutUnderLoad(t, c, volumes, fmt.Sprint("cut-", round))
		begun := time.Now()
		for _, n := range c.Nodes {
			n.MustStart()
		}
		c.WaitReady(c.Nodes...)
		acknowledged = append(acknowledged, topics...)
		harness.Eventually(t, harness.ReadyTimeout, "no acknowledged topic is lost", harness.NothingLost(c.Nodes, acknowledged))
		t.Logf("power cut: none of %d acknowledged topics lost; ready again after %v", len(acknowledged), time.Since(begun).Round(time.Millisecond))
	}

	// The control runs without fsync.
	for _, n := range c.Nodes {
		n.MustStop()
		synced := n.Args
		n.Bin, n.Args = os.Args[0], append([]string{harness.WithoutSync, n.Bin}, synced...)
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	for try := range harness.ControlTries {
		topics := cutUnderLoad(t, c, volumes, fmt.Sprint("unsynced-", try))
		for _, n := range c.Nodes {
			n.MustStart()
		}
		lost, noticed := 0, false
		harness.Eventually(t, harness.ReadyTimeout, "the loss is measured or detected", func() error {
			for _, n := range c.Nodes {
				if err := n.Alive(); err != nil && strings.Contains(err.Error(), "this member has applied") {
					noticed = true
					return nil
				}
			}
			missing, err := harness.MissingTopics(c.Nodes[0], topics)
			lost = len(missing)
			return err
		})
		t.Logf("power cut without fsync: %d of %d acknowledged topics lost; detected by a member: %v", lost, len(topics), noticed)
		if lost > 0 || noticed {
			return
		}
	}
	t.Error("the members lost nothing without fsync, so the simulated power cut has no effect")
}

// cutUnderLoad cuts the power of all members while topics are created, and restores it. The members
// are down afterwards. It returns the acknowledged topics.
func cutUnderLoad(t *testing.T, c *harness.Cluster, volumes map[string]*harness.Volume, name string) []string {
	t.Helper()
	l := harness.StartLoad(t, name, c.Nodes)
	l.AwaitMore(300, harness.ReadyTimeout)
	for _, n := range c.Nodes {
		n.Halt()
	}
	for _, n := range c.Nodes {
		if err := volumes[n.ID].CutPower(); err != nil {
			t.Skipf("needs ext4: %v", err)
		}
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	topics := l.End()
	for _, n := range c.Nodes {
		if err := volumes[n.ID].RestorePower(); err != nil {
			t.Fatal(err)
		}
	}
	return topics
}

// TestNSQDReclaimsFinishedMessagesOnAFullDisk fills the disk of an nsqd after all messages of one
// topic are finished. Another topic can then use their space.
func TestNSQDReclaimsFinishedMessagesOnAFullDisk(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	v := harness.NewTmpfs(t, "16m")
	d := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + v.Dir, harness.Unsynced, "--mem-queue-size=0"})
	d.CreateTopic("read")
	d.CreateChannel("read", "c")
	const messages = 5 // nsqd frees 1 MiB or more by itself, and Fill would then take that space
	for i := range messages {
		d.Publish("read", fmt.Sprint(i)+strings.Repeat("x", 100<<10))
	}
	if got := harness.Consume(t, d.TCP, "read", "c", messages, harness.PropagationTimeout); len(got) != messages {
		t.Fatalf("received %d messages, want %d", len(got), messages)
	}
	harness.AwaitDrained(t, d, "read", "c")
	harness.Eventually(t, harness.PropagationTimeout, "the queue's metadata records a depth of 0", func() error {
		return harness.WantStoredDepth(v.Dir, "read:c", 0)
	})
	v.Fill()
	harness.Eventually(t, harness.PropagationTimeout, "a publish to another topic succeeds", func() error {
		a, err := harness.Request("POST", d.HTTP, "/pub?topic=other", "message")
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		return err
	})
}
