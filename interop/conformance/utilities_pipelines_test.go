package conformance

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"nsqraft/interop/internal/harness"
)

// awaitConsumer waits until the channel has a client.
func awaitConsumer(t *testing.T, d *harness.NSQD, topic, channel string) {
	t.Helper()
	connected := func(c harness.ChannelState) bool { return c.Clients == 1 }
	harness.Eventually(t, harness.ToolTimeout, "the consumer connects", d.Channel(topic, channel, "connected to one client", connected))
}

// The ephemeral channel of nsq_tail holds 10,000 messages, and drops the rest of a faster load.
// The test is not parallel, because the consumer must get as much CPU time as the publisher.
func TestUpstreamTailReceivesEveryLineOfToNSQ(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	input := strings.Join(paddedLines(50_000, 5), "\n") + "\n"
	for name, start := range map[string]func(*testing.T) *harness.NSQD{
		"upstream nsqd": func(t *testing.T) *harness.NSQD { return harness.StartNSQDOf(t, "stock") },
		"default flags": func(t *testing.T) *harness.NSQD { return harness.StartNSQDOf(t, "ours") },
		"replication as in nsqctl dev": func(t *testing.T) *harness.NSQD {
			lookupds := harness.TCPAddrs(harness.StartCluster(t).Nodes)
			harness.StartNSQDWith(t, "ours", []string{"--copies=2"}, lookupds...)
			d := harness.StartNSQDWith(t, "ours", []string{"--copies=2"}, lookupds...)
			harness.Eventually(t, harness.ReadyTimeout, "the replica is in sync", d.ReportsReplication("Own:{Complete:true"))
			return d
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := start(t)
			tail := harness.StartTool(t, "stock", "nsq_tail", nil, "--topic=t", "--channel=tail#ephemeral", "--nsqd-tcp-address="+d.TCP)
			awaitConsumer(t, d, "t", "tail#ephemeral")

			loader := harness.StartTool(t, "ours", "to_nsq", strings.NewReader(input), "--topic=t", "--nsqd-tcp-address="+d.TCP)
			for tenths := 1; tenths <= 10; tenths++ { // the timeout limits a stall, not the whole load
				harness.Eventually(t, harness.ToolTimeout, "nsq_tail prints the lines in order", func() error {
					if got := tail.Stdout(); !strings.HasPrefix(got, input[:len(input)*tenths/10]) {
						return fmt.Errorf("it printed %d lines", strings.Count(got, "\n"))
					}
					return nil
				})
			}
			loader.WantExit(0)
		})
	}
}

// startShop starts a form handler at /orders that stores each order, and then confirms it with a
// redirect to itself or to another page. stored returns the sorted orders.
func startShop(t *testing.T) (url string, stored func() []string) {
	var mu sync.Mutex
	var orders []string
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("POST /orders", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		n := len(orders)
		orders = append(orders, string(body))
		http.Redirect(w, r, []string{"/orders", "/thanks"}[n%2], http.StatusSeeOther)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	return server.URL + "/orders", func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Sorted(slices.Values(orders))
	}
}

// to_nsq feeds nsq_to_nsq, whose destination feeds nsq_tail, nsq_to_file and nsq_to_http. The utilities
// of both products must give the same results.
func TestPipelineOfUtilitiesMatchesUpstream(t *testing.T) {
	t.Parallel()
	var records, want []string
	for n := 10; n < 30; n++ {
		records = append(records, fmt.Sprintf(`{"secret":1,"n":%d.0,"o":{"z":1e3,"a":"\u00e4"}}`, n))
		want = append(want, fmt.Sprintf(`{"n":%d,"o":{"a":"ä","z":1000}}`, n))
	}
	lines := strings.Join(want, "\n") + "\n"

	eachBackend(t, func(t *testing.T, w backend) {
		d := w.nsqd(t)
		nsqd := "--nsqd-tcp-address=" + d.TCP
		for _, which := range []string{"stock", "ours"} {
			in, out := which+"-in", which+"-out"
			shop, stored := startShop(t)
			tail := harness.StartTool(t, which, "nsq_tail", nil, nsqd, "--topic="+out, "--channel=tail")
			harness.StartTool(t, which, "nsq_to_http", nil, nsqd, "--topic="+out, "--channel=http", "--post="+shop)
			archive := newToFile(t, which, nsqd, "--topic="+out, "--filename-format=<DATETIME>", "--datetime-format=2006",
				"--sync-interval=5m", "--consumer-opt=msg_timeout,10m")
			archive.MustStart()
			for _, channel := range []string{"tail", "http", which} {
				awaitConsumer(t, d, out, channel)
			}

			harness.StartTool(t, which, "to_nsq", strings.NewReader(strings.Join(records, ";")+"\n"), nsqd, "--topic="+in, "--delimiter=;").WantExit(0)
			harness.StartTool(t, which, "nsq_to_nsq", nil, nsqd, "--topic="+in, "--destination-topic="+out,
				"--destination-nsqd-tcp-address="+d.TCP, "--whitelist-json-field=n", "--whitelist-json-field=o")

			harness.Eventually(t, harness.ToolTimeout, which+": nsq_tail prints the messages", tail.Prints(lines))
			harness.Eventually(t, harness.ToolTimeout, which+": the file is readable before a sync", func() error {
				files := archive.Files()
				for name, text := range files {
					if name != "out/2006" && text == lines {
						return nil
					}
				}
				return fmt.Errorf("the files are %q", files)
			})
			harness.Eventually(t, harness.ToolTimeout, which+": nsq_to_http finishes the messages", d.Empty(out, "http", len(want)))
			if got := stored(); !slices.Equal(got, want) {
				t.Errorf("%s: the endpoint stored %q, want %q", which, got, want)
			}
		}
	})
}
