//go:build long

package compat

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// A mixedCluster has nsqlookupds and nsqds that start with the previous release. The topic "orders"
// has the channels "live" and "backlog".
type mixedCluster struct {
	t        *testing.T
	lookupds *harness.Cluster
	nsqds    []*mixedNSQD
	oldNSQD  string

	mu       sync.Mutex
	acked    []string
	received map[string]map[string]int // deliveries by channel and body
}

type mixedNSQD struct {
	*harness.NSQD
	data string
}

// startMixed starts a cluster of the previous release, with one nsqd for each list of flags.
func startMixed(t *testing.T, flags ...[]string) *mixedCluster {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := &mixedCluster{
		t: t, oldNSQD: previousBin(t, "nsqd"),
		lookupds: harness.NewCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) }),
		received: map[string]map[string]int{"live": {}, "backlog": {}},
	}
	for _, n := range c.lookupds.Nodes {
		n.Bin = previousBin(t, "nsqlookupd")
		n.MustStart()
	}
	c.lookupds.WaitReady(c.lookupds.Nodes...)
	for _, own := range flags {
		d := &mixedNSQD{data: t.TempDir()}
		all := append([]string{"--data-path=" + d.data, "--mem-queue-size=100", "--takeover-after=4s"}, own...)
		d.NSQD = harness.StartNSQDBinary(t, c.oldNSQD, all, harness.TCPAddrs(c.lookupds.Nodes)...)
		d.CreateTopic("orders")
		d.CreateChannel("orders", "live")
		d.CreateChannel("orders", "backlog")
		c.nsqds = append(c.nsqds, d)
	}
	c.awaitReplicated()
	return c
}

func (c *mixedCluster) upgradeLookupds() { c.replaceLookupds(harness.NSQRaftBin("nsqlookupd")) }

// replaceLookupds restarts one member at a time with the given executable.
func (c *mixedCluster) replaceLookupds(bin string) {
	for _, n := range c.lookupds.Nodes {
		n.MustStop()
		n.Bin = bin
		n.MustStart()
		c.lookupds.WaitHealthy()
	}
}

// restart stops the nsqd gracefully if it is running, and starts it with the given executable.
func (d *mixedNSQD) restart(bin string, flags ...string) {
	d.T.Helper()
	if d.Started() {
		d.MustStop()
	}
	d.Bin, d.Args = bin, append(d.Args, flags...)
	d.MustStart()
	harness.AwaitPing(d.T, d.Process, d.HTTP)
}

// replace starts a destroyed nsqd with a new disk. It has its channels from the start, because a
// publish can precede its first contact with an nsqlookupd.
func (d *mixedNSQD) replace() {
	const metadata = `{"topics":[{"name":"orders","channels":[{"name":"live"},{"name":"backlog"}]}]}`
	if err := os.WriteFile(filepath.Join(d.data, "nsqd.dat"), []byte(metadata), 0o600); err != nil {
		d.T.Fatal(err)
	}
	d.restart(d.Bin)
}

func (d *mixedNSQD) upgrade(flags ...string) { d.restart(harness.NSQRaftBin("nsqd"), flags...) }

type copiesStatus struct {
	Own *struct {
		Keeper, Problem string
		Complete        bool
	}
	Kept []struct {
		Owner, Problem string
		Connected      bool
		Messages       int
	}
}

// await waits until the nsqd's replication status satisfies ok.
func (d *mixedNSQD) await(what string, ok func(copiesStatus) bool) {
	d.T.Helper()
	harness.Eventually(d.T, harness.ReadyTimeout, d.Name+" "+what, func() error {
		var s copiesStatus
		err := harness.Get(d.HTTP, "/copies", &s)
		if err == nil && !ok(s) {
			err = fmt.Errorf("own %+v, kept %+v", s.Own, s.Kept)
		}
		return err
	})
}

func replicated(s copiesStatus) bool   { return s.Own == nil || s.Own.Complete }
func servesOne(s copiesStatus) bool    { return len(s.Kept) == 1 && s.Kept[0].Connected }
func storesNoCopy(s copiesStatus) bool { return len(s.Kept) == 0 }

func onlyCurrent(s copiesStatus) bool {
	for _, k := range s.Kept {
		if !k.Connected {
			return false
		}
	}
	return true
}

func (c *mixedCluster) running() []*mixedNSQD {
	return slices.DeleteFunc(slices.Clone(c.nsqds), func(d *mixedNSQD) bool { return !d.Started() })
}

func (c *mixedCluster) awaitReplicated() {
	c.t.Helper()
	for _, d := range c.running() {
		d.await("is replicated", replicated)
	}
}

// destroy kills the nsqd, removes its disk, and waits for the failover.
func (c *mixedCluster) destroy(d *mixedNSQD) {
	c.t.Helper()
	var s copiesStatus
	if err := harness.Get(d.HTTP, "/copies", &s); err != nil || !s.Own.Complete {
		c.t.Fatalf("before it is destroyed, %s reports %+v: %v", d.Name, s.Own, err)
	}
	replica := c.nsqds[slices.IndexFunc(c.nsqds, func(r *mixedNSQD) bool { return r.HTTP == s.Own.Keeper })]
	d.Kill()
	if err := os.RemoveAll(d.data); err != nil {
		c.t.Fatal(err)
	}
	if err := os.Mkdir(d.data, 0o700); err != nil {
		c.t.Fatal(err)
	}
	replica.await("has completed the failover", func(s copiesStatus) bool { return !strings.Contains(fmt.Sprint(s.Kept), d.HTTP) })
}

// publish sends n messages in one request, and records them if they were acknowledged.
func (c *mixedCluster) publish(d *mixedNSQD, name string, n int) bool {
	bodies := make([]string, n)
	for i := range bodies {
		bodies[i] = fmt.Sprintf("%s-%s-%-80d", d.HTTP, name, i)
	}
	a, err := harness.Request("POST", d.HTTP, "/mpub?topic=orders", strings.Join(bodies, "\n"))
	if err != nil || a.Status != http.StatusOK {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.acked = append(c.acked, bodies...)
	return true
}

func (c *mixedCluster) mustPublish(d *mixedNSQD, name string, n int) {
	c.t.Helper()
	if !c.publish(d, name, n) {
		c.t.Fatalf("%s refused the messages %q", d.Name, name)
	}
}

// repeat calls f for each nsqd, again and again, until stop is called or the test ends.
func (c *mixedCluster) repeat(f func(d *mixedNSQD, round int)) (stop func()) {
	done := make(chan struct{})
	var all sync.WaitGroup
	for _, d := range c.nsqds {
		all.Go(func() {
			for round := 0; ; round++ {
				select {
				case <-time.After(20 * time.Millisecond):
					f(d, round)
				case <-done:
					return
				}
			}
		})
	}
	stop = sync.OnceFunc(func() { close(done); all.Wait() })
	c.t.Cleanup(stop)
	return stop
}

// consume finishes the messages of a channel on all nsqds, until the test ends.
func (c *mixedCluster) consume(channel string) {
	c.repeat(func(d *mixedNSQD, _ int) {
		conn, err := harness.DialV2(d.TCP)
		if err != nil {
			return
		}
		defer conn.Close()
		if conn.Do("SUB orders "+channel+"\n") != nil {
			return
		}
		io.WriteString(conn, "RDY 50\n") // an error also fails the next read
		defer context.AfterFunc(c.t.Context(), func() { conn.Close() })()
		for {
			f, err := conn.Next(time.Minute)
			if err != nil {
				return
			}
			if _, _, id, body, err := f.Message(); err == nil {
				c.mu.Lock()
				c.received[channel][body]++
				c.mu.Unlock()
				io.WriteString(conn, "FIN "+id+"\n")
			}
		}
	})
}

// wantAll waits until the channel, which is being consumed, is empty. It checks that every
// acknowledged message has arrived, and that there were at most the given number of duplicates.
func (c *mixedCluster) wantAll(channel string, duplicates int) {
	c.t.Helper()
	harness.Eventually(c.t, harness.ReadyTimeout, "nothing is lost in channel "+channel, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if lost := slices.DeleteFunc(slices.Clone(c.acked), func(b string) bool { return c.received[channel][b] > 0 }); len(lost) > 0 {
			return fmt.Errorf("%d of %d messages are missing, such as %s", len(lost), len(c.acked), lost[0])
		}
		return nil
	})
	for _, d := range c.running() {
		harness.AwaitDrained(c.t, d.NSQD, "orders", channel)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	repeated := 0
	for _, n := range c.received[channel] {
		repeated += n - 1
	}
	c.t.Logf("channel %s: %d messages, %d duplicates", channel, len(c.acked), repeated)
	if repeated > duplicates {
		c.t.Errorf("channel %s has %d duplicates, want at most %d", channel, repeated, duplicates)
	}
}

func (c *mixedCluster) wantBacklogOnce() {
	c.t.Helper()
	c.consume("backlog")
	c.wantAll("backlog", 0)
}

// TestReplicationUpgradeUnderLoadLosesNoMessage upgrades a cluster under load. One nsqd is
// destroyed in the mixed state, and another one at the end.
func TestReplicationUpgradeUnderLoadLosesNoMessage(t *testing.T) {
	for _, tt := range []struct {
		name          string
		required      string
		after, victim int // the victim is destroyed after the nsqd with the index after is upgraded
	}{
		{"an old primary with an upgraded replica is lost", "1", 1, 2},
		{"an upgraded primary with an old replica is lost", "2", 0, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			flags := []string{"--copies=2", "--copies-required=" + tt.required}
			c := startMixed(t, flags, flags, flags)
			for _, d := range c.nsqds {
				c.mustPublish(d, "first", 5000)
			}
			c.consume("live")
			stopPublishing := c.repeat(func(d *mixedNSQD, round int) { c.publish(d, fmt.Sprint(round), 2) })
			c.upgradeLookupds()
			for i, d := range c.nsqds {
				d.upgrade()
				c.awaitReplicated()
				c.mustPublish(d, "upgraded", 100)
				if victim := c.nsqds[tt.victim]; i == tt.after {
					c.destroy(victim)
					victim.replace()
					c.awaitReplicated()
				}
			}
			c.settle()
			c.destroy(c.nsqds[1])
			stopPublishing()
			c.consume("backlog")
			c.wantAll("backlog", 100)
			c.wantAll("live", 1500)
		})
	}
}

var primaryAndReplica = [][]string{{"--copies=2"}, {"--copies=1"}}

func bytesIn(t *testing.T, dir string) (total int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if err == nil {
			total += info.Size()
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return total
}

func TestReplicationUpgradeKeepsTheCopy(t *testing.T) {
	c := startMixed(t, primaryAndReplica...)
	primary, replica := c.nsqds[0], c.nsqds[1]
	c.mustPublish(primary, "first", 5000)
	c.upgradeLookupds()
	primary.MustStop()
	replica.upgrade()
	before := bytesIn(t, filepath.Join(replica.data, "replicas"))
	primary.upgrade()
	c.awaitReplicated()
	if after := bytesIn(t, filepath.Join(replica.data, "replicas")); after > before*5/4 {
		t.Errorf("the copy has grown from %d to %d bytes; was it sent again?", before, after)
	}
	c.destroy(primary)
	c.wantBacklogOnce()
}

// A primary that returns upgraded does not deliver the messages that have failed over to its
// replica.
func TestReplicationUpgradeAfterFailover(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		t.Run(fmt.Sprint("replica upgraded=", upgraded), func(t *testing.T) {
			c := startMixed(t, []string{"--copies=2", "--mem-queue-size=0", "--sync-every=1"}, nil)
			primary, replica := c.nsqds[0], c.nsqds[1]
			c.mustPublish(primary, "first", 500)
			primary.AwaitOrders(500, "backlog")
			c.upgradeLookupds()
			primary.Kill()
			replica.await("has completed the failover", storesNoCopy)
			if upgraded {
				replica.upgrade()
			}
			primary.upgrade()
			c.awaitReplicated()
			primary.upgrade() // the finishes must outlast a restart
			c.awaitReplicated()
			c.wantBacklogOnce()
		})
	}
}

// The upgraded primary recovers the messages that a power failure has cost it from a replica of the previous release.
func TestReplicationUpgradeAfterPowerFailure(t *testing.T) {
	c := startMixed(t, []string{"--copies=2", "--takeover-after=1h"}, nil)
	primary := c.nsqds[0]
	if _, err := os.Stat("/proc/sys/kernel/random/boot_id"); err != nil {
		t.Skip("this system has no boot IDs")
	}
	c.mustPublish(primary, "first", 500)
	c.upgradeLookupds()
	primary.Kill()
	files, _ := filepath.Glob(filepath.Join(primary.data, "*.diskqueue.*"))
	for _, file := range files {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(primary.data, "copies.boot"), []byte("an earlier boot"), 0o600); err != nil {
		t.Fatal(err)
	}
	primary.upgrade()
	c.awaitReplicated()
	c.wantBacklogOnce()
}

func TestReplicationUpgradeHandsOverToAnOldReplica(t *testing.T) {
	c := startMixed(t, primaryAndReplica...)
	primary := c.nsqds[0]
	c.upgradeLookupds()
	primary.upgrade("--takeover-after=1h")
	c.awaitReplicated()
	c.mustPublish(primary, "first", 500)
	harness.MustSend(t, "PUT", primary.HTTP, "/config/drain", "hand-over")
	primary.WantExit(0)
	c.wantBacklogOnce()
}

func TestReplicationUpgradeInheritsAnOldCopy(t *testing.T) {
	c := startMixed(t, primaryAndReplica...)
	primary, replica := c.nsqds[0], c.nsqds[1]
	c.mustPublish(primary, "first", 500)
	c.upgradeLookupds()
	primary.MustStop()
	successor := &mixedNSQD{NSQD: harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.lookupds.Nodes)...)}
	c.nsqds = append(c.nsqds, successor)
	replica.upgrade("--copies=2")
	c.awaitReplicated()
	harness.MustSend(t, "PUT", replica.HTTP, "/config/drain", "hand-over")
	replica.WantExit(0)
	c.wantBacklogOnce()
}

func TestReplicationUpgradeToOneCopy(t *testing.T) {
	c := startMixed(t, primaryAndReplica...)
	primary, replica := c.nsqds[0], c.nsqds[1]
	c.mustPublish(primary, "first", 500)
	c.upgradeLookupds()
	primary.MustStop()
	replica.upgrade()
	primary.upgrade("--copies=1")
	replica.await("has deleted its copy", storesNoCopy)
	c.wantBacklogOnce()
}

func TestReplicationUpgradeWithOldLookupds(t *testing.T) {
	for _, upgraded := range []bool{false, true} {
		t.Run(fmt.Sprint("upgraded last=", upgraded), func(t *testing.T) {
			c := startMixed(t, []string{"--copies=2", "--copies-required=2"}, nil)
			primary, replica := c.nsqds[0], c.nsqds[1]
			c.mustPublish(primary, "first", 500)
			primary.upgrade()
			replica.upgrade()
			replica.await("serves its primary", servesOne)
			c.awaitReplicated()
			c.mustPublish(primary, "second", 500)
			if upgraded {
				c.upgradeLookupds()
				c.awaitReplicated()
			}
			c.destroy(primary)
			c.wantBacklogOnce()
		})
	}
}

// A rollback keeps the primary's messages and their copy.
func TestReplicationUpgradeAndRollback(t *testing.T) {
	c := startMixed(t, primaryAndReplica...)
	primary, replica := c.nsqds[0], c.nsqds[1]
	c.upgradeLookupds()
	replica.upgrade()
	primary.upgrade()
	c.awaitReplicated()
	c.mustPublish(primary, "first", 500)
	primary.restart(c.oldNSQD)
	c.awaitReplicated()
	replica.restart(c.oldNSQD)
	replica.await("serves its primary", servesOne)
	c.awaitReplicated()
	c.destroy(primary)
	c.wantBacklogOnce()
}
