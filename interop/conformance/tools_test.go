package conformance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// admin sends one request to nsqadmin and decodes the response into v. The response must have
// status 200 and no warning about an nsqlookupd.
func admin(t testing.TB, method, addr, target, body string, v any) {
	t.Helper()
	b := harness.MustSend(t, method, addr, target, body)
	var m struct {
		Message string `json:"message"`
	}
	if err := json.Unmarshal([]byte(b), &m); err != nil {
		t.Fatalf("%s %s: %v in %q", method, target, err, b)
	}
	if m.Message != "" {
		t.Errorf("%s %s: message %q, want none", method, target, m.Message)
	}
	if v == nil {
		return
	}
	if err := json.Unmarshal([]byte(b), v); err != nil {
		t.Fatalf("%s %s: %v in %q", method, target, err, b)
	}
}

// TestUpstreamNSQAdminManagesACluster uses upstream nsqadmin, which sends every change to all three
// members in turn, as if each had its own registry.
func TestUpstreamNSQAdminManagesACluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	d.CreateTopic("orders")
	d.CreateChannel("orders", "archive")
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(all, "orders", d.HTTP))
	harness.Eventually(t, harness.PropagationTimeout, "the channel is registered", harness.Named(all, "/channels?topic=orders", "archive"))
	addr := harness.StartNSQAdmin(t, all...)

	var topics struct {
		Topics []string `json:"topics"`
	}
	admin(t, "GET", addr, "/api/topics", "", &topics)
	if want := []string{"orders"}; !slices.Equal(topics.Topics, want) {
		t.Errorf("/api/topics: %v, want %v", topics.Topics, want)
	}
	var nodes struct {
		Nodes []struct {
			RemoteAddresses []string `json:"remote_addresses"`
		} `json:"nodes"`
	}
	admin(t, "GET", addr, "/api/nodes", "", &nodes)
	// nsqadmin highlights the nsqd as a problem unless each nsqlookupd lists it once.
	if len(nodes.Nodes) != 1 || len(nodes.Nodes[0].RemoteAddresses) != 3 {
		t.Errorf("/api/nodes: %+v, want one node with three lookupd connections", nodes.Nodes)
	}

	admin(t, "POST", addr, "/api/topics", `{"topic":"made","channel":"audit"}`, nil)
	harness.Eventually(t, harness.PropagationTimeout, "the topic is created", harness.Named(all, "/channels?topic=made", "audit"))
	admin(t, "GET", addr, "/api/topics?inactive=true", "", nil)

	// Delete a channel that an nsqd has, and then one that only the registry has. Two of the three
	// requests that nsqadmin sends find it already deleted.
	admin(t, "DELETE", addr, "/api/topics/orders/archive", "", nil)
	admin(t, "DELETE", addr, "/api/topics/made/audit", "", nil)
	harness.Eventually(t, harness.PropagationTimeout, "channels deleted", func() error {
		return errors.Join(harness.Named(all, "/channels?topic=orders")(), harness.Named(all, "/channels?topic=made")())
	})
	admin(t, "DELETE", addr, "/api/topics/made", "", nil)
	harness.Eventually(t, harness.PropagationTimeout, "topic deleted", harness.Named(all, "/topics", "orders"))

	// nsqadmin tombstones the producer and deletes the topic on the nsqd. That removes the
	// registration and its tombstone.
	admin(t, "DELETE", addr, "/api/nodes/"+d.HTTP, `{"topic":"orders"}`, nil)
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is no longer listed", harness.Listed(all, "orders"))
	harness.Eventually(t, harness.PropagationTimeout, "deleted on the nsqd", func() error {
		a, err := harness.Request("POST", d.HTTP, "/topic/pause?topic=orders", "")
		if err == nil && a.Status != http.StatusNotFound {
			err = fmt.Errorf("nsqd still has the topic: status %d", a.Status)
		}
		return err
	})
}

// TestUpstreamToolsDiscoverNSQDsThroughACluster runs upstream's nsq_stat and nsq_tail with the
// addresses of the members.
func TestUpstreamToolsDiscoverNSQDsThroughACluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	all := harness.HTTPAddrs(c.Nodes)
	d := harness.StartNSQD(t, c.Nodes[2].TCP)
	d.CreateTopic("orders")
	d.CreateChannel("orders", "archive")
	for i := range 5 {
		d.Publish("orders", fmt.Sprintf("order %d", i))
	}
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed", harness.Listed(all, "orders", d.HTTP))

	// Expect one row below the header, with the five messages in memory or on disk.
	out := harness.RunTool(t, 10*time.Second, "nsq_stat", append(harness.RepeatFlag("--lookupd-http-address", all),
		"--topic=orders", "--channel=archive", "--interval=100ms", "--count=1")...)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if last := strings.Fields(lines[len(lines)-1]); !slices.Contains(last, "5") {
		t.Errorf("nsq_stat wrote\n%s\nwant a last row with 5 messages", out)
	}

	// nsq_tail discovers the nsqd through the members. It creates its own channel, so it receives
	// only later messages.
	done := make(chan struct{})
	defer func() { <-done }()
	stop := make(chan struct{})
	defer close(stop)
	go func() {
		defer close(done)
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-stop:
				return
			case <-tick.C:
				harness.Request("POST", d.HTTP, "/pub?topic=orders", "late order") // the output of nsq_tail shows the result
			}
		}
	}()
	out = harness.RunTool(t, 20*time.Second, "nsq_tail", append(harness.RepeatFlag("--lookupd-http-address", all),
		"--topic=orders", "-n=3")...)
	if want := strings.Repeat("late order\n", 3); out != want {
		t.Errorf("nsq_tail wrote %q, want %q", out, want)
	}
}

// TestGoNSQConsumerDiscoversNSQDsThroughACluster connects a go-nsq consumer to upstream nsqds
// through three members, also while one member is down.
func TestGoNSQConsumerDiscoversNSQDsThroughACluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t)
	first := harness.StartNSQD(t, harness.TCPAddrs(c.Nodes)...)
	first.CreateTopic("orders")
	harness.Eventually(t, harness.PropagationTimeout, "the first nsqd is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "orders", first.HTTP))

	cfg := nsq.NewConfig()
	cfg.LookupdPollInterval = 100 * time.Millisecond
	cfg.MaxInFlight = 10
	consumer, err := nsq.NewConsumer("orders", "billing", cfg)
	if err != nil {
		t.Fatal(err)
	}
	consumer.SetLogger(log.New(io.Discard, "", 0), nsq.LogLevelError)
	received := make(chan string, 100)
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		received <- string(m.Body)
		return nil
	}))
	if err := consumer.ConnectToNSQLookupds(harness.HTTPAddrs(c.Nodes)); err != nil {
		t.Fatal(err)
	}
	defer func() {
		consumer.Stop()
		<-consumer.StopChan
	}()

	receive := func(d *harness.NSQD, prefix string) {
		t.Helper()
		want := make(map[string]bool)
		for i := range 20 {
			body := fmt.Sprintf("%s %d", prefix, i)
			want[body] = true
			d.Publish("orders", body)
		}
		deadline := time.After(20 * time.Second)
		for len(want) > 0 {
			select {
			case body := <-received:
				delete(want, body) // duplicates are allowed
			case <-deadline:
				t.Fatalf("%d messages published to %s did not arrive", len(want), d.Name)
			}
		}
	}
	receive(first, "from the first")

	// A second nsqd starts while a member is down. The consumer queries one member at a time, so
	// each running member must list the nsqd.
	down := c.Nodes[0]
	down.Kill()
	up := c.Running()
	second := harness.StartNSQD(t, up[0].TCP)
	second.CreateTopic("orders")
	harness.Eventually(t, harness.PropagationTimeout, "the second nsqd is listed", harness.Listed(harness.HTTPAddrs(up), "orders", first.HTTP, second.HTTP))
	receive(second, "from the second")
}
