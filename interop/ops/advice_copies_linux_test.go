package ops

import (
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

func awaitInSync(t *testing.T, primary *harness.NSQD) {
	t.Helper()
	harness.Eventually(t, harness.ReadyTimeout, "the replica is in sync", primary.ReportsReplication("Own:{Complete:true"))
}

func adviceOnSingleCopies(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	replica := harness.StartNSQDWith(o.T, "ours", []string{"--copies-disk-percent=0"}, harness.TCPAddrs(c.Nodes)...)
	primary := harness.StartNSQDWith(o.T, "ours", []string{"--copies=2", harness.ReplicaOptional, "--takeover-after=0"}, harness.TCPAddrs(c.Nodes)...)
	o.AwaitProblem("nsqd "+primary.HTTP+" has messages that are not replicated.",
		"Free disk space on another nsqd, raise its --copies-disk-percent, or add an nsqd. A smaller backlog also needs less space.")
	replica.Restart("--copies-disk-percent=50")
	o.AwaitHealthy()

	primary.Publish("orders", "x")
	primary.CreateChannel("orders", "c")
	awaitInSync(o.T, primary)
	primary.Halt()
	o.AwaitProblem("nsqd "+replica.HTTP+" stores messages of a primary that is not working.",
		"Start or repair the primary. If it is permanently lost, run `nsqctl nsqd failover` with its address; `nsqctl nsqd replication` lists it.")
	o.NSQCtl("nsqd failover " + primary.HTTP + " --yes")
	primary.Kill()
	primary.MustStart()
	awaitInSync(o.T, primary)
	single := "nsqd " + replica.HTTP + " may hold the only copy of messages that it has taken over."
	o.AwaitProblem(single, "Let consumers finish them, or restart this nsqd with --copies=2.")
	finish := func(*nsq.Message) error { return nil }
	o.Connect(harness.Consumer(o.T, "orders", finish), replica)
	o.AwaitHealthy()

	o.AwaitProblem("The replica of nsqd "+primary.HTTP+" runs with --copies=1.", "To keep two copies after a failover, restart the replica with --copies=2.")
	replica.Restart("--copies=2", harness.ReplicaOptional)
	o.AwaitHealthy()

	primary.Publish("later", "x")
	primary.CreateChannel("later", "c")
	awaitInSync(o.T, primary)
	o.NSQCtl("nsqd drain --hand-over --wait --yes " + primary.HTTP)
	o.AwaitProblem(single, "Keep the primary's disk until this nsqd has a replica in sync. If it has no replica, start another nsqd.")
	harness.StartNSQDWith(o.T, "ours", []string{"--copies=2"}, harness.TCPAddrs(c.Nodes)...)
	o.Await("the messages have two copies", func() (string, bool) {
		_, output := o.Status()
		return output, !strings.Contains(output, single)
	})
}

func adviceOnRequiredReplica(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	primary := harness.StartNSQDWith(o.T, "ours", []string{"--copies=2", "--copies-required=2"}, harness.TCPAddrs(c.Nodes)...)
	o.Connect(harness.Consumer(o.T, "orders", func(*nsq.Message) error { return nil }), primary)
	for range 20 { // so many refusals stay reported until a publish succeeds
		response, err := harness.Client.Post("http://"+primary.HTTP+"/pub?topic=orders", "text/plain", strings.NewReader("x"))
		if err != nil {
			o.T.Fatal(err)
		}
		response.Body.Close()
	}

	harness.StartNSQDWith(o.T, "ours", []string{"--copies=2"}, harness.TCPAddrs(c.Nodes)...)
	o.AwaitProblem("nsqd "+primary.HTTP+" has recently refused publishes.",
		"Its replica is in sync now, so producers can publish again. If the refusals continue, check its log.")
	primary.Publish("orders", "x")
	o.AwaitHealthy()
}

func adviceOnFailedDisk(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	disk := harness.NewExt4(o.T)
	replica := harness.StartNSQDOf(o.T, "ours", harness.TCPAddrs(c.Nodes)...)
	primary := harness.StartNSQDWith(o.T, "ours", []string{"--copies=2", "--takeover-after=0", "--data-path=" + disk.Dir}, harness.TCPAddrs(c.Nodes)...)
	primary.CreateTopic("orders")
	primary.CreateChannel("orders", "c")
	awaitInSync(o.T, primary)
	primary.Publish("orders", "x")
	if err := disk.CutPower(); err != nil {
		o.T.Fatal(err)
	}
	o.AwaitProblem("nsqd "+primary.HTTP+" cannot serve its messages, because its disk has failed.",
		"Repair its disk, or replace the nsqd. Keep the disk until a failover is complete. If no failover begins, run `nsqctl nsqd failover` with its address.")
	o.RunAdvised(primary.HTTP + " --yes")
	o.Await("the failover is complete", func() (string, bool) {
		_, output := o.Status()
		return output, strings.Contains(output, "nsqd "+replica.HTTP+" has taken over 1 message. The failover is complete.")
	})
	primary.Kill()
}

// A crampedReplica holds a copy whose failover needs more disk space than it has, because the
// channels share their bodies only in the copy.
type crampedReplica struct {
	primary, replica *harness.NSQD
	disk             *harness.Volume
}

// startCrampedReplica returns with the primary running and in sync.
func startCrampedReplica(t *testing.T, lookupds ...string) crampedReplica {
	r := crampedReplica{disk: harness.NewTmpfs(t, "4g")}
	r.replica = harness.StartNSQDWith(t, "ours", []string{"--mem-queue-size=0", "--data-path=" + r.disk.Dir}, lookupds...)
	r.primary = harness.StartNSQDWith(t, "ours", []string{"--copies=2", "--takeover-after=0"}, lookupds...)
	r.primary.CreateTopic("orders")
	for _, channel := range []string{"a", "b", "c", "d"} {
		r.primary.CreateChannel("orders", channel)
	}
	awaitInSync(t, r.primary)
	for range 12 {
		harness.MustSend(t, "POST", r.primary.HTTP, "/mpub?topic=orders", strings.Repeat(strings.Repeat("x", 10_000)+"\n", 100))
	}
	harness.Eventually(t, harness.ReadyTimeout, "the last channel has all messages",
		r.primary.Channel("orders", "d", "1,200 messages", func(c harness.ChannelState) bool { return c.Depth == 1200 }))
	return r
}

// blockFailover starts the failover of the disconnected primary on a disk that is too small for it.
func (r crampedReplica) blockFailover(t *testing.T, lookupds ...string) {
	t.Helper()
	r.disk.Resize("48m")
	// The response follows the import of about 24 MB, which can exceed the default timeout with the race detector.
	code, _, stderr := harness.NSQCtl(t, lookupds, "nsqd", "failover", r.primary.HTTP, "--yes", "--timeout=30s")
	if code != 4 || !strings.Contains(stderr, "lacks the disk space for") {
		t.Fatalf("nsqctl nsqd failover exited with %d, want 4 and the lack of disk space:\n%s", code, stderr)
	}
}

func adviceOnBlockedFailover(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	r := startCrampedReplica(o.T, harness.TCPAddrs(c.Nodes)...)
	r.primary.MustStop()
	r.blockFailover(o.T, o.Lookupds...)
	o.AwaitProblem("nsqd "+r.replica.HTTP+" has not finished a failover.",
		"Keep the primary's disk until the failover ends. If it waits for disk space, start consumers or free space on the replica; it then continues automatically.")
	r.disk.Resize("4g")
	o.AwaitProblem("has taken over its messages. The replica was in sync when the primary disconnected. The replica took over 4,800 messages.",
		"No action is needed. If the primary returns, it delivers only the messages that the replica never received.")
}
