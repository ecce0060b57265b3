package conformance

import (
	"fmt"
	"testing"

	"nsqraft/interop/internal/harness"
)

// lookupds are where an nsqd registers.
type lookupds struct {
	tcp, http []string
	processes []*harness.Process
}

// eachLookupd runs a test against one stock nsqlookupd and against three of ours.
func eachLookupd(t *testing.T, test func(*testing.T, lookupds)) {
	t.Run("stock nsqlookupd", func(t *testing.T) {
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

// TestNSQDRegisters has an nsqd create and delete topics and channels, get channels
// that are known before it is, and leave.
func TestNSQDRegisters(t *testing.T) {
	t.Parallel()
	eachLookupd(t, func(t *testing.T, l lookupds) {
		d := harness.StartNSQDOf(t, harness.NSQDUnderTest(), l.tcp...)
		other := harness.StartNSQDOf(t, harness.NSQDUnderTest(), l.tcp...)
		harness.Eventually(t, harness.SeenTimeout, "two nodes", func() error {
			nodes, err := harness.NodesOf(l.http[0])
			if err == nil && len(nodes) != 2 {
				err = fmt.Errorf("%v", nodes)
			}
			return err
		})
		d.CreateTopic("orders")
		d.CreateChannel("orders", "archive")
		harness.Eventually(t, harness.SeenTimeout, "its topic", harness.Listed(l.http, "orders", d.HTTP))
		harness.Eventually(t, harness.SeenTimeout, "its channel", func() error { return wantNames(l.http[0], "/channels?topic=orders", "archive") })

		// A message waits for the channels that others have.
		harness.MustSend(t, "POST", l.http[0], "/topic/create?topic=known", "")
		harness.MustSend(t, "POST", l.http[0], "/channel/create?topic=known&channel=before", "")
		harness.MustSend(t, "POST", l.http[0], "/channel/create?topic=known&channel=tail%23ephemeral", "")
		other.Publish("known", "first")
		if got := harness.ChannelsOf(t, other, "known"); got != "before=1" {
			t.Errorf("channels and depths of a topic known before: %s, want before=1", got)
		}

		harness.MustSend(t, "POST", d.HTTP, "/channel/delete?topic=orders&channel=archive", "")
		harness.MustSend(t, "POST", d.HTTP, "/topic/delete?topic=orders", "")
		harness.Eventually(t, harness.SeenTimeout, "nobody has the topic", harness.Listed(l.http, "orders"))

		d.CreateTopic("leaving")
		harness.Eventually(t, harness.SeenTimeout, "its topic", harness.Listed(l.http, "leaving", d.HTTP))
		d.MustStop()
		harness.Eventually(t, harness.SeenTimeout, "it has left", harness.Listed(l.http, "leaving"))
	})
}

func wantNames(addr, target string, want ...string) error {
	got, err := harness.Names(addr, target)
	if err == nil && fmt.Sprint(got) != fmt.Sprint(want) {
		err = fmt.Errorf("%s: %q, want %q", target, got, want)
	}
	return err
}

// TestNSQDLookupdRestarts wants an nsqd back at once: stock takes half a minute.
func TestNSQDLookupdRestarts(t *testing.T) {
	t.Parallel()
	if harness.NSQDUnderTest() == "stock" {
		t.Skip("stock nsqd reconnects after 15 to 30 s")
	}
	s := harness.StartSubject(t, "stock", harness.Reachable)
	d := harness.StartNSQDOf(t, "ours", s.TCP)
	d.CreateTopic("orders")
	d.CreateChannel("orders", "archive")
	harness.Eventually(t, harness.SeenTimeout, "registered", harness.Listed([]string{s.HTTP}, "orders", d.HTTP))
	s.Kill()
	s.MustStart()
	harness.AwaitPing(t, s.Process, s.HTTP)
	harness.Eventually(t, harness.SeenTimeout, "registered again", harness.Listed([]string{s.HTTP}, "orders", d.HTTP))
	harness.Eventually(t, harness.SeenTimeout, "its channel", func() error { return wantNames(s.HTTP, "/channels?topic=orders", "archive") })
}
