package faults

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// losses is the number of hosts that TestRepeatedHostLossLosesNoAcknowledgedMessage destroys.
var losses = flag.Int("host-losses", 3, "number of hosts that are lost under load, with their disks")

// A replicatedNSQD is an nsqd that requires a replica for each publish.
type replicatedNSQD struct {
	*harness.Process
	tcp, http, data string
}

func startReplicatedNSQD(t testing.TB, c *harness.Cluster) *replicatedNSQD {
	n := &replicatedNSQD{tcp: harness.FreeAddr(t), http: harness.FreeAddr(t), data: t.TempDir()}
	args := []string{"--tcp-address=" + n.tcp, "--http-address=" + n.http, "--broadcast-address=127.0.0.1", "--data-path=" + n.data, "--copies=2", "--copies-required=2", "--takeover-after=300ms"}
	for _, addr := range harness.TCPAddrs(c.Nodes) {
		args = append(args, "--lookupd-tcp-address="+addr)
	}
	n.Process = harness.NewProcess(t, "nsqd", harness.NSQRaftBin("nsqd"), args...)
	n.MustStart()
	harness.AwaitPing(t, n.Process, n.http)
	for _, target := range []string{"/topic/create?topic=t", "/channel/create?topic=t&channel=read", "/channel/create?topic=t&channel=kept"} {
		harness.MustSend(t, "POST", n.http, target, "")
	}
	return n
}

func dialable(addr string) bool {
	c, err := net.Dial("tcp", addr)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// inSync returns an error if the loss of one more host could lose a message, because an nsqd has no
// in-sync replica or a failover is incomplete.
func inSync(all []*replicatedNSQD) error {
	for _, n := range all {
		var status struct {
			Own struct {
				Keeper   string
				Complete bool
			}
			Kept []struct {
				Owner     string
				Connected bool
			}
		}
		if err := harness.Get(n.http, "/copies", &status); err != nil {
			return err
		}
		if !status.Own.Complete {
			return fmt.Errorf("%s is not fully replicated: %+v", n.http, status.Own)
		}
		for _, k := range status.Kept {
			if !k.Connected {
				return fmt.Errorf("%s has not completed the failover of %s", n.http, k.Owner)
			}
		}
	}
	return nil
}

// TestRepeatedHostLossLosesNoAcknowledgedMessage repeatedly kills an nsqd and deletes its data,
// while producers publish to all nsqds and one channel is consumed.
func TestRepeatedHostLossLosesNoAcknowledgedMessage(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	var all []*replicatedNSQD
	for range 3 {
		all = append(all, startReplicatedNSQD(t, c))
	}
	published, read := &harness.Acked{Bodies: make(map[string]bool)}, &harness.Acked{Bodies: make(map[string]bool)}
	var clients sync.WaitGroup
	serve := func(n *replicatedNSQD, round int) {
		for i := range 3 {
			clients.Go(func() {
				for try := 0; dialable(n.tcp); try++ { // publishes are rejected while there is no replica
					publishUntilKilled(n.tcp, fmt.Sprintf("%d/%s/%d/%d", round, n.tcp, i, try), i == 2, published)
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
		clients.Go(func() { readUntilKilled(n.tcp, "read", read) })
	}
	harness.Eventually(t, 20*time.Second, "the replicas are in sync", func() error { return inSync(all) })
	for _, n := range all {
		serve(n, 0)
	}
	for round := 1; round <= *losses; round++ {
		time.Sleep(time.Duration(rand.IntN(200)) * time.Millisecond)
		harness.Eventually(t, time.Minute, "the replicas are in sync", func() error { return inSync(all) })
		i := rand.IntN(len(all))
		lost := all[i]
		lost.Kill()
		if err := os.RemoveAll(lost.data); err != nil {
			t.Fatal(err)
		}
		all = slices.Delete(all, i, i+1)
		next := startReplicatedNSQD(t, c)
		all = append(all, next)
		serve(next, round)
	}
	harness.Eventually(t, time.Minute, "all failovers are complete", func() error { return inSync(all) })
	for _, n := range all {
		n.MustStop() // also ends its clients; the backlog is written to disk
	}
	clients.Wait()
	var nsqds []*harness.NSQD
	for _, n := range all {
		n.MustStart()
		harness.AwaitPing(t, n.Process, n.http)
		nsqds = append(nsqds, &harness.NSQD{Process: n.Process, TCP: n.tcp, HTTP: n.http})
	}

	acked := slices.Collect(maps.Keys(published.Bodies))
	unread := slices.DeleteFunc(slices.Clone(acked), func(body string) bool { return read.Bodies[body] })
	harness.Drain(t, "t", "read", unread, nsqds...)
	kept := harness.Drain(t, "t", "kept", acked, nsqds...)

	twice := 0
	for _, body := range acked {
		if kept[body] > 1 {
			twice++
		}
	}
	t.Logf("%d hosts lost; %d messages acknowledged, %.2f %% of them delivered twice", *losses, len(acked), 100*float64(twice)/float64(len(acked)))
}
