package faults

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestReplicationWithUpstreamDaemonsReportsItsLimits runs nsqds with --copies=2 together with
// upstream daemons. They report that there is no replica or no automatic failover.
func TestReplicationWithUpstreamDaemonsReportsItsLimits(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	t.Run("nsqd", func(t *testing.T) {
		t.Parallel()
		c := harness.StartCluster(t)
		harness.StartNSQDOf(t, "stock", harness.TCPAddrs(c.Nodes)...)
		d := harness.StartNSQDWith(t, "ours", []string{"--copies=2", harness.ReplicaOptional}, harness.TCPAddrs(c.Nodes)...)
		harness.Eventually(t, 20*time.Second, "the nsqd reports that it has no replica", d.ReportsReplication("no other nsqd is eligible"))
		harness.MustSend(t, "POST", d.HTTP, "/pub?topic=t", "m")
	})
	t.Run("nsqlookupd", func(t *testing.T) {
		t.Parallel()
		l := harness.StartSubject(t, "stock", "--broadcast-address=127.0.0.1")
		replica := harness.StartNSQDOf(t, "ours", l.TCP)
		// Upstream nsqlookupd cannot record the replica, which therefore does not satisfy --copies-required=2.
		primary := harness.StartNSQDWith(t, "ours", []string{"--copies=2", harness.ReplicaOptional, "--takeover-after=100ms"}, l.TCP)
		harness.Eventually(t, 20*time.Second, "the primary reports the limitation", primary.ReportsReplication("nsqlookupds do not support replication"))
		harness.MustSend(t, "POST", primary.HTTP, "/pub?topic=t", "m")
		primary.Kill()
		harness.Eventually(t, 20*time.Second, "the replica reports the limitation", replica.ReportsReplication("nsqlookupds do not support replication"))
		var c harness.ReplicationStatus
		if err := harness.Get(replica.HTTP, "/copies", &c); err != nil {
			t.Fatal(err)
		}
		if got := harness.MustSend(t, "POST", replica.HTTP, "/copies/take?id="+c.Kept[0].ID, ""); got != `{"messages":1}` {
			t.Errorf("the manual failover returned %s, want 1 message", got)
		}
	})
}

// TestPrimaryReplacesAReplicaWithAFullDisk fills the disk of a replica. The primary keeps its
// messages, accepts more, and moves to a second replica. The first replica then frees the space.
func TestPrimaryReplacesAReplicaWithAFullDisk(t *testing.T) {
	t.Parallel()
	harness.SkipAgainstUpstream(t)
	disk := harness.NewTmpfs(t, "8m")
	c := harness.StartCluster(t)
	full := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + disk.Dir, harness.Unsynced, "--disk-reserve=65536"}, harness.TCPAddrs(c.Nodes)...)
	primary := harness.StartNSQDWith(t, "ours", []string{"--copies=2", harness.ReplicaOptional, "--takeover-after=1s"}, harness.TCPAddrs(c.Nodes)...)
	harness.Eventually(t, 20*time.Second, "the replicas are in sync", primary.ReportsReplication("Complete:true Problem:}"))
	harness.MustSend(t, "POST", primary.HTTP, "/topic/create?topic=t", "")
	harness.MustSend(t, "POST", primary.HTTP, "/channel/create?topic=t&channel=c", "")
	const messages = 40
	for i := range messages {
		harness.MustSend(t, "POST", primary.HTTP, "/pub?topic=t", fmt.Sprint(i, strings.Repeat("x", 512<<10)))
	}
	harness.Eventually(t, 20*time.Second, "the primary reports that replication has failed", primary.ReportsReplication("Complete:false Problem:cannot "))
	harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	harness.Eventually(t, 30*time.Second, "the second replica is in sync", primary.ReportsReplication("Complete:true"))
	harness.Eventually(t, 90*time.Second, "the first replica has free disk space again", func() error {
		a, err := harness.Request("POST", full.HTTP, "/pub?topic=own", strings.Repeat("x", 512<<10))
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("a publish returned %d %s", a.Status, a.Body)
		}
		return err
	})
	got := 0
	for _, times := range harness.Consume(t, primary.TCP, "t", "c", messages, 20*time.Second) {
		got += times
	}
	if got != messages {
		t.Errorf("the primary delivered %d messages, want %d", got, messages)
	}
}

// TestPrimariesWithTheSameAddressFailOverSeparately starts two primaries that advertise the same
// address, as clones of a host do. Each has its own copy, and the loss of one causes the failover
// of that one only.
func TestPrimariesWithTheSameAddressFailOverSeparately(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	replica := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	flags := []string{"--copies=2", "--takeover-after=1s"}
	first := harness.StartNSQDWith(t, "ours", flags, harness.TCPAddrs(c.Nodes)...)
	harness.Eventually(t, 20*time.Second, "the first primary is replicated", first.ReportsReplication("Complete:true"))
	same := append(flags, "--broadcast-http-port="+harness.PortOf(first.HTTP), "--broadcast-tcp-port="+harness.PortOf(first.TCP))
	second := harness.StartNSQDWith(t, "ours", same, harness.TCPAddrs(c.Nodes)...)
	harness.Eventually(t, 20*time.Second, "the second primary is replicated", second.ReportsReplication("Complete:true"))
	for i, d := range []*harness.NSQD{first, second} {
		harness.MustSend(t, "POST", d.HTTP, "/topic/create?topic=t", "")
		harness.MustSend(t, "POST", d.HTTP, "/channel/create?topic=t&channel=c", "")
		harness.MustSend(t, "POST", d.HTTP, "/pub?topic=t", fmt.Sprint("of ", i))
	}
	second.Kill()
	for d, want := range map[*harness.NSQD]string{first: "of 0", replica: "of 1"} {
		if got := harness.Consume(t, d.TCP, "t", "c", 1, 20*time.Second); got[want] != 1 || len(got) != 1 {
			t.Errorf("%s delivers %v, want %q", d.HTTP, got, want)
		}
	}
}
