//go:build long

package compat

import (
	"io"
	"maps"
	"testing"

	"nsqraft/interop/internal/harness"
)

// deadLetterRound is the number of messages that one call of makeDeadLetters publishes.
const deadLetterRound = 200

// startWithDeadLetters starts a primary and its replica of the previous release, whose channel orders/live gives
// up a message after one attempt. It upgrades the nsqlookupds once the primary has dead letters.
func startWithDeadLetters(t *testing.T) (c *mixedCluster, primary, replica *mixedNSQD) {
	c = startMixed(t, []string{"--copies=2", "--copies-required=2"}, []string{"--copies=1"})
	primary, replica = c.nsqds[0], c.nsqds[1]
	c.lookupds.WaitHealthy()
	c.lookupds.MustNSQCtl("policy set orders --channel=live --max-attempts=1 --dead-letter-topic=orders.dead --yes --timeout=30s")
	c.lookupds.AwaitPolicies(primary.NSQD, replica.NSQD)
	c.makeDeadLetters(primary, "before")
	c.upgradeLookupds()
	return c, primary, replica
}

// makeDeadLetters publishes messages to the only nsqd that has any, and requeues them in the channel "live".
func (c *mixedCluster) makeDeadLetters(d *mixedNSQD, name string) {
	c.t.Helper()
	c.awaitReplicated()
	c.mustPublish(d, name, deadLetterRound)
	conn, err := harness.DialV2(d.TCP)
	if err != nil {
		c.t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Do("SUB orders live\n"); err != nil {
		c.t.Fatal(err)
	}
	io.WriteString(conn, "RDY 50\n") // an error also fails the next read
	for requeued := 0; requeued < deadLetterRound; {
		f, err := conn.Next(harness.ReadyTimeout)
		if err != nil {
			c.t.Fatal(err)
		}
		if _, _, id, _, err := f.Message(); err == nil {
			io.WriteString(conn, "REQ "+id+" 0\n")
			requeued++
		}
	}
	d.AwaitQueue("orders/live", "is empty", func(q harness.Queue) bool { return q.Unfinished() == 0 })
	d.AwaitQueue("orders.dead", "has the dead letters", func(q harness.Queue) bool { return q.Depth == len(c.acked) })
}

// awaitOriginalsFinished waits until the copy holds each message only in "backlog" and as a dead letter.
// Finishes are replicated asynchronously, so an earlier failover may deliver the originals again.
func (c *mixedCluster) awaitOriginalsFinished(replica *mixedNSQD) {
	c.t.Helper()
	replica.await("has finished the originals of the dead letters", func(s copiesStatus) bool {
		return len(s.Kept) == 1 && s.Kept[0].Messages == 2*len(c.acked)
	})
}

// wantRedriven checks the origins of the dead letters on an upgraded nsqd, and returns them to the channel
// "live". Both channels must then deliver each acknowledged message once.
func (c *mixedCluster) wantRedriven(d *mixedNSQD) {
	c.t.Helper()
	sources := map[string]int{"orders/live": len(c.acked)}
	if got := sourcesOf(c.t, d.NSQD, "orders.dead"); !maps.Equal(got, sources) {
		c.t.Errorf("the sources of the dead letters are %v, want %v", got, sources)
	}
	for _, topic := range []string{"orders", "orders.dead"} {
		harness.Eventually(c.t, harness.ReadyTimeout, "only the running nsqd has "+topic, harness.Listed(harness.HTTPAddrs(c.lookupds.Nodes), topic, d.HTTP))
	}
	c.lookupds.MustNSQCtl("redrive orders.dead --to=orders --channel=live --yes --timeout=30s")
	c.consume("live")
	c.wantAll("live", 0)
	c.wantBacklogOnce()
}

// Dead letters fail over between versions, and keep their origins.
func TestReplicationUpgradeKeepsDeadLetters(t *testing.T) {
	for name, tt := range map[string]struct {
		primary, replica bool // which are upgraded before the failover
	}{
		"new primary, old replica": {true, false},
		"old primary, new replica": {false, true},
		"both upgraded":            {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			c, primary, replica := startWithDeadLetters(t)
			if tt.replica {
				replica.upgrade()
				replica.await("serves its primary", servesOne)
			}
			if tt.primary {
				primary.upgrade()
			}
			c.makeDeadLetters(primary, "after")
			c.awaitOriginalsFinished(replica)
			c.destroy(primary)
			replica.upgrade()
			c.wantRedriven(replica)
		})
	}
}

// The previous release continues a copy with origins that the current version has written.
func TestReplicationUpgradeRollbackOfAReplicaWithOrigins(t *testing.T) {
	c, primary, replica := startWithDeadLetters(t)
	replica.upgrade()
	primary.upgrade()
	c.makeDeadLetters(primary, "after")
	replica.restart(c.oldNSQD)
	replica.await("serves its primary", servesOne)
	c.makeDeadLetters(primary, "rolled back")
	c.awaitOriginalsFinished(replica)
	c.destroy(primary)
	replica.upgrade()
	c.wantRedriven(replica)
}
