//go:build long

package compat

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestPolicyUpgradeKeepsEnforcing changes a policy at each step of a rolling upgrade. The nsqds of both versions
// enforce it. An upstream nsqd is registered throughout.
func TestPolicyUpgradeKeepsEnforcing(t *testing.T) {
	flags := []string{"--copies=2"}
	c := startMixed(t, flags, flags)
	first, second, members := c.nsqds[0], c.nsqds[1], c.lookupds.Nodes
	upstream := harness.StartNSQD(t, harness.TCPAddrs(members)...)
	upstream.CreateQueues("orders/backlog")
	for _, d := range c.nsqds {
		c.mustPublish(d, "before", 100)
	}
	nsqctl := func(command string) (code int, output string) {
		code, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(members), strings.Fields(command)...)
		return code, stdout + stderr
	}

	limit := harness.Policy{Topic: "orders", Channel: "backlog", MaxDepth: 100, Overflow: "reject"}
	lowerTheLimit := func() {
		t.Helper()
		limit.MaxDepth--
		harness.Eventually(t, harness.ReadyTimeout, "all nsqds are registered",
			harness.Listed(harness.HTTPAddrs(members), "orders", first.HTTP, second.HTTP, upstream.HTTP))
		code, output := nsqctl(fmt.Sprint("policy set orders --channel=backlog --yes --timeout=30s --max-depth=", limit.MaxDepth))
		if code != 4 || !strings.Contains(output, upstream.HTTP) {
			t.Fatalf("with an upstream nsqd, nsqctl exits with %d; want 4 and %s in:\n%s", code, upstream.HTTP, output)
		}
		harness.Eventually(t, harness.ReadyTimeout, "all daemons have the policy",
			harness.HasPolicies(append(harness.HTTPAddrs(members), first.HTTP, second.HTTP), limit))

		_, output = nsqctl("policy show orders")
		for _, d := range []*harness.NSQD{first.NSQD, second.NSQD, upstream} {
			listed := regexp.MustCompile(regexp.QuoteMeta(d.HTTP) + ` +unsupported`).MatchString(output)
			if listed != (d == upstream) {
				t.Errorf("%s is listed as unsupported: %t, in:\n%s", d.HTTP, listed, output)
			}
		}
		for _, d := range c.nsqds {
			if c.publish(d, "refused", 1) {
				t.Errorf("%s accepts a message beyond the limit", d.Name)
			}
		}
	}

	for i, leader := range []*harness.Node{members[2], members[2], members[0]} {
		c.lookupds.Lead(leader)
		lowerTheLimit()
		n := members[i]
		n.MustStop()
		n.Bin = harness.NSQRaftBin("nsqlookupd")
		n.MustStart()
		c.lookupds.WaitHealthy()
	}
	first.upgrade()
	c.awaitReplicated()
	lowerTheLimit()

	// The limit must not cost the messages that a primary of the previous release has acknowledged.
	c.destroy(second)
	c.wantBacklogOnce()
	harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.lookupds.Agree)
}
