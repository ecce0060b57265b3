package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
	"nsqraft/interop/internal/releases"
)

// In the tests of this file, the previous release writes data, and the current version must find exactly that data.
// Package production repeats this under load, with the production settings.

// An ending is a way to end a daemon of the previous release.
type ending struct {
	killed bool
	end    func(*harness.Process)
}

// forEachEnding runs test in parallel for SIGTERM and SIGKILL.
func forEachEnding(t *testing.T, test func(*testing.T, ending)) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for name, e := range map[string]ending{
		"SIGTERM": {false, (*harness.Process).MustStop},
		"SIGKILL": {true, (*harness.Process).Kill},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, e)
		})
	}
}

func previousBin(t *testing.T, program string) string {
	return harness.ReleasedBin(t, releases.Previous().Commit, program)
}

// startPreviousNSQD creates the data path if it is missing.
func startPreviousNSQD(t *testing.T, data string, flags []string, lookupds ...string) *harness.NSQD {
	if err := os.MkdirAll(data, 0o700); err != nil {
		t.Fatal(err)
	}
	return harness.StartNSQDBinary(t, previousBin(t, "nsqd"), slices.Concat(flags, []string{"--data-path=" + data}), lookupds...)
}

// fillQueues gives d queued, finished and deferred messages, a paused channel and a paused topic. It returns the
// contents, and the number of unfinished messages in all queues.
func fillQueues(t *testing.T, d *harness.NSQD) (topics map[string]storedMessages, unfinished int) {
	publish := func(topic, prefix string, n int) (bodies []string) {
		for i := range n {
			bodies = append(bodies, fmt.Sprint(prefix, "-", i))
		}
		harness.MustSend(t, "POST", d.HTTP, "/mpub?topic="+topic, strings.Join(bodies, "\n"))
		return bodies
	}
	for topic, channels := range map[string][]string{"orders": {"billing", "shipping"}, "later": {"c"}, "paused": {"c"}} {
		d.CreateTopic(topic)
		for _, channel := range channels {
			d.CreateChannel(topic, channel)
		}
	}
	harness.MustSend(t, "POST", d.HTTP, "/channel/pause?topic=orders&channel=billing", "")
	harness.MustSend(t, "POST", d.HTTP, "/topic/pause?topic=paused", "")

	shipped := publish("orders", "shipped", 50)
	harness.Consume(t, d.TCP, "orders", "shipping", len(shipped), harness.ReadyTimeout)
	harness.Eventually(t, harness.ReadyTimeout, "the consumer has finished all messages and disconnected",
		d.Channel("orders", "shipping", "empty and without clients", func(c harness.ChannelState) bool { return c.Depth+c.InFlight+c.Clients == 0 }))

	queued, held := publish("orders", "queued", 500), publish("paused", "held", 5)
	harness.MustSend(t, "POST", d.HTTP, "/pub?topic=later&defer=3000000", "deferred")
	d.AwaitOrders(len(queued), "shipping")
	d.AwaitOrders(len(shipped)+len(queued), "billing")

	return map[string]storedMessages{
		"orders": {Channels: map[string]storedMessages{
			"billing":  {Paused: true, Messages: slices.Concat(shipped, queued)},
			"shipping": {Messages: queued, Again: shipped},
		}},
		"later":  {Channels: map[string]storedMessages{"c": {Deferred: []string{"deferred"}}}},
		"paused": {Paused: true, Messages: held, Channels: map[string]storedMessages{"c": {}}},
	}, len(shipped) + 2*len(queued) + len(held) + 1
}

func TestQueuesOfThePreviousReleaseOpenWithoutLoss(t *testing.T) {
	forEachEnding(t, func(t *testing.T, e ending) {
		for name, flags := range map[string][]string{"default": nil, "on disk": {harness.Unsynced, "--mem-queue-size=0"}, "synced": {"--sync-every=1"}} {
			t.Run(name, func(t *testing.T) {
				data := t.TempDir()
				d := startPreviousNSQD(t, data, flags)
				topics, _ := fillQueues(t, d)
				if e.killed && flags == nil { // by default, the previous release may queue in memory until it stops
					d.MustStop()
					d = startPreviousNSQD(t, data, flags)
				}
				e.end(d.Process)

				want := storedQueues{Flags: flags, Killed: e.killed, Topics: topics}
				want.takeAll(t, data, false)
			})
		}
	})
}

// writeReplicated returns a directory with the data of a storedReplica, and its contents.
func writeReplicated(t *testing.T, e ending) (dir string, want *storedReplica) {
	dir = t.TempDir()
	registry := harness.NewSingleNode(t, filepath.Join(dir, "registry"))
	registry.Bin = previousBin(t, "nsqlookupd")
	registry.Restart("--initial-cluster=" + storedRegistry)
	harness.Eventually(t, harness.ReadyTimeout, "the registry is ready", registry.Ready)
	replica := startPreviousNSQD(t, filepath.Join(dir, "replica"), nil, registry.TCP)
	primary := startPreviousNSQD(t, filepath.Join(dir, "primary"), []string{"--copies=2", "--takeover-after=1h"}, registry.TCP)
	harness.Eventually(t, harness.ReadyTimeout, "the replica is in sync", primary.ReportsReplication("Own:{Complete:true"))

	topics, unfinished := fillQueues(t, primary)
	harness.Eventually(t, harness.ReadyTimeout, "the replica has the finishes", replica.ReportsReplication(fmt.Sprintf("Messages:%d}", unfinished)))
	var copies struct{ ID string }
	if err := harness.Get(primary.HTTP, "/copies", &copies); err != nil {
		t.Fatal(err)
	}
	for _, p := range []*harness.Process{primary.Process, replica.Process, registry.Process} {
		e.end(p)
	}
	return dir, &storedReplica{Primary: copies.ID, Unfinished: unfinished, Queues: storedQueues{Topics: topics}}
}

func TestReplicatedQueuesOfThePreviousReleaseOpenWithoutLoss(t *testing.T) {
	forEachEnding(t, func(t *testing.T, e ending) {
		t.Run("the primary alone", func(t *testing.T) {
			dir, want := writeReplicated(t, e)
			own := storedQueues{Killed: e.killed, Primary: true, Topics: want.Queues.Topics}
			own.takeAll(t, filepath.Join(dir, "primary"), false)
		})
		for name, failOver := range map[string]func(*storedReplica, *testing.T, string){
			"the replica alone":        (*storedReplica).failOverManually,
			"a failover after a merge": (*storedReplica).mergeAndFailOver,
		} {
			t.Run(name, func(t *testing.T) {
				dir, want := writeReplicated(t, e)
				failOver(want, t, dir)
				want.Queues.takeAll(t, filepath.Join(dir, "replica"), false)
			})
		}
	})
}

// Each member's snapshot and the log after it both have a channel, a pause and a policy.
func TestRegistryOfThePreviousReleaseOpensWithoutLoss(t *testing.T) {
	forEachEnding(t, func(t *testing.T, e ending) {
		c := harness.NewCluster(t, func(id string) string { return filepath.Join(t.TempDir(), id) })
		start := func(bin string) {
			for _, n := range c.Nodes {
				n.Bin = bin
				n.MustStart()
			}
			c.WaitHealthy()
		}
		want := storedCluster{Topics: make(map[string]storedTopic), NSQDs: make(map[string]storedNSQD)}
		declare := func(topic string) {
			harness.MustSend(t, "POST", c.Leader().HTTP, "/channel/create?channel=c&topic="+topic, "")
			harness.MustSend(t, "POST", c.Leader().HTTP, "/channel/pause?channel=c&topic="+topic, "")
			c.MustNSQCtl("policy set " + topic + " --max-depth=100 --yes --timeout=30s")
			want.Topics[topic] = storedTopic{Channels: []string{"c"}, Producers: []string{}, Paused: []string{"c"}}
			harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
		}

		start(previousBin(t, "nsqlookupd"))
		declare("in_snapshot")
		for _, n := range c.Nodes {
			harness.MustSnapshot(t, n.HTTP)
		}
		declare("in_log")
		var before struct{ Policies storedPolicies }
		if err := harness.Get(c.Leader().HTTP, "/policies", &before); err != nil || len(before.Policies) != len(want.Topics) {
			t.Fatalf("the policies are %+v, %v; want one for each topic", before.Policies, err)
		}
		for _, n := range c.Nodes {
			e.end(n.Process)
		}

		start(harness.NSQRaftBin("nsqlookupd"))
		c.WaitReady(c.Nodes...)
		harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
		for _, n := range c.Nodes {
			want.wantResponses(t, n)
			before.Policies.check(t, n.HTTP)
		}
	})
}
