//go:build long

package compat

import (
	"errors"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// A rolling upgrade from 0.5.0 refuses max-idle until the last member is upgraded. An nsqd of 0.5.0 cannot report
// its consumers, so the channels of its topics stay on all nsqds until it is upgraded too.
func TestPolicyUpgradeFrom050WithMaxIdle(t *testing.T) {
	c := startMixedAt(t, lastWithRevision0, nil, nil)
	upgraded, old, members := c.nsqds[0], c.nsqds[1], c.lookupds.Nodes
	const set = "policy set * --max-idle=1s --yes --timeout=30s"
	nsqctl := func(asked ...*harness.Node) (code int, output string) {
		code, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(asked), strings.Fields(set)...)
		return code, stdout + stderr
	}
	for i, leader := range []*harness.Node{members[2], members[2], members[0]} {
		c.lookupds.Lead(leader)
		for _, asked := range []*harness.Node{members[0], members[2]} {
			if code, output := nsqctl(asked); code != 1 || !strings.Contains(output, "upgrade") {
				t.Errorf("with %d upgraded members, nsqctl exits with %d at %s; want 1 and advice to upgrade in:\n%s", i, code, asked.ID, output)
			} else {
				t.Log(output)
			}
		}
		if err := harness.HasPolicies(harness.HTTPAddrs(members))(); err != nil {
			t.Error(err)
		}
		n := members[i]
		n.MustStop()
		n.Bin = harness.NSQRaftBin("nsqlookupd")
		n.MustStart()
		c.lookupds.WaitHealthy()
	}

	upgraded.upgrade()
	for _, d := range c.nsqds {
		c.mustPublish(d, "first", 100)
	}
	conn, err := harness.DialV2(old.TCP)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Do("SUB orders live\n"); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, harness.ReadyTimeout, "both nsqds are registered", harness.Listed(harness.HTTPAddrs(members), "orders", upgraded.HTTP, old.HTTP))
	if code, output := nsqctl(members...); code != 4 || !strings.Contains(output, old.HTTP) {
		t.Fatalf("with an old nsqd, nsqctl exits with %d; want 4 and %s in:\n%s", code, old.HTTP, output)
	}
	// Two successive expiries show that a check of the older channels has ended in between.
	gone := func(q harness.Queue) bool { return q.Name == "" }
	for _, witness := range []string{"first/unused", "second/unused"} {
		upgraded.CreateQueues(witness)
		harness.Eventually(t, 3*time.Minute, witness+" expires", func() error {
			q, err := upgraded.Queue(witness)
			if err == nil && !gone(q) {
				err = errors.New("it still exists")
			}
			return err
		})
	}
	for _, d := range c.nsqds {
		for _, name := range []string{"orders/live", "orders/backlog"} {
			if q, err := d.Queue(name); err != nil || q.Depth != 100 {
				t.Errorf("%s on %s has the state %+v, %v; want 100 messages", name, d.Name, q, err)
			}
		}
	}

	c.lookupds.MustNSQCtl("policy rm * --yes --timeout=30s") // the restart interrupts the consumer
	old.upgrade()
	c.consume("live")
	c.wantAll("live", 0)
	c.lookupds.MustNSQCtl(set)
	for _, d := range c.nsqds {
		d.AwaitQueue("orders/backlog", "expires", gone)
		if q, err := d.Queue("orders/live"); err != nil || gone(q) {
			t.Errorf("%s has lost the channel with a consumer: %v", d.Name, err)
		}
	}
}
