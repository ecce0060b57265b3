package lookup

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/listenhook"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd"
)

// eventually is for simulated time.
var eventually = nsqtest.Poll{Timeout: 10 * time.Second, Interval: 5 * time.Millisecond}.Until

// A realLookupd is a standalone nsqlookupd on a simulated network.
type realLookupd struct {
	tcp, url string
	client   *http.Client

	t      *testing.T
	server *lookupd.Server
}

// startLookupd starts an nsqlookupd with an empty registry. host must be an IP address. The nsqlookupd stops at
// the end of the test at the latest.
func startLookupd(t *testing.T, network *nsqtest.Network, host string) *realLookupd {
	t.Helper()
	o := lookupd.DefaultOptions()
	o.TCPAddress, o.HTTPAddress, o.BroadcastAddress = host+":4160", host+":4161", host
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	server := lookupd.New(o, hclog.NewNullLogger())
	listenhook.Set(server, network.Listen)
	if err := server.Open(); err != nil {
		t.Fatal(err)
	}

	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return network.Dial(ctx, "test", addr) }
	r := &realLookupd{
		tcp: o.TCPAddress, url: "http://" + o.HTTPAddress, t: t, server: server,
		client: &http.Client{Transport: &http.Transport{DialContext: dial}},
	}
	t.Cleanup(r.close)
	return r
}

// close may be called twice.
func (r *realLookupd) close() {
	r.client.CloseIdleConnections()
	if err := r.server.Close(); err != nil {
		r.t.Error(err)
	}
}

// serveHTTP serves handler at addr until the test ends.
func serveHTTP(t *testing.T, network *nsqtest.Network, addr string, handler http.HandlerFunc) {
	t.Helper()
	server := &http.Server{Handler: handler}
	go server.Serve(listenAs(t, network, addr).ln)
	t.Cleanup(func() { server.Close() })
}
