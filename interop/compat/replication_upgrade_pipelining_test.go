//go:build long

package compat

import (
	"fmt"
	"testing"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// durableFlags are the production settings for durability.
var durableFlags = []string{"--copies=2", "--copies-required=2", "--sync-every=1", "--takeover-after-stop=10m"}

// startPipeliningLoad is startLoad with one go-nsq producer for each nsqd, which sends bursts of single publishes.
func (c *mixedCluster) startPipeliningLoad() (stop func()) {
	c.t.Helper()
	producers := make(map[*mixedNSQD]*nsq.Producer)
	for _, d := range c.nsqds {
		producer, err := nsq.NewProducer(d.TCP, nsq.NewConfig())
		if err != nil {
			c.t.Fatal(err)
		}
		producer.SetLogger(nil, nsq.LogLevelError)
		c.t.Cleanup(producer.Stop)
		producers[d] = producer
	}
	return c.startLoadOf(func(d *mixedNSQD, round int) { c.publishBurst(producers[d], fmt.Sprint(d.HTTP, "-", round)) })
}

// publishBurst sends its publishes before it waits for a response, and records the acknowledged messages.
func (c *mixedCluster) publishBurst(producer *nsq.Producer, prefix string) {
	const size = 20
	pending := make(map[string]chan *nsq.ProducerTransaction)
	for i := range size {
		body, done := fmt.Sprintf("%s-%-80d", prefix, i), make(chan *nsq.ProducerTransaction, 1)
		if producer.PublishAsync("orders", []byte(body), done) != nil {
			break
		}
		pending[body] = done
	}

	for body, done := range pending {
		if (<-done).Error == nil {
			c.mu.Lock()
			c.acked = append(c.acked, body)
			c.mu.Unlock()
		}
	}
}

// The cluster is upgraded and rolled back one daemon at a time. One nsqd is then destroyed, so that its messages
// come from a copy that both versions have written.
func TestReplicationUpgradeAndRollbackWithPipeliningPublishers(t *testing.T) {
	c := startMixed(t, durableFlags, durableFlags, durableFlags)
	stop := c.startPipeliningLoad()
	replaceNSQDs := func(bin string) {
		for _, d := range c.nsqds {
			d.restart(bin)
			c.awaitReplicated()
			c.awaitLoad()
		}
	}

	c.upgradeLookupds()
	replaceNSQDs(harness.NSQRaftBin("nsqd"))
	replaceNSQDs(c.oldNSQD)
	c.replaceLookupds(previousBin(t, "nsqlookupd"))
	c.awaitLoad()

	stop()
	c.settle()
	c.destroy(c.nsqds[0])
	c.wantNoLoss()
}

// All daemons of the previous release end under load, and the current version starts on their data.
func TestReplicationUpgradeOpensAllData(t *testing.T) {
	for name, end := range map[string]func(*harness.Process){
		"SIGTERM": func(p *harness.Process) { p.MustStop() },
		"SIGKILL": func(p *harness.Process) { p.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			c := startMixed(t, durableFlags, durableFlags, durableFlags)
			harness.MustSend(t, "POST", c.lookupds.Leader().HTTP, "/topic/create?topic=declared", "")
			stop := c.startPipeliningLoad()
			for _, d := range c.nsqds {
				end(d.Process)
			}
			for _, n := range c.lookupds.Nodes {
				end(n.Process)
			}
			stop()

			for _, n := range c.lookupds.Nodes {
				n.Bin = harness.NSQRaftBin("nsqlookupd")
				n.MustStart()
			}
			c.lookupds.WaitReady(c.lookupds.Nodes...)
			harness.Eventually(t, harness.ReadyTimeout, "the registry has its topics",
				harness.NothingLost(c.lookupds.Nodes, []string{"declared", "orders"}))

			for _, d := range c.nsqds {
				d.upgrade()
			}
			c.settle()
			c.wantNoLoss()
		})
	}
}
