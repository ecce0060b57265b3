package main

import (
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

// closingLines matches the lines that a connection logs in the background while it closes.
const closingLines = `(?:.* INF .*\n)*`

// numbered returns the records "1" to "n".
func numbered(n int) []string {
	records := make([]string, n)
	for i := range records {
		records[i] = fmt.Sprint(i + 1)
	}
	return records
}

// syncEach makes an nsqd advise batches.
func syncEach(o *nsqd.Options) { o.SyncEvery = 1 }

// start runs to_nsq for topic t, with the records as its input.
func start(t *testing.T, records []string, flags ...string) *commandtest.Command {
	return commandtest.StartWith(t, runWithLongTimeouts, strings.NewReader(strings.Join(records, "\n")+"\n"), nil, append(flags, "--topic=t")...)
}

// expectExactly fails unless the channel "sink" receives the records in order, and no others.
func expectExactly(t *testing.T, n *nsqdtest.NSQD, records []string) {
	t.Helper()
	if got := n.Take("t", "sink", len(records)); !slices.Equal(got, records) {
		t.Errorf("received %.20q, want %.20q", got, records)
	}
	n.AwaitChannel("t", "sink", func(c nsqdtest.Channel) bool { return c.Messages == int64(len(records)) })
}

// filterFrames starts a proxy for n, and returns the flag that selects it. The proxy passes each frame
// from n to keep, and closes the connection instead of forwarding it if the result is false.
func filterFrames(t *testing.T, n *nsqdtest.NSQD, keep func(frame string) bool) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})

	serve := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", n.TCP)
		if err != nil {
			t.Error(err)
			return
		}
		defer server.Close()
		running.Go(func() {
			io.Copy(server, client)
			server.(*net.TCPConn).CloseWrite()
		})
		for {
			var raw strings.Builder
			frame, err := nsq.ReadResponse(io.TeeReader(server, &raw), 0)
			if err != nil || !keep(string(frame[4:])) {
				return
			}
			io.WriteString(client, raw.String())
		}
	}
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			running.Go(func() { serve(client) })
		}
	})
	return "--nsqd-tcp-address=" + listener.Addr().String()
}

// countPublishes is like filterFrames, but its proxy counts the acknowledged publishes.
func countPublishes(t *testing.T, n *nsqdtest.NSQD) (flag string, publishes *atomic.Int64) {
	publishes = new(atomic.Int64)
	return filterFrames(t, n, func(frame string) bool {
		if frame == "OK" {
			publishes.Add(1)
		}
		return true
	}), publishes
}

func TestAvailableRecordsArePublishedTogether(t *testing.T) {
	t.Parallel()
	n := nsqdtest.StartWith(t, syncEach)
	sink(n)
	address, publishes := countPublishes(t, n)
	records := numbered(3000)
	if code := start(t, records, address).Wait(); code != 0 || publishes.Load() > 10 {
		t.Errorf("exit code %d after %d publishes, want 0 after at most 10", code, publishes.Load())
	}
	expectExactly(t, n, records)
}

func TestLoadsAQueueThatIsSmallerThanABatch(t *testing.T) {
	t.Parallel()
	// nsqd closes the connection after a refusal unless it recognizes go-nsq.
	for _, agent := range []string{"go-nsq/1.1.0", "custom"} {
		t.Run(agent, func(t *testing.T) {
			unlimited := nsqdtest.StartWith(t, syncEach)
			stored := nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxDepth: 7})
			stored.Close()
			limited := nsqdtest.StartWith(t, func(o *nsqd.Options) {
				syncEach(o)
				o.DataPath = stored.Data
			})
			sink(unlimited)
			sink(limited)
			records := numbered(100)
			c := start(t, records, "--nsqd-tcp-address="+unlimited.TCP, "--nsqd-tcp-address="+limited.TCP, "--producer-opt=user_agent,"+agent)
			c.Stderr.Await(t, "WARNING: waiting for space")
			expectExactly(t, limited, records)
			expectExactly(t, unlimited, records)
			if code := c.Wait(); code != 0 {
				t.Errorf("exit code %d, want 0", code)
			}
		})
	}
}

// A TCP reset can destroy the error frame for an oversized MPUB.
func TestSizeLimitsAreFoundWhenTheRefusalIsLost(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name      string
		limit     func(*nsqd.Options)
		code      int
		published int
	}{
		{"body", func(o *nsqd.Options) { o.MaxBodySize = 600 }, 0, 300},
		{"message", func(o *nsqd.Options) { o.MaxMsgSize = 2 }, 1, 99},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := nsqdtest.StartWith(t, func(o *nsqd.Options) {
				syncEach(o)
				tt.limit(o)
			})
			sink(n)
			var lost atomic.Bool
			address := filterFrames(t, n, func(frame string) bool { return !strings.HasPrefix(frame, "E_BAD_") || lost.Swap(true) })
			records := numbered(300)
			c := start(t, records, address)
			if code := c.Wait(); code != tt.code || !lost.Load() {
				t.Fatalf("exit code %d, refusal lost: %v; want %d and true", code, lost.Load(), tt.code)
			}
			expectExactly(t, n, records[:tt.published])
			if tt.code != 0 {
				c.Stderr.Await(t, "records 1 to 99 were acknowledged; no later record was published\n"+closingLines+".*ERROR: record 100: .*E_BAD_MESSAGE")
			}
		})
	}
}

func TestLimitOfOneRecordIsFoundWhenTheRefusalIsLost(t *testing.T) {
	t.Parallel()
	n := nsqdtest.StartWith(t, func(o *nsqd.Options) { o.MaxMsgSize, o.MaxBodySize = bufferedRecord, 600 })
	var lost atomic.Bool
	address := filterFrames(t, n, func(frame string) bool { return !strings.HasPrefix(frame, "E_BAD_") || lost.Swap(true) })
	c := start(t, []string{strings.Repeat("x", bufferedRecord+1)}, address)
	if code := c.Wait(); code != 1 || !lost.Load() {
		t.Fatalf("exit code %d, refusal lost: %v; want 1 and true", code, lost.Load())
	}
	c.Stderr.Await(t, `ERROR: record 1: .* too big 32769 > 32768 bytes \(nsqd's --max-msg-size\)`)
}

func TestLostAcknowledgementIsReportedForEachNSQD(t *testing.T) {
	t.Parallel()
	first, second := nsqdtest.StartWith(t, syncEach), nsqdtest.StartWith(t, syncEach)
	sink(second)
	var publishes atomic.Int64
	address := filterFrames(t, second, func(frame string) bool { return frame != "OK" || publishes.Add(1) != 2 })
	records := slices.Repeat([]string{"x"}, 2040) // three batches that arrive with the first read
	c := start(t, records, "--nsqd-tcp-address="+first.TCP, address)
	if code := c.Wait(); code != 1 {
		t.Errorf("exit code %d, want 1", code)
	}
	c.Stderr.Await(t, "nsqd "+first.TCP+": records 1 to 2000 were acknowledged; no later record was published\n"+closingLines+
		".*: records 1 to 1000 were acknowledged; records 1001 to 2000 may have been published; no later record was published\n")
	expectExactly(t, second, records[:2000])
}

func TestDiscoveredNSQDReceivesSmallerBatchesAfterARefusal(t *testing.T) {
	t.Parallel()
	lookupd := lookupdtest.Start(t)
	n := nsqdtest.StartWith(t, func(o *nsqd.Options) {
		syncEach(o)
		o.LookupdTCPAddresses, o.MaxBodySize = []string{lookupd.TCP}, 600
	})
	sink(n)
	lookupd.AwaitProducers("t", 1)
	records := numbered(300)
	c := start(t, records, "--lookupd-http-address="+lookupd.HTTP)
	if code := c.Wait(); code != 0 || strings.Contains(c.Stderr.String(), "twice") {
		t.Errorf("exit code %d, want 0 and no warning about duplicates", code)
	}
	expectExactly(t, n, records)
}
