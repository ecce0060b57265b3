//go:build long

package compat

import (
	"fmt"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// startLoad gives each nsqd a backlog. It then publishes to all nsqds until stop is called, and
// consumes the channel "live" until the test ends.
func (c *mixedCluster) startLoad() (stop func()) {
	c.t.Helper()
	return c.startLoadOf(func(d *mixedNSQD, round int) { c.publish(d, fmt.Sprint(round), 10) })
}

// startLoadOf is startLoad with the given publisher, whose bodies must start with the nsqd's HTTP address.
func (c *mixedCluster) startLoadOf(publish func(d *mixedNSQD, round int)) (stop func()) {
	c.t.Helper()
	for _, d := range c.nsqds {
		c.mustPublish(d, "first", 2000)
	}
	c.consume("live")
	stop = c.repeat(publish)
	c.awaitLoad()
	return stop
}

// awaitLoad waits until each running nsqd has acknowledged further messages, and the last of them
// has been consumed.
func (c *mixedCluster) awaitLoad() {
	c.t.Helper()
	c.mu.Lock()
	from := len(c.acked)
	c.mu.Unlock()
	for _, d := range c.running() {
		harness.Eventually(c.t, harness.ReadyTimeout, d.Name+" carries the load", func() error {
			c.mu.Lock()
			defer c.mu.Unlock()
			consumed := 0
			for _, body := range c.acked[from:] {
				if strings.HasPrefix(body, d.HTTP) && c.received["live"][body] > 0 {
					consumed++
				}
			}
			if consumed < 200 {
				return fmt.Errorf("%d of its new messages were consumed", consumed)
			}
			return nil
		})
	}
}

// settle waits until each running nsqd is replicated and stores no outdated copy, which would be
// delivered in a failover too.
func (c *mixedCluster) settle() {
	c.t.Helper()
	for _, d := range c.running() {
		d.await("is replicated and stores only current copies", func(s copiesStatus) bool { return replicated(s) && onlyCurrent(s) })
	}
}

// wantNoLoss checks both channels after startLoad. The channel "backlog" had no consumer, so it
// must have no duplicates. In "live", a restart or failover repeats the most recent deliveries.
func (c *mixedCluster) wantNoLoss() {
	c.t.Helper()
	c.wantBacklogOnce()
	c.wantAll("live", 1500)
}

// TestReplicationUpgradeUnderLoad replaces one program at a time. One nsqd is then
// destroyed, so that its messages come from its replica.
func TestReplicationUpgradeUnderLoad(t *testing.T) {
	for _, tt := range []struct {
		name, flags   string
		lookupdsFirst bool
	}{
		{"nsqlookupds first", "--copies-required=1", true},
		{"nsqlookupds first, with two copies required", "--copies-required=2", true},
		{"nsqlookupds first, with synced publishes", "--sync-every=1", true},
		{"nsqlookupds first, with unsynced publishes", harness.Unsynced, true},
		{"nsqds first", "--copies-required=2", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			flags := []string{"--copies=2", tt.flags}
			c := startMixed(t, flags, flags, flags)
			stop := c.startLoad()
			if tt.lookupdsFirst {
				c.upgradeLookupds()
			}
			for _, d := range c.nsqds {
				d.upgrade()
				c.awaitReplicated()
				c.awaitLoad()
			}
			if !tt.lookupdsFirst {
				c.upgradeLookupds()
				c.awaitLoad()
			}
			stop()
			c.settle()
			c.destroy(c.nsqds[0])
			c.wantNoLoss()
		})
	}
}

// TestReplicationUpgradeWithMixedVersions removes a primary under load while its replica runs
// the other version. The primary requires two copies, so no timing excuses a loss.
func TestReplicationUpgradeWithMixedVersions(t *testing.T) {
	const primary, replica = 0, 1
	for pair, upgraded := range map[string]int{"new primary, old replica": primary, "old primary, new replica": replica} {
		for event, remove := range map[string]func(*mixedCluster, *mixedNSQD){
			"host loss": (*mixedCluster).destroy,
			"hand-over": func(c *mixedCluster, d *mixedNSQD) {
				harness.MustSend(c.t, "PUT", d.HTTP, "/config/drain", "hand-over")
				d.WantExit(0)
			},
			"crash, failover and return": func(c *mixedCluster, d *mixedNSQD) {
				d.Kill()
				c.nsqds[replica].await("has completed the failover", storesNoCopy)
				d.restart(d.Bin)
				c.settle()
			},
		} {
			t.Run(pair+", "+event, func(t *testing.T) {
				flags := []string{"--copies=2", "--copies-required=2"}
				if event == "hand-over" { // a failover must not stand in for it
					flags = append(flags, "--takeover-after=0")
				}
				c := startMixed(t, flags, []string{"--copies=2", harness.ReplicaOptional})
				stop := c.startLoad()
				c.upgradeLookupds()
				c.nsqds[upgraded].upgrade()
				c.awaitLoad()
				c.settle()
				remove(c, c.nsqds[primary])
				c.awaitLoad()
				stop()
				c.wantNoLoss()
			})
		}
	}
}

// The previous release opens the queues and the copies that the current version has written.
func TestReplicationUpgradeAndRollbackUnderLoad(t *testing.T) {
	flags := []string{"--copies=2", "--copies-required=2"}
	c := startMixed(t, flags, flags)
	stop := c.startLoad()
	for _, bin := range []string{harness.NSQRaftBin("nsqd"), c.oldNSQD} {
		for _, d := range c.nsqds {
			d.restart(bin)
			c.awaitReplicated()
			c.awaitLoad()
		}
	}
	stop()
	c.settle()
	c.destroy(c.nsqds[0])
	c.wantNoLoss()
}
