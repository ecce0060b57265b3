// Package nsqdtest starts this module's nsqd for the tests of publishers and consumers. It is
// separate from nsqtest, which nsqd's own tests import.
package nsqdtest

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/nsqdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd"
)

// An NSQD is one nsqd with its data in a temporary directory. It uses real sockets, unless
// nsqtest.Simulate runs the test.
type NSQD struct {
	TCP, HTTP string // addresses
	Data      string // data directory
	server    *nsqd.Server
	t         testing.TB
}

// Start starts an nsqd that registers with the given nsqlookupd TCP addresses. It stops at the
// end of the test at the latest.
func Start(t testing.TB, lookupds ...string) *NSQD {
	t.Helper()
	return StartWith(t, func(o *nsqd.Options) { o.LookupdTCPAddresses = lookupds })
}

// StartAt is like Start, but uses the given addresses, such as those of a closed NSQD.
func StartAt(t testing.TB, tcp, http string, lookupds ...string) *NSQD {
	t.Helper()
	return StartWith(t, func(o *nsqd.Options) {
		o.TCPAddress = tcp
		o.HTTPAddress = http
		o.LookupdTCPAddresses = lookupds
	})
}

// StartIn is like StartAt, but reuses the data directory of a closed NSQD.
func StartIn(t testing.TB, data, tcp, http string, lookupds ...string) *NSQD {
	t.Helper()
	return StartWith(t, func(o *nsqd.Options) {
		o.DataPath = data
		o.TCPAddress = tcp
		o.HTTPAddress = http
		o.LookupdTCPAddresses = lookupds
	})
}

// StartAs is like Start, but sets the broadcast address.
func StartAs(t testing.TB, broadcast string, lookupds ...string) *NSQD {
	t.Helper()
	return StartWith(t, func(o *nsqd.Options) {
		o.BroadcastAddress = broadcast
		o.LookupdTCPAddresses = lookupds
	})
}

// StartWith is like Start, but lets change modify the options. By default the ports stay
// reserved after Close.
func StartWith(t testing.TB, change func(*nsqd.Options)) *NSQD {
	t.Helper()
	o := nsqd.DefaultOptions()
	o.TCPAddress = nsqtest.FreeAddress(t)
	o.HTTPAddress = nsqtest.FreeAddress(t)
	o.HTTPSAddress = ""
	o.BroadcastAddress = "127.0.0.1"
	o.DataPath = t.TempDir()
	if !nsqtest.Simulated(t) {
		o.HTTPConnectTimeout, o.HTTPRequestTimeout = nsqtest.Timeout, nsqtest.Timeout
	}
	change(o)
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	var env nsqdenv.Env
	if nsqtest.Simulated(t) {
		env = nsqdenv.Env{Listen: nsqtest.Listen(t), Dial: nsqtest.Dial(t)}
	}
	n := &NSQD{t: t, Data: o.DataPath, server: nsqd.NewInEnv(o, hclog.NewNullLogger(), env)}
	if err := n.server.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	n.TCP, n.HTTP = n.server.TCPAddr().String(), n.server.HTTPAddr().String()
	return n
}

// Close stops the nsqd, which writes its queued messages to disk. It may be called twice.
func (n *NSQD) Close() {
	if err := n.server.Close(); err != nil {
		n.t.Error(err)
	}
	nsqtest.AwaitForks()
}

// Publish publishes bodies to topic, one after the other.
func (n *NSQD) Publish(topic string, bodies ...string) {
	n.t.Helper()
	for _, body := range bodies {
		n.Post("/pub?topic="+url.QueryEscape(topic), body)
	}
}

// Post sends a request such as "/topic/create?topic=a", and requires status 200.
func (n *NSQD) Post(request, body string) {
	n.t.Helper()
	resp, err := nsqtest.HTTPClient(n.t).Post("http://"+n.HTTP+request, "", bytes.NewBufferString(body))
	if err != nil {
		n.t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		n.t.Fatalf("POST %s: %s", request, resp.Status)
	}
}

// A Channel holds a channel's statistics from /stats.
type Channel struct {
	Name     string `json:"channel_name"`
	Depth    int64  `json:"depth"`
	InFlight int64  `json:"in_flight_count"`
	Deferred int64  `json:"deferred_count"`
	Messages int64  `json:"message_count"`
	Requeued int64  `json:"requeue_count"`
	Clients  int    `json:"client_count"`
}

// Channel returns the current statistics of a channel; ok is false if it does not exist.
func (n *NSQD) Channel(topic, channel string) (c Channel, ok bool) {
	n.t.Helper()
	resp, err := nsqtest.HTTPClient(n.t).Get("http://" + n.HTTP + "/stats?format=json&include_clients=false&topic=" + url.QueryEscape(topic) + "&channel=" + url.QueryEscape(channel))
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	var stats struct {
		Topics []struct {
			Channels []Channel `json:"channels"`
		} `json:"topics"`
	}
	if err := json.NewDecoder(resp.Body).Decode(&stats); err != nil {
		n.t.Fatal(err)
	}
	for _, t := range stats.Topics {
		for _, c := range t.Channels {
			return c, true
		}
	}
	return Channel{}, false
}

// AwaitChannel waits until is returns true for the channel's statistics. It fails the
// test after nsqtest.Timeout.
func (n *NSQD) AwaitChannel(topic, channel string, is func(Channel) bool) {
	n.t.Helper()
	deadline := time.Now().Add(nsqtest.Timeout)
	for {
		c, ok := n.Channel(topic, channel)
		if ok && is(c) {
			return
		}
		if time.Now().After(deadline) {
			n.t.Fatalf("channel %s/%s did not reach the expected state; last stats: %+v", topic, channel, c)
		}
		time.Sleep(5 * time.Millisecond)
	}
}
