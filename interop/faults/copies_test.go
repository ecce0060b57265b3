package faults

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// losses is how often TestHostsLost loses a host with its disk.
var losses = flag.Int("host-losses", 3, "how often a host is lost under load, with its disk")

// A keptNSQD is one whose messages another has copies of.
type keptNSQD struct {
	*harness.Process
	tcp, http, data string
}

func startKept(t testing.TB, c *harness.Cluster) *keptNSQD {
	n := &keptNSQD{tcp: harness.FreeAddr(t), http: harness.FreeAddr(t), data: t.TempDir()}
	args := []string{"--tcp-address=" + n.tcp, "--http-address=" + n.http, "--broadcast-address=127.0.0.1", "--data-path=" + n.data, "--copies=2", "--copies-required=2", "--takeover-after=300ms"}
	for _, addr := range harness.TCPAddrs(c.Nodes) {
		args = append(args, "--lookupd-tcp-address="+addr)
	}
	n.Process = harness.NewProcess(t, "nsqd", harness.OurBin("nsqd"), args...)
	n.MustStart()
	harness.AwaitPing(t, n.Process, n.http)
	for _, target := range []string{"/topic/create?topic=t", "/channel/create?topic=t&channel=read", "/channel/create?topic=t&channel=kept"} {
		harness.MustSend(t, "POST", n.http, target, "")
	}
	return n
}

// left returns how many messages nobody has finished in a channel of the topic t.
func (n *keptNSQD) left(channel string) (messages int) {
	n.T.Helper()
	var stats struct {
		Topics []struct {
			Channels []struct {
				Depth    int `json:"depth"`
				Deferred int `json:"deferred_count"`
			}
		}
	}
	if err := harness.Get(n.http, "/stats?format=json&topic=t&channel="+channel, &stats); err != nil {
		n.T.Fatal(err)
	}
	for _, t := range stats.Topics {
		for _, c := range t.Channels {
			messages += c.Depth + c.Deferred
		}
	}
	return messages
}

func dialable(addr string) bool {
	c, err := net.Dial("tcp", addr)
	if err == nil {
		c.Close()
	}
	return err == nil
}

// settled says why the loss of one more host might cost a message: somebody has no copies, or what
// a lost one had is not taken over.
func settled(all []*keptNSQD) error {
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
			return fmt.Errorf("%s has no copies of everything: %+v", n.http, status.Own)
		}
		for _, k := range status.Kept {
			if !k.Connected {
				return fmt.Errorf("%s still has the copies of %s", n.http, k.Owner)
			}
		}
	}
	return nil
}

// TestHostsLost ends an nsqd and deletes its data, again and again, while producers publish to all
// and one channel is read. No channel may lose a message whose publisher had its OK.
func TestHostsLost(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	c := harness.StartCluster(t)
	var all []*keptNSQD
	for range 3 {
		all = append(all, startKept(t, c))
	}
	published, read := &harness.Acked{Bodies: make(map[string]bool)}, &harness.Acked{Bodies: make(map[string]bool)}
	var clients sync.WaitGroup
	serve := func(n *keptNSQD, round int) {
		for i := range 3 {
			clients.Go(func() {
				for try := 0; dialable(n.tcp); try++ { // while there is no keeper it is refused
					publishUntilKilled(n.tcp, fmt.Sprintf("%d/%s/%d/%d", round, n.tcp, i, try), i == 2, published)
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
		clients.Go(func() { readUntilKilled(n.tcp, "read", read) })
	}
	harness.Eventually(t, 20*time.Second, "there are copies", func() error { return settled(all) })
	for _, n := range all {
		serve(n, 0)
	}
	for round := 1; round <= *losses; round++ {
		time.Sleep(time.Duration(rand.IntN(200)) * time.Millisecond)
		harness.Eventually(t, time.Minute, "there are copies of everything", func() error { return settled(all) })
		i := rand.IntN(len(all))
		lost := all[i]
		lost.Kill()
		if err := os.RemoveAll(lost.data); err != nil {
			t.Fatal(err)
		}
		all = slices.Delete(all, i, i+1)
		next := startKept(t, c)
		all = append(all, next)
		serve(next, round)
	}
	harness.Eventually(t, time.Minute, "all is taken over", func() error { return settled(all) })
	for _, n := range all {
		n.MustStop() // and so its clients; it keeps what is left
	}
	clients.Wait()
	for _, n := range all {
		n.MustStart()
		harness.AwaitPing(t, n.Process, n.http)
	}
	left := map[string]map[string]int{"read": {}, "kept": {}}
	for _, n := range all {
		for channel, bodies := range left {
			for body, times := range harness.Consume(t, n.tcp, "t", channel, n.left(channel), 20*time.Second) {
				bodies[body] += times
			}
		}
	}
	twice, lost := 0, map[string][]string{}
	for body := range published.Bodies {
		if left["kept"][body] == 0 {
			lost["kept"] = append(lost["kept"], body)
		}
		if left["kept"][body] > 1 {
			twice++
		}
		if left["read"][body] == 0 && !read.Bodies[body] {
			lost["read"] = append(lost["read"], body)
		}
	}
	t.Logf("%d hosts lost; %d messages acknowledged, %.2f %% of them delivered twice", *losses, len(published.Bodies), 100*float64(twice)/float64(len(published.Bodies)))
	for channel, bodies := range lost {
		t.Errorf("channel %s has lost %d messages, such as %s", channel, len(bodies), strings.Join(bodies[:min(3, len(bodies))], ", "))
	}
}
