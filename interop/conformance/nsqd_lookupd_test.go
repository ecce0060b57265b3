package conformance

import (
	"fmt"
	"testing"

	"nsqraft/interop/internal/harness"
)

// lookupds is the set of nsqlookupds with which an nsqd registers.
type lookupds struct {
	tcp, http []string
	processes []*harness.Process
}

// eachLookupd runs a test against one upstream nsqlookupd and against a cluster of three members.
func eachLookupd(t *testing.T, test func(*testing.T, lookupds)) {
	t.Run("upstream nsqlookupd", func(t *testing.T) {
		s := harness.StartSubject(t, "stock", harness.Reachable)
		test(t, lookupds{[]string{s.TCP}, []string{s.HTTP}, []*harness.Process{s.Process}})
	})
	if *harness.Against == "ours" {
		t.Run("three nsqlookupds", func(t *testing.T) {
			c := harness.StartCluster(t)
			l := lookupds{tcp: harness.TCPAddrs(c.Nodes), http: harness.HTTPAddrs(c.Nodes)}
			for _, n := range c.Nodes {
				l.processes = append(l.processes, n.Process)
			}
			test(t, l)
		})
	}
}

// TestNSQDRegistersAndUnregisters creates and deletes topics and channels on an nsqd, and stops it.
// It also checks that a new topic gets the channels that the registry lists.
func TestNSQDRegistersAndUnregisters(t *testing.T) {
	t.Parallel()
	eachLookupd(t, func(t *testing.T, l lookupds) {
		d := harness.StartNSQDOf(t, harness.NSQDUnderTest(), l.tcp...)
		other := harness.StartNSQDOf(t, harness.NSQDUnderTest(), l.tcp...)
		harness.Eventually(t, harness.PropagationTimeout, "both nsqds are registered", func() error {
			nodes, err := harness.NodesOf(l.http[0])
			if err == nil && len(nodes) != 2 {
				err = fmt.Errorf("%v", nodes)
			}
			return err
		})
		d.CreateTopic("orders")
		d.CreateChannel("orders", "archive")
		harness.Eventually(t, harness.PropagationTimeout, "the topic is registered", harness.Listed(l.http, "orders", d.HTTP))
		harness.Eventually(t, harness.PropagationTimeout, "the channel is registered", func() error { return wantNames(l.http[0], "/channels?topic=orders", "archive") })

		// The first message of a topic reaches the channels that the registry lists.
		harness.MustSend(t, "POST", l.http[0], "/topic/create?topic=known", "")
		harness.MustSend(t, "POST", l.http[0], "/channel/create?topic=known&channel=before", "")
		harness.MustSend(t, "POST", l.http[0], "/channel/create?topic=known&channel=tail%23ephemeral", "")
		other.Publish("known", "first")
		if got := harness.ChannelsOf(t, other, "known"); got != "before=1" {
			t.Errorf("channels and message counts of a registered topic: %s, want before=1", got)
		}

		harness.MustSend(t, "POST", d.HTTP, "/channel/delete?topic=orders&channel=archive", "")
		harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=orders", "")
		harness.Eventually(t, harness.PropagationTimeout, "the deleted topic has no producers", harness.Listed(l.http, "orders"))

		d.CreateTopic("leaving")
		harness.Eventually(t, harness.PropagationTimeout, "the topic is registered", harness.Listed(l.http, "leaving", d.HTTP))
		d.MustStop()
		harness.Eventually(t, harness.PropagationTimeout, "the stopped nsqd is unregistered", harness.Listed(l.http, "leaving"))
	})
}

func wantNames(addr, target string, want ...string) error {
	got, err := harness.Names(addr, target)
	if err == nil && fmt.Sprint(got) != fmt.Sprint(want) {
		err = fmt.Errorf("%s: %q, want %q", target, got, want)
	}
	return err
}

// TestNSQDReconnectsPromptlyAfterALookupdRestart checks that nsqd does not wait for its next ping,
// which takes upstream up to 30 s.
func TestNSQDReconnectsPromptlyAfterALookupdRestart(t *testing.T) {
	t.Parallel()
	if harness.NSQDUnderTest() == "stock" {
		t.Skip("upstream nsqd reconnects after 15 to 30 s")
	}
	s := harness.StartSubject(t, "stock", harness.Reachable)
	d := harness.StartNSQDOf(t, "ours", s.TCP)
	d.CreateTopic("orders")
	d.CreateChannel("orders", "archive")
	harness.Eventually(t, harness.PropagationTimeout, "the topic is registered", harness.Listed([]string{s.HTTP}, "orders", d.HTTP))
	s.Kill()
	s.MustStart()
	harness.AwaitPing(t, s.Process, s.HTTP)
	harness.Eventually(t, harness.PropagationTimeout, "the topic is registered again", harness.Listed([]string{s.HTTP}, "orders", d.HTTP))
	harness.Eventually(t, harness.PropagationTimeout, "the channel is registered", func() error { return wantNames(s.HTTP, "/channels?topic=orders", "archive") })
}
