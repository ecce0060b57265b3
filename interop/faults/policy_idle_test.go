package faults

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// Each nsqd knows one member only. The second nsqd has only a copy of the abandoned channel.
func TestIdleChannelExpiresOnEveryNSQD(t *testing.T) {
	s := newQuorumSite(t, noFailover)
	for _, member := range s.registry.Nodes[:2] {
		b := s.prepare()
		b.Args = slices.DeleteFunc(b.Args, func(arg string) bool {
			return strings.HasPrefix(arg, "--lookupd-tcp-address=") && arg != "--lookupd-tcp-address="+member.TCP
		})
		b.start()
		b.CreateQueues("orders/billing", "orders/paused", "dead/review")
	}
	first, second := s.brokers[0], s.brokers[1]
	s.awaitReplica(first, second)
	s.awaitReplica(second, first)
	exists := func(q harness.Queue) bool { return q.Name != "" }
	first.CreateQueues("orders/trial")
	second.AwaitQueue("orders/trial", "is copied", exists)
	harness.MustSend(t, "POST", second.HTTP, "/channel/pause?topic=orders&channel=paused", "")
	s.connect(first.TCP, func(ctx context.Context, c *harness.V2Client) {
		if c.Do("SUB orders billing\n") == nil {
			<-ctx.Done()
		}
	})
	first.AwaitQueue("orders/billing", "has a consumer", func(q harness.Queue) bool { return q.Clients == 1 })
	s.fill(first, "orders", 0, 10)
	bodies := s.fill(second, "orders", 10, 10)

	s.setPolicies("jobs --max-attempts=1 --dead-letter-topic=dead")
	code, _, preview := harness.NSQCtl(t, harness.HTTPAddrs(s.registry.Nodes), "policy", "set", "*", "--max-idle=2s", "--yes")
	if want := "max-idle deletes 1 channel with all messages (20 messages now): orders/trial."; code != 0 || !strings.Contains(preview, want) {
		t.Fatalf("nsqctl exits with %d, and does not say %q:\n%s", code, want, preview)
	}
	for _, b := range s.brokers {
		b.AwaitQueue("orders/trial", "is deleted", func(q harness.Queue) bool { return !exists(q) })
	}
	harness.Eventually(t, harness.ReadyTimeout, "the registry has recorded the deletion", func() error {
		var registry struct{ Channels []string }
		var log struct {
			Entries []struct {
				Entry struct{ Action, Channel, Text string }
			}
		}
		s.must(harness.Get(s.registry.Nodes[2].HTTP, "/channels?topic=orders", &registry))
		s.must(harness.Get(s.registry.Nodes[2].HTTP, "/journal", &log))
		var expired []string
		for _, e := range log.Entries {
			if e.Entry.Action == "expire_channel" {
				expired = append(expired, e.Entry.Text)
			}
		}
		const want = "policy * deleted channel orders/trial after 2s without a consumer; messages deleted: 20"
		if !slices.Equal(registry.Channels, []string{"billing", "paused"}) || !slices.Equal(expired, []string{want}) {
			return fmt.Errorf("it has the channels %q and the entries %q", registry.Channels, expired)
		}
		return nil
	})
	for _, b := range s.brokers {
		for _, name := range []string{"orders/billing", "orders/paused", "dead/review"} {
			if q, err := b.Queue(name); err != nil || !exists(q) {
				t.Errorf("%s has lost %s: %v", b.Name, name, err)
			}
		}
	}
	s.wantDelivered(second, "orders/billing", bodies)
}
