// Package lookupdtest starts this module's nsqlookupd for the tests of its clients. It is
// separate from nsqtest, which lookupd's own tests import.
package lookupdtest

import (
	"encoding/json"
	"net/http"
	"net/url"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/lookupdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd"
)

// A Lookupd is one nsqlookupd in memory. It uses real sockets, unless nsqtest.Simulate runs the test.
type Lookupd struct {
	TCP, HTTP string // addresses
	server    *lookupd.Server
	t         testing.TB
}

// Start starts an nsqlookupd that stops at the end of the test at the latest.
func Start(t testing.TB) *Lookupd {
	t.Helper()
	return StartWith(t, func(*lookupd.Options) {})
}

// StartAt is like Start, but uses the given addresses, such as those of a closed Lookupd.
func StartAt(t testing.TB, tcp, http string) *Lookupd {
	t.Helper()
	return StartWith(t, func(o *lookupd.Options) { o.TCPAddress, o.HTTPAddress = tcp, http })
}

// StartWith starts an nsqlookupd on addresses that stay reserved after Close. change may
// override them.
func StartWith(t testing.TB, change func(*lookupd.Options)) *Lookupd {
	t.Helper()
	o := lookupd.DefaultOptions()
	o.TCPAddress = nsqtest.FreeAddress(t)
	o.HTTPAddress = nsqtest.FreeAddress(t)
	o.BroadcastAddress = "127.0.0.1"
	change(o)
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	env := lookupdenv.Env{MinTimeout: nsqtest.Timeout}
	if nsqtest.Simulated(t) {
		env = lookupdenv.Env{Listen: nsqtest.Listen(t), Dial: nsqtest.Dial(t)}
	}
	l := &Lookupd{t: t, server: lookupd.NewInEnv(o, hclog.NewNullLogger(), env)}
	if err := l.server.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	l.TCP, l.HTTP = l.server.TCPAddr().String(), l.server.HTTPAddr().String()
	return l
}

// Close stops the nsqlookupd and discards its registry. It may be called twice.
func (l *Lookupd) Close() {
	if err := l.server.Close(); err != nil {
		l.t.Error(err)
	}
	nsqtest.AwaitForks()
}

// AwaitProducers waits until it lists n producers of topic, and fails the test if that
// takes longer than nsqtest.Timeout.
func (l *Lookupd) AwaitProducers(topic string, n int) {
	l.t.Helper()
	for deadline := time.Now().Add(nsqtest.Timeout); l.producers(topic) != n; time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			l.t.Fatalf("%d producers of topic %s, want %d", l.producers(topic), topic, n)
		}
	}
}

func (l *Lookupd) producers(topic string) int {
	l.t.Helper()
	resp, err := nsqtest.HTTPClient(l.t).Get("http://" + l.HTTP + "/lookup?topic=" + url.QueryEscape(topic))
	if err != nil {
		l.t.Fatal(err)
	}
	defer resp.Body.Close()
	var answer struct {
		Producers []json.RawMessage `json:"producers"`
	}
	if resp.StatusCode == http.StatusNotFound {
		return 0
	}
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
		l.t.Fatal(err)
	}
	return len(answer.Producers)
}
