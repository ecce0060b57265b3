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

// TestFullDisk fills the disk of the leader, then of a follower. The others go on;
// the node says why it does not; when there is room again it is soon up to date,
// by itself or, if it has ended, when it is started again as a supervisor would.
func TestFullDisk(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
	}
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	var acknowledged []string
	var first *harness.Node
	for _, which := range []string{"leader", "follower"} {
		victim := c.Leader()
		if which == "follower" {
			// One that has not said it yet: a line is not repeated within half a minute.
			victim = slices.DeleteFunc(c.Without(victim), func(n *harness.Node) bool { return n == first })[0]
		}
		first = victim
		survivors := c.Without(victim)
		w := harness.StartWatch(t, survivors, "/ping", false, func(harness.Answer) error { return nil })
		l := harness.StartLoad(t, "full-"+which, survivors)
		l.AwaitMore(50, harness.ReadyTimeout)
		begun := victim.LogSize()
		free := volumes[victim.ID].Fill()
		filled := time.Now()
		harness.Eventually(t, harness.ReadyTimeout, which+" says why it cannot go on", victim.Logs(harness.NoSpace, begun))
		said := time.Since(filled)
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
		harness.Eventually(t, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(c.Nodes, acknowledged))
		w.Stop(1)
		t.Logf("disk of the %s full: it says so after %v; longest gap in %d acknowledgements %v; ended: %v; up to date %v after there was room",
			which, said.Round(time.Millisecond), len(l.Topics), l.Gap(filled).Round(time.Millisecond), ended, time.Since(freed).Round(time.Millisecond))
	}
}

// TestFullDisks fills the disks of all three. Nothing more is acknowledged, lookups
// go on on every node that runs, and all recover when there is room.
func TestFullDisks(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
	}
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	l := harness.StartLoad(t, "all-full", c.Nodes)
	l.AwaitMore(50, harness.ReadyTimeout)
	var frees []func()
	for _, n := range c.Nodes {
		frees = append(frees, volumes[n.ID].Fill())
	}
	harness.Eventually(t, harness.ReadyTimeout, "acknowledgements end", func() error {
		before := l.Count()
		time.Sleep(500 * time.Millisecond)
		if n := l.Count() - before; n > 0 {
			return fmt.Errorf("%d more", n)
		}
		return nil
	})
	// The leader says it at the next write; another when it is elected instead.
	harness.Eventually(t, harness.ReadyTimeout, "two nodes say why", func() error {
		said := 0
		for _, n := range c.Nodes {
			if n.Logs(harness.NoSpace, 0)() == nil {
				said++
			}
		}
		if said < 2 {
			return fmt.Errorf("only %d", said)
		}
		return nil
	})
	for _, free := range frees {
		free()
	}
	freed := time.Now()
	for _, n := range c.Nodes {
		if n.Alive() != nil {
			t.Logf("%s ended: %s", n.ID, host.Tail(n.Log, 2))
			n.Kill()
			n.MustStart()
		}
	}
	c.WaitReady(c.Nodes...)
	l.AwaitMore(50, harness.ReadyTimeout)
	t.Logf("all disks full: acknowledgements again %v after there was room", time.Since(freed).Round(time.Millisecond))
	acknowledged := l.End()
	harness.Eventually(t, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(c.Nodes, acknowledged))
}

// startOnSmallDisks starts a cluster of which each member has a file system of its own, by node id.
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

// TestRecoverWithoutRoom asks the last of three to go on alone while its disk is full: it refuses, and
// answers lookups as before, until there is room.
func TestRecoverWithoutRoom(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	c, volumes := startOnSmallDisks(t)
	last := c.Nodes[0]
	harness.MustSend(t, "POST", last.HTTP, "/topic/create?topic=orders", "")
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	free := volumes[last.ID].Fill()
	recover := func() (code int, said string) {
		code, stdout, stderr := harness.NSQCtl(t, []string{last.HTTP}, "cluster", "recover", "--yes")
		return code, stdout + stderr
	}
	if code, said := recover(); code != 1 || !strings.Contains(said, "NO_ROOM: not enough disk space for a snapshot") || !strings.Contains(said, "free disk space in that member's --data-path") {
		t.Errorf("without room: code %d\n%s", code, said)
	}
	if a, err := harness.Request("GET", last.HTTP, "/lookup?topic=orders", ""); err != nil || a.Status != http.StatusOK {
		t.Errorf("a lookup after that: %v, %v", a, err)
	}
	free()
	if code, said := recover(); code != 0 {
		t.Errorf("with room: code %d\n%s", code, said)
	}
}

// TestPowerCut cuts the power of all three machines under load: what had not been
// synced is gone. Nothing acknowledged may be among it. The same nodes without sync
// are the check on the check: they must be seen to lose acknowledged topics.
func TestPowerCut(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock nsqlookupd has no disk")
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
		harness.Eventually(t, harness.ReadyTimeout, "nothing acknowledged is lost", harness.NothingLost(c.Nodes, acknowledged))
		t.Logf("power cut: none of %d acknowledged topics lost; ready again after %v", len(acknowledged), time.Since(begun).Round(time.Millisecond))
	}

	// From here on without sync.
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
		harness.Eventually(t, harness.ReadyTimeout, "it shows what was lost", func() error {
			for _, n := range c.Nodes {
				if err := n.Alive(); err != nil && strings.Contains(err.Error(), "this member has applied") {
					noticed = true
					return nil
				}
			}
			missing, err := harness.LostAt(c.Nodes[0], topics)
			lost = len(missing)
			return err
		})
		t.Logf("power cut without sync: %d of %d acknowledged topics lost; a node has noticed: %v", lost, len(topics), noticed)
		if lost > 0 || noticed {
			return
		}
	}
	t.Error("nodes that do not sync lost nothing: the cut cuts nothing")
}

// cutUnderLoad cuts the power of all nodes while topics are created, and gives it
// back; the nodes are down afterwards. It returns the acknowledged topics.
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

// TestAFullDiskIsFreedOfWhatWasRead fills the disk of an nsqd on which one topic has messages that
// all have been finished: another one gets their room.
func TestAFullDiskIsFreedOfWhatWasRead(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	v := harness.NewTmpfs(t, "16m")
	d := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + v.Dir, "--mem-queue-size=0"})
	d.CreateTopic("read")
	d.CreateChannel("read", "c")
	const messages = 100
	for i := range messages {
		d.Publish("read", fmt.Sprint(i)+strings.Repeat("x", 100<<10))
	}
	if got := harness.Consume(t, d.TCP, "read", "c", messages, harness.SeenTimeout); len(got) != messages {
		t.Fatalf("%d of %d messages came", len(got), messages)
	}
	harness.AwaitDrained(t, d, "read", "c")
	harness.Eventually(t, harness.SeenTimeout, "its positions say so, and are not written again", func() error {
		meta, err := os.ReadFile(filepath.Join(v.Dir, "read:c.diskqueue.meta.dat"))
		if err == nil && !strings.HasPrefix(string(meta), "0\n") {
			err = fmt.Errorf("they are %q", meta)
		}
		return err
	})
	v.Fill()
	harness.Eventually(t, harness.SeenTimeout, "another topic has room", func() error {
		a, err := harness.Request("POST", d.HTTP, "/pub?topic=other", "message")
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		return err
	})
}
