package compat

import (
	"net/url"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A storedDeadLetterTopic is a topic without channels that has the key dead_letters in nsqd.dat.
type storedDeadLetterTopic struct {
	Topic  string
	Source string // of all its messages, as TOPIC/CHANNEL
}

// open checks that an ephemeral channel removes no dead letter, and that upstream NSQ reads the same data.
func (want *storedDeadLetterTopic) open(t *testing.T, unpack func(*testing.T) string, bodies []string) {
	start := func(t *testing.T, which string) *harness.NSQD {
		return harness.StartNSQDWith(t, which, []string{"--data-path=" + unpack(t)})
	}
	t.Run("inspection", func(t *testing.T) {
		d := start(t, "ours")
		wantDeliveredOnce(t, d, want.Topic, "tail#ephemeral", bodies)
		if got := sourcesOf(t, d, want.Topic); len(got) != 1 || got[want.Source] != len(bodies) {
			t.Errorf("after the inspection, the sources are %v; want %d dead letters of %s", got, len(bodies), want.Source)
		}
	})
	t.Run("upstream", func(t *testing.T) { wantDeliveredOnce(t, start(t, "stock"), want.Topic, "review", bodies) })
}

// wantDeliveredOnce consumes as many messages as there are bodies, and compares them.
func wantDeliveredOnce(t *testing.T, d *harness.NSQD, topic, channel string, bodies []string) {
	t.Helper()
	want := make(map[string]int)
	for _, body := range bodies {
		want[body] = 1
	}
	harness.CompareCounts(t, topic+"/"+channel, want, harness.Consume(t, d.TCP, topic, channel, len(want), harness.ReadyTimeout))
}

// sourcesOf counts the dead letters in a topic's own queue by TOPIC/CHANNEL of their origin, or by "unknown".
func sourcesOf(t *testing.T, d *harness.NSQD, topic string) map[string]int {
	t.Helper()
	counts := make(map[string]int)
	for cursor := ""; ; {
		var page struct {
			Messages []struct {
				Origin *struct{ Topic, Channel string }
			}
			Next string
		}
		if err := harness.Get(d.HTTP, "/dead-letters?topic="+topic+cursor, &page); err != nil {
			t.Fatal(err)
		}
		for _, m := range page.Messages {
			if m.Origin == nil {
				counts["unknown"]++
			} else {
				counts[m.Origin.Topic+"/"+m.Origin.Channel]++
			}
		}
		cursor = "&cursor=" + url.QueryEscape(page.Next)
		if page.Next == "" {
			return counts
		}
	}
}

func TestDeadLettersOf050HaveAnUnknownOriginAndNeedADestination(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.NewJoiningCluster(t, 1)
	c.Nodes[0].MustStart()
	c.WaitReady(c.Nodes...)
	d := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + harness.Unpack(t, "nsqd-policies-killed")}, c.Nodes[0].TCP)
	for _, topic := range []string{"orders", "orders.dead"} {
		harness.Eventually(t, harness.ReadyTimeout, topic+" is registered", harness.Listed(harness.HTTPAddrs(c.Nodes), topic, d.HTTP))
	}
	if got := c.MustNSQCtl("dead-letter count orders.dead -o csv"); !strings.Contains(got, "\n,unknown,2,") {
		t.Errorf("want 2 dead letters of unknown origin in:\n%s", got)
	}
	if code, _, output := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes), "redrive", "orders.dead"); code == 0 || !strings.Contains(output, "--to=") {
		t.Errorf("a redrive without a destination exits with %d; want a failure that names --to in:\n%s", code, output)
	}
	c.MustNSQCtl("redrive orders.dead --to=orders --channel=billing")
	if left := sourcesOf(t, d, "orders.dead"); len(left) > 0 {
		t.Errorf("the redrive has left %v", left)
	}
	wantDeliveredOnce(t, d, "orders", "billing", []string{"order-1", "order-2", "order-3", "poison-1", "poison-2"})
}
