//go:build long

package compat

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestPolicyUpgradeRequiresAllMembers tries to set a policy at each step of a rolling upgrade from
// a version without policies. An upstream nsqd is registered throughout.
func TestPolicyUpgradeRequiresAllMembers(t *testing.T) {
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
	const set = "policy set orders --channel=backlog --max-depth=100 --yes"
	limit := harness.Policy{Topic: "orders", Channel: "backlog", MaxDepth: 100, Overflow: "reject"}

	for i, leader := range []*harness.Node{members[2], members[2], members[0]} {
		c.lookupds.Lead(leader)
		if code, output := nsqctl(set); code != 1 || !strings.Contains(output, "upgrade") {
			t.Errorf("with %d upgraded members, nsqctl exits with %d; want 1 and advice to upgrade in:\n%s", i, code, output)
		} else {
			t.Log(output)
		}
		if err := harness.HasPolicies(harness.HTTPAddrs(members[:i]))(); err != nil {
			t.Error(err)
		}
		n := members[i]
		n.MustStop()
		n.Bin = harness.NSQRaftBin("nsqlookupd")
		n.MustStart()
		c.lookupds.WaitHealthy()
	}

	awaitRegistered := func() {
		t.Helper()
		harness.Eventually(t, harness.ReadyTimeout, "all nsqds are registered",
			harness.Listed(harness.HTTPAddrs(members), "orders", first.HTTP, second.HTTP, upstream.HTTP))
	}
	wantNotEnforcing := func(want ...*harness.NSQD) {
		t.Helper()
		awaitRegistered()
		_, output := nsqctl("policy show orders")
		for _, d := range []*harness.NSQD{first.NSQD, second.NSQD, upstream} {
			listed := regexp.MustCompile(regexp.QuoteMeta(d.HTTP) + ` +unsupported`).MatchString(output)
			if listed != slices.Contains(want, d) {
				t.Errorf("%s is listed as unsupported: %t, in:\n%s", d.HTTP, listed, output)
			}
		}
	}
	awaitRegistered()
	if code, output := nsqctl(set); code != 4 || !strings.Contains(output, upstream.HTTP) {
		t.Fatalf("with old nsqds, nsqctl exits with %d; want 4 and %s in:\n%s", code, upstream.HTTP, output)
	}
	wantNotEnforcing(first.NSQD, second.NSQD, upstream)

	first.upgrade()
	harness.Eventually(t, harness.ReadyTimeout, "the upgraded nsqd has the policy", harness.HasPolicies([]string{first.HTTP}, limit))
	wantNotEnforcing(second.NSQD, upstream)
	if c.publish(first, "refused", 1) {
		t.Error("the upgraded nsqd accepts a message beyond the limit")
	}
	c.mustPublish(second, "beyond the limit", 100)

	// The limit must not cost the messages that an old primary has acknowledged.
	c.awaitReplicated()
	c.destroy(second)
	second.Bin = harness.NSQRaftBin("nsqd")
	second.replace()
	c.lookupds.AwaitPolicies(second.NSQD)
	wantNotEnforcing(upstream)
	c.wantBacklogOnce()
	harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.lookupds.Agree)
}
