package timing

import (
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// hungPubTimeout limits a PUB while an nsqlookupd hangs. Upstream nsqd takes 5 s, the timeout of
// its HTTP client.
const hungPubTimeout = 2 * time.Second

// TestHungLookupdDoesNotDelayNSQDPublishes publishes to new topics while one nsqlookupd neither
// responds nor closes its connections.
func TestHungLookupdDoesNotDelayNSQDPublishes(t *testing.T) {
	if harness.NSQDUnderTest() == "stock" {
		t.Skip("upstream nsqd waits for 5 s")
	}
	healthy, hung := harness.StartSubject(t, "stock", harness.Reachable), harness.StartSubject(t, "stock", harness.Reachable)
	d := harness.StartNSQDOf(t, "ours", healthy.TCP, hung.TCP)
	d.CreateTopic("orders")
	for _, s := range []*harness.Subject{healthy, hung} {
		harness.Eventually(t, harness.PropagationTimeout, "the topic is registered", harness.Listed([]string{s.HTTP}, "orders", d.HTTP))
	}
	hung.Halt()
	defer hung.MustSignal(syscall.SIGCONT)
	for i := range 3 {
		topic := fmt.Sprintf("new-%d", i)
		harness.MustSend(t, "POST", healthy.HTTP, "/channel/create?topic="+topic+"&channel=before", "")
		begun := time.Now()
		a, err := harness.Request("POST", d.HTTP, "/pub?topic="+topic, "x")
		if err != nil || a.Status != http.StatusOK {
			t.Fatalf("PUB to %s: %v %d", topic, err, a.Status)
		}
		if took := time.Since(begun); took > hungPubTimeout {
			t.Errorf("the first PUB to %s took %v, want at most %v", topic, took, hungPubTimeout)
		}
		begun = time.Now()
		d.Publish(topic, "y")
		if took := time.Since(begun); took > time.Second {
			t.Errorf("the second PUB to %s took %v, want at most 1s", topic, took)
		}
		harness.Eventually(t, harness.PropagationTimeout, "the healthy nsqlookupd lists the topic", harness.Listed([]string{healthy.HTTP}, topic, d.HTTP))
		if i == 0 { // the hung nsqlookupd may have other channels, so nsqd waits once for 5 s, as upstream does
			harness.Eventually(t, harness.PropagationTimeout, "the topic passes its messages to the channel", d.Channel(topic, "before", "at depth 2", func(c harness.ChannelState) bool { return c.Depth == 2 }))
		}
		if got := harness.ChannelsOf(t, d, topic); got != "before=2" {
			t.Errorf("channels of %s: %s, want before=2", topic, got)
		}
	}
	hung.MustSignal(syscall.SIGCONT)
	harness.Eventually(t, harness.PropagationTimeout, "the resumed nsqlookupd lists the topic", harness.Listed([]string{hung.HTTP}, "new-2", d.HTTP))
	hung.Halt()
	d.MustStop() // must not wait for the hung nsqlookupd
	harness.Eventually(t, harness.PropagationTimeout, "the stopped nsqd is unregistered", harness.Listed([]string{healthy.HTTP}, "orders"))
}
