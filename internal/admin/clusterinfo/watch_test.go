package clusterinfo

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

// watchHosts watches the producers of topic t until the test ends, and returns channels with their sorted
// host names and with the errors.
func watchHosts(t *testing.T, c *Client, interval time.Duration, lookupds ...string) (hosts chan []string, failed chan error) {
	hosts, failed = make(chan []string, 100), make(chan error, 100)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		changed := func(producers []*Producer) {
			var names []string
			for _, p := range producers {
				names = append(names, p.Hostname)
			}
			slices.Sort(names)
			hosts <- names
		}
		c.WatchProducers(ctx, lookupds, "t", "c", interval, changed, func(err error) { failed <- err })
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return hosts, failed
}

// until receives from ch until want accepts a value.
func until[T any](t *testing.T, ch <-chan T, what string, want func(T) bool) {
	t.Helper()
	timeout := time.After(testTimeout)
	var last T
	for {
		select {
		case last = <-ch:
			if want(last) {
				return
			}
		case <-timeout:
			t.Fatalf("%s: timed out; the last value was %v", what, last)
		}
	}
}

func these(names ...string) func([]string) bool {
	return func(got []string) bool { return slices.Equal(got, names) }
}

func create(t *testing.T, lookupd, topic string) {
	t.Helper()
	if failed := failures(newClient(t).CreateTopic(t.Context(), Targets{Lookupds: []string{lookupd}}, topic)); failed != nil {
		t.Fatal(failed)
	}
}

// The polling interval is an hour, so only blocking queries can report the changes.
func TestWatchContinuesAfterARestartOfTheLookupd(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		c := newClient(t)
		hosts, failed := watchHosts(t, c, time.Hour, l.HTTP)
		until(t, hosts, "at first", these())
		var nsqds []net.Conn
		for i, want := range [][]string{{"a"}, {"a", "b"}, {"a", "b", "c"}} {
			nsqds = append(nsqds, registerHost(t, l.TCP, want[i]))
			until(t, hosts, "registered", these(want...))
		}
		nsqds[1].Close()
		until(t, hosts, "disconnected", these("a", "c"))

		// A restarted nsqlookupd has lost its data, and has a lower index.
		l.Close()
		until(t, failed, "while it is down", func(err error) bool { return err != nil })
		l = lookupdtest.StartAt(t, l.TCP, l.HTTP)
		until(t, hosts, "restarted", these())
		registerHost(t, l.TCP, "d")
		until(t, hosts, "registered", these("d"))
	})
}

func TestWatchUsesTheOtherLookupdsWhileOneFails(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		a, b := lookupdtest.Start(t), lookupdtest.Start(t)
		registerHost(t, a.TCP, "a")
		registerHost(t, b.TCP, "b")
		hosts, _ := watchHosts(t, newClient(t), time.Hour, a.HTTP, b.HTTP, dead(t))
		until(t, hosts, "both", these("a", "b"))
		b.Close()
		until(t, hosts, "one", these("a"))
		registerHost(t, a.TCP, "c")
		until(t, hosts, "registered", these("a", "c"))
	})
}

// register registers an nsqd with the topic until the connection closes.
func register(t *testing.T, lookupd string, port int, topic string) net.Conn {
	t.Helper()
	return registerAs(t, lookupd, "h", port, topic)
}

// registerHost is register for topic t and an nsqd whose host name is one letter.
func registerHost(t *testing.T, lookupd, letter string) net.Conn {
	t.Helper()
	return registerAs(t, lookupd, letter, 10*int(letter[0]), "t")
}

func registerAs(t *testing.T, lookupd, hostname string, port int, topic string) net.Conn {
	t.Helper()
	conn, err := nsqtest.Dial(t)(t.Context(), lookupd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(testTimeout))
	identity, _ := json.Marshal(map[string]any{"broadcast_address": "127.0.0.1", "hostname": hostname, "tcp_port": port, "http_port": port + 1, "version": "1.3.0"})
	fmt.Fprintf(conn, "  V1IDENTIFY\n%s%s", binary.BigEndian.AppendUint32(nil, uint32(len(identity))), identity)
	fmt.Fprintf(conn, "REGISTER %s\n", topic)
	for range 2 {
		var size [4]byte
		if _, err := io.ReadFull(conn, size[:]); err != nil {
			t.Fatal(err)
		}
		if _, err := io.CopyN(io.Discard, conn, int64(binary.BigEndian.Uint32(size[:]))); err != nil {
			t.Fatal(err)
		}
	}
	return conn
}

func TestWatchReportsNewProducersImmediately(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		seen := make(chan []*Producer, 100)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			newClient(t).WatchProducers(ctx, []string{l.HTTP}, "t", "c", time.Hour, func(p []*Producer) { seen <- p }, nil)
		}()
		defer func() {
			cancel()
			<-done
		}()
		ports := func(want ...int) func([]*Producer) bool {
			return func(got []*Producer) bool {
				return slices.EqualFunc(got, want, func(p *Producer, port int) bool { return p.TCPPort == port })
			}
		}
		until(t, seen, "an unknown topic", ports())
		create(t, l.HTTP, "another")
		first := register(t, l.TCP, 1000, "t")
		until(t, seen, "registered", ports(1000))
		register(t, l.TCP, 2000, "t")
		until(t, seen, "the second", ports(1000, 2000))
		first.Close()
		until(t, seen, "without the first", ports(2000))
	})
}

// lookupOf returns a /lookup response with the comma-separated hosts.
func lookupOf(hosts string) string {
	var rows []string
	for host := range strings.SplitSeq(hosts, ",") {
		rows = append(rows, fmt.Sprintf(`{"broadcast_address":%q,"hostname":%[1]q,"tcp_port":4150,"http_port":4151}`, host))
	}
	return `{"producers":[` + strings.Join(rows, ",") + `]}`
}

func TestWatchPollsUpstream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := newFakeNet()
		fake.set("l1:1", "/lookup", lookupOf("a"))
		fake.set("l2:1", "/lookup", lookupOf("b"))
		c := newClient(t)
		c.http = &http.Client{Transport: fake}
		hosts, failed := watchHosts(t, c, 10*time.Second, "l1:1", "l2:1", "l1:1")
		synctest.Wait()
		equal(t, "at first", <-hosts, []string{"a", "b"})
		time.Sleep(time.Minute)
		synctest.Wait()
		equal(t, "notifications without a change", len(hosts), 0)
		if n := fake.count("l1:1/lookup"); n < 5 || n > 7 {
			t.Errorf("%d requests in a minute, want one every 10 s", n)
		}
		fake.set("l1:1", "/lookup", lookupOf("a,c"))
		time.Sleep(12 * time.Second)
		synctest.Wait()
		equal(t, "with a new nsqd", <-hosts, []string{"a", "b", "c"})

		fake.remove("l2:1")
		time.Sleep(12 * time.Second)
		synctest.Wait()
		equal(t, "without the second", <-hosts, []string{"a", "c"})
		equal(t, "failures while one nsqlookupd responds", len(failed), 0)

		fake.remove("l1:1")
		time.Sleep(3 * time.Minute)
		synctest.Wait()
		equal(t, "changes while all fail", len(hosts), 0)
		if n := len(failed); n < 5 || n > 35 {
			t.Errorf("%d failures in 3 minutes, want pauses that grow to 10 s", n)
		}
		if err := <-failed; !strings.Contains(err.Error(), "all 2 requests failed") {
			t.Errorf("got %v, want an error for both nsqlookupds", err)
		}
		fake.set("l2:1", "/lookup", lookupOf("a,c"))
		time.Sleep(12 * time.Second)
		synctest.Wait()
		equal(t, "notifications when it returns with the same hosts", len(hosts), 0)
	})
}

// An overloaded nsqlookupd answers blocking queries immediately. The client must then limit its request rate.
func TestWatchLimitsItsRateIfQueriesDoNotBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var asked atomic.Int64
		c := newClient(t)
		c.http = &http.Client{Transport: transport(func(r *http.Request) string {
			asked.Add(1)
			return lookupOf("a")
		})}
		hosts, _ := watchHosts(t, c, time.Hour, "l:1")
		time.Sleep(time.Minute)
		synctest.Wait()
		equal(t, "hosts", <-hosts, []string{"a"})
		if n := asked.Load(); n < 30 || n > 80 {
			t.Errorf("%d requests in a minute, want 30 to 80", n)
		}
	})
}

// A transport responds to each request with a body and a constant index.
type transport func(*http.Request) string

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{
		StatusCode: http.StatusOK,
		Header:     http.Header{"X-Nsq-Index": {"7"}, "X-Nsq-Content-Type": {"nsq; version=1.0"}},
		Body:       io.NopCloser(strings.NewReader(t(r))),
	}, nil
}

func TestFirstResultWaitsBrieflyForSlowLookupds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := newFakeNet()
		fake.set("l1:1", "/lookup", lookupOf("a"))
		fake.hang("l2:1", true)
		c := newClient(t)
		c.http = &http.Client{Transport: fake}
		start := time.Now()
		hosts, _ := watchHosts(t, c, time.Minute, "l1:1", "l2:1")
		equal(t, "hosts", <-hosts, []string{"a"})
		equal(t, "time", time.Since(start), settle)
	})
}
