package compat

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
	"nsqraft/interop/internal/releases"
)

// tooOld is a release whose members and replicating nsqds the current version refuses.
const tooOld = "0.4.0"

// The members are upgraded first. The nsqds run throughout, and the primary has a backlog.
func TestDaemonsOf040AreRefusedAndKeepTheirData(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	oldBin := func(program string) string { return harness.ReleasedBin(t, releases.Commit(tooOld), program) }
	c := harness.NewCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) })
	for _, n := range c.Nodes {
		n.Bin = oldBin("nsqlookupd")
		n.MustStart()
	}
	c.WaitReady(c.Nodes...)
	harness.MustSend(t, "POST", c.Nodes[0].HTTP, "/topic/create?topic=declared", "")

	replica := harness.StartNSQDBinary(t, oldBin("nsqd"), nil, harness.TCPAddrs(c.Nodes)...)
	primary := harness.StartNSQDBinary(t, oldBin("nsqd"), []string{"--copies=2", "--copies-required=2", "--takeover-after=1h"}, harness.TCPAddrs(c.Nodes)...)
	primary.CreateQueues("orders/billing")
	harness.Eventually(t, harness.ReadyTimeout, "the replica is in sync", primary.ReportsReplication("Own:{Complete:true"))
	bodies := []string{"order-0", "order-1", "order-2"}
	harness.MustSend(t, "POST", primary.HTTP, "/mpub?topic=orders", strings.Join(bodies, "\n"))

	refuseToStartBesideOldMembers(t, c)
	refuseAReturningOldMember(t, c)
	harness.Eventually(t, harness.ReadyTimeout, "no topic is lost", harness.NothingLost(c.Nodes, []string{"declared", "orders", "meanwhile"}))

	refuseOldReplicas(t, c)
	refuseAnOldPrimary(t, primary, replica)
	restartUpgraded(primary)
	harness.Eventually(t, harness.ReadyTimeout, "the upgraded nsqds are in sync", primary.ReportsReplication("Own:{Complete:true"))
	for _, d := range []*harness.NSQD{primary, replica} { // the replica has queued the messages of its old copy
		wantDeliveredOnce(t, d, "orders", "billing", bodies)
	}
}

// refuseToStartBesideOldMembers tries a rolling upgrade. The old version then still opens that member's data.
func refuseToStartBesideOldMembers(t *testing.T, c *harness.Cluster) {
	n, old := c.Nodes[0], c.Nodes[0].Bin
	n.MustStop()
	n.Bin = harness.NSQRaftBin("nsqlookupd")
	n.MustStart()
	n.WantExit(1)
	awaitLogged(n.Process, memberRefusal("n[23]"))

	n.Bin = old
	n.MustStart()
	c.WaitReady(c.Nodes...)
}

// refuseAReturningOldMember stops all members, and at first upgrades only two of them.
func refuseAReturningOldMember(t *testing.T, c *harness.Cluster) {
	upgraded, last := c.Nodes[:2], c.Nodes[2]
	for _, n := range c.Nodes {
		n.MustStop()
	}
	for _, n := range upgraded {
		n.Bin = harness.NSQRaftBin("nsqlookupd")
		n.MustStart()
	}
	c.WaitReady(upgraded...)
	harness.MustSend(t, "POST", upgraded[0].HTTP, "/topic/create?topic=meanwhile", "")

	last.MustStart()
	for _, n := range []*harness.Node{c.LeaderOf(upgraded...), last} {
		awaitLogged(n.Process, memberRefusal(last.ID))
	}

	last.MustStop() // fails if the member has crashed
	last.Bin = harness.NSQRaftBin("nsqlookupd")
	last.MustStart()
	c.WaitHealthy()
}

// refuseOldReplicas starts a current primary while all other nsqds are too old.
func refuseOldReplicas(t *testing.T, c *harness.Cluster) {
	d := harness.StartNSQDWith(t, "ours", []string{"--copies=2", "--copies-disk-percent=0"}, harness.TCPAddrs(c.Nodes)...)
	awaitLogged(d.Process, nsqdRefusal(`127\.0\.0\.1:\d+`))
	wantPublishRefused(t, d)
	d.MustStop()
}

// refuseAnOldPrimary upgrades only the replica.
func refuseAnOldPrimary(t *testing.T, primary, replica *harness.NSQD) {
	restartUpgraded(replica)
	for _, d := range []*harness.NSQD{primary, replica} {
		awaitLogged(d.Process, nsqdRefusal(`127\.0\.0\.1 \(copies\.id \w+\)`))
	}
	wantPublishRefused(t, primary)
}

func memberRefusal(id string) string {
	return "member " + id + " runs version .*" + regexp.QuoteMeta(tooOld) + `, which is too old.*upgrade every member that is this old to 0\.12\.0 first`
}

func nsqdRefusal(address string) string {
	return "the nsqd at " + address + ` uses a replication protocol from before version 0\.7\.0: upgrade it.*0\.12\.0`
}

func restartUpgraded(d *harness.NSQD) {
	d.T.Helper()
	d.MustStop() // fails if the nsqd has crashed
	d.Bin = harness.NSQRaftBin("nsqd")
	d.MustStart()
	harness.AwaitPing(d.T, d.Process, d.HTTP)
}

// wantPublishRefused publishes to a topic of its own, because an nsqd may keep a refused message.
func wantPublishRefused(t *testing.T, d *harness.NSQD) {
	t.Helper()
	if r, err := harness.Request("POST", d.HTTP, "/pub?topic=refused", "x"); err != nil || r.Status < http.StatusInternalServerError {
		t.Errorf("without a replica, a publish to %s returns %d %s, %v", d.Name, r.Status, r.Body, err)
	}
}

// awaitLogged waits until a line of the process's log matches pattern.
func awaitLogged(p *harness.Process, pattern string) {
	p.T.Helper()
	line := regexp.MustCompile(pattern)
	harness.Eventually(p.T, harness.ReadyTimeout, p.Name+" logs the refusal", func() error {
		log, err := os.ReadFile(p.Log)
		if err == nil && !line.Match(log) {
			err = fmt.Errorf("no line matches %s", pattern)
		}
		return err
	})
}
