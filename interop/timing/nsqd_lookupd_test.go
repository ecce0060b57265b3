package timing

import (
	"fmt"
	"net/http"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// hungPubTimeout is how long a PUB may take while a nsqlookupd hangs: stock's 5 s
// are those of its HTTP client.
const hungPubTimeout = 2 * time.Second

// TestNSQDLookupdHangs publishes to new topics while one nsqlookupd neither answers
// nor closes.
func TestNSQDLookupdHangs(t *testing.T) {
	if harness.NSQDUnderTest() == "stock" {
		t.Skip("stock nsqd waits for 5 s")
	}
	well, hung := harness.StartSubject(t, "stock", harness.Reachable), harness.StartSubject(t, "stock", harness.Reachable)
	d := harness.StartNSQDOf(t, "ours", well.TCP, hung.TCP)
	d.CreateTopic("orders")
	for _, s := range []*harness.Subject{well, hung} {
		harness.Eventually(t, harness.SeenTimeout, "registered", harness.Listed([]string{s.HTTP}, "orders", d.HTTP))
	}
	hung.MustSignal(syscall.SIGSTOP)
	defer hung.MustSignal(syscall.SIGCONT)
	for i := range 3 {
		topic := fmt.Sprintf("new-%d", i)
		harness.MustSend(t, "POST", well.HTTP, "/channel/create?topic="+topic+"&channel=before", "")
		begun := time.Now()
		a, err := harness.Request("POST", d.HTTP, "/pub?topic="+topic, "x")
		if err != nil || a.Status != http.StatusOK {
			t.Fatalf("PUB to %s: %v %d", topic, err, a.Status)
		}
		if took := time.Since(begun); took > hungPubTimeout {
			t.Errorf("the first PUB to %s took %v", topic, took)
		}
		begun = time.Now()
		d.Publish(topic, "y")
		if took := time.Since(begun); took > time.Second {
			t.Errorf("the second PUB to %s took %v", topic, took)
		}
		harness.Eventually(t, harness.SeenTimeout, "registered where nothing hangs", harness.Listed([]string{well.HTTP}, topic, d.HTTP))
		if i == 0 { // the hung nsqlookupd may know other channels, so it gets upstream's 5 s once
			harness.Eventually(t, harness.SeenTimeout, "the hold ends", d.Channel(topic, "before", "2 deep", func(c harness.ChannelState) bool { return c.Depth == 2 }))
		}
		if got := harness.ChannelsOf(t, d, topic); got != "before=2" {
			t.Errorf("channels of %s: %s, want before=2", topic, got)
		}
	}
	hung.MustSignal(syscall.SIGCONT)
	harness.Eventually(t, harness.SeenTimeout, "registered where it has hung", harness.Listed([]string{hung.HTTP}, "new-2", d.HTTP))
	hung.MustSignal(syscall.SIGSTOP)
	d.MustStop() // does not wait for who hangs
	harness.Eventually(t, harness.SeenTimeout, "it has left", harness.Listed([]string{well.HTTP}, "orders"))
}
