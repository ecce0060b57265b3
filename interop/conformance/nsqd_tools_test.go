package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestNSQDWorksWithUpstreamTools runs upstream's utilities and nsqadmin against the nsqd under
// test.
func TestNSQDWorksWithUpstreamTools(t *testing.T) {
	t.Parallel()
	lookupd := harness.StartSubject(t, "stock", harness.Reachable)
	d := harness.StartNSQDOf(t, harness.NSQDUnderTest(), lookupd.TCP)
	d.CreateTopic("orders")
	d.CreateChannel("orders", "archive")
	harness.Eventually(t, harness.PropagationTimeout, "the topic is registered", harness.Listed([]string{lookupd.HTTP}, "orders", d.HTTP))
	for i := range 5 {
		d.Publish("orders", fmt.Sprintf("order %d", i))
	}

	out := harness.RunTool(t, 10*time.Second, "nsq_stat", "--nsqd-http-address="+d.HTTP, "--topic=orders", "--channel=archive", "--interval=100ms", "--count=1")
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if last := strings.Fields(lines[len(lines)-1]); !slices.Contains(last, "5") {
		t.Errorf("nsq_stat wrote\n%s\nwant a last row with 5 messages", out)
	}
	if out := harness.RunTool(t, 10*time.Second, "nsq_tail", "--nsqd-tcp-address="+d.TCP, "--topic=orders", "--channel=archive", "-n=5"); strings.Count(out, "order ") != 5 {
		t.Errorf("nsq_tail wrote %q, want five orders", out)
	}

	addr := harness.StartNSQAdmin(t, lookupd.HTTP)
	var topic struct {
		Depth    int `json:"depth"`
		Messages int `json:"message_count"`
		Channels []struct {
			Name     string `json:"channel_name"`
			Messages int    `json:"message_count"`
		} `json:"channels"`
	}
	admin(t, "GET", addr, "/api/topics/orders", "", &topic)
	if topic.Messages != 5 || len(topic.Channels) != 1 || topic.Channels[0].Name != "archive" || topic.Channels[0].Messages != 5 {
		t.Errorf("/api/topics/orders: %+v, want five messages in archive", topic)
	}
	admin(t, "GET", addr, "/api/topics/orders/archive", "", nil)
	admin(t, "GET", addr, "/api/nodes/"+d.HTTP, "", nil)
	admin(t, "GET", addr, "/api/counter", "", nil)
	for _, action := range []string{"pause", "unpause", "empty"} {
		admin(t, "POST", addr, "/api/topics/orders/archive", `{"action":"`+action+`"}`, nil)
		admin(t, "POST", addr, "/api/topics/orders", `{"action":"`+action+`"}`, nil)
	}
	admin(t, "POST", addr, "/api/topics", `{"topic":"made","channel":"audit"}`, nil)
	admin(t, "DELETE", addr, "/api/topics/orders/archive", "", nil)
	admin(t, "DELETE", addr, "/api/topics/orders", "", nil)
	harness.Eventually(t, harness.PropagationTimeout, "the topic is deleted", func() error {
		return wantNames(lookupd.HTTP, "/topics", "made")
	})
}
