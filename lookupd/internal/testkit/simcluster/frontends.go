package simcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/lookupd/internal/api"
	"nsqraft/lookupd/internal/maintenance"
	"nsqraft/lookupd/internal/metrics"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/security"
	"nsqraft/lookupd/internal/session"
	"nsqraft/lookupd/internal/testkit"
	"nsqraft/lookupd/internal/waiting"
)

// The IDENTIFY fields that distinguish the two kinds of nsqd.
const (
	UpstreamNSQD = `"version":"1.3.0"`
	CurrentNSQD  = `"version":"1.3.0+raft.0.12.0","accepts_pending":true`
)

// Handshake returns the magic and the IDENTIFY command of an nsqd of the given kind.
func Handshake(host, kind string) string {
	body := fmt.Sprintf(`{"broadcast_address":%q,"hostname":%[1]q,"tcp_port":4150,"http_port":4151,%s}`, host, kind)
	return "  V1" + testkit.Identify(body)
}

// FrontEnds are the components of an nsqlookupd above its registry.
type FrontEnds struct {
	API         API
	Table       *session.Table
	Maintenance *maintenance.Worker

	t        *testing.T
	sessions *session.Server
}

// NewFrontEnds returns front ends for a fake registry. They have no overlay and no background work,
// and their API must not receive requests that need an api.Member.
func NewFrontEnds(t *testing.T, reg *testkit.Registry) *FrontEnds {
	return newFrontEnds(t, reg, nil, nil, new(session.Table), waiting.NewList())
}

func newFrontEnds(
	t *testing.T, reg replica.Registry, member api.Member, membership func() *wire.Membership, table *session.Table,
	consumers *waiting.List,
) *FrontEnds {
	rules := new(security.Rules)
	m := metrics.New()
	log := hclog.NewNullLogger()
	sessions := session.NewServer(session.Config{
		Registry: reg, Membership: membership, Table: table, Rules: rules, Metrics: m, Log: log,
		IdentifyResponse: []byte(testkit.IdentifyResponse), InactiveTimeout: 5 * time.Minute, Grace: replica.DefaultOptions().SessionGrace,
	})
	server := api.NewServer(t.Context(), api.Config{
		Registry: reg, Member: member, Sessions: table, Waiting: consumers, Rules: rules, Metrics: m, Log: log,
		TombstoneLifetime: 45 * time.Second,
		ConnectionsFull:   func() bool { return false },
		CompleteStatus:    sessions.FillStatus,
		AccessReport:      func() access.Report { return access.Report{} },
	})
	return &FrontEnds{API: API{server.Router(), t}, Table: table, Maintenance: maintenance.NewWorker(reg, log), t: t, sessions: sessions}
}

// Dial opens a connection to the TCP port.
func (f *FrontEnds) Dial() *testkit.Conn { return testkit.Dial(f.t, f.sessions.Handle) }

// Identified connects as testkit.Producer(i). The response must arrive before the clock advances.
func (f *FrontEnds) Identified(i int) *testkit.Conn {
	f.t.Helper()
	c := f.Dial()
	c.Want(c.Send("  V1"+testkit.IdentifyAs(i)), testkit.IdentifyResponse)
	return c
}

// NSQD connects an nsqd that registers names and completes its replay.
func (f *FrontEnds) NSQD(host, kind string, names ...string) *testkit.Conn {
	f.t.Helper()
	return register(f.Dial(), host, kind, names)
}

// ResettingNSQD is like NSQD, but closing the connection resets it, as a socket with an unread
// response does.
func (f *FrontEnds) ResettingNSQD(host, kind string, names ...string) *testkit.Conn {
	f.t.Helper()
	return register(testkit.Dial(f.t, func(c net.Conn) { f.sessions.Handle(resettingConn{c}) }), host, kind, names)
}

type resettingConn struct{ net.Conn }

func (c resettingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if errors.Is(err, io.EOF) {
		err = syscall.ECONNRESET
	}
	return n, err
}

func register(c *testkit.Conn, host, kind string, names []string) *testkit.Conn {
	c.Command(Handshake(host, kind))
	for _, name := range names {
		c.Command("REGISTER " + name + "\n")
	}
	c.Command("PING\n")
	return c
}

// API is the HTTP API of one member.
type API struct {
	http.Handler
	t *testing.T
}

// Hosts returns the sorted hosts that /lookup lists, or the status if it is neither 200 nor 404.
func (a API) Hosts(topic string) string {
	w := testkit.Request(a, "GET /lookup?topic="+topic)
	var lookup cluster.Lookup
	if (w.Code != 200 && w.Code != 404) || json.Unmarshal(w.Body.Bytes(), &lookup) != nil {
		return fmt.Sprint(w.Code)
	}
	var hosts []string
	for _, p := range lookup.Producers {
		hosts = append(hosts, p.BroadcastAddress)
	}
	slices.Sort(hosts)
	return strings.Join(hosts, " ")
}

// WantHosts stops the test unless Hosts returns hosts.
func (a API) WantHosts(topic, hosts string) {
	a.t.Helper()
	if got := a.Hosts(topic); got != hosts {
		a.t.Fatalf("lookup of %s lists %q, want %q", topic, got, hosts)
	}
}

// WantHostsFor calls WantHosts repeatedly for the given time.
func (a API) WantHostsFor(period time.Duration, topic, hosts string) {
	a.t.Helper()
	for start := time.Now(); time.Since(start) < period; time.Sleep(period / 500) {
		a.WantHosts(topic, hosts)
	}
}

// Clones returns that field of the response to GET /cluster.
func (a API) Clones() []cluster.Clones {
	a.t.Helper()
	w := testkit.Request(a, "GET /cluster")
	var st cluster.Status
	if err := json.Unmarshal(w.Body.Bytes(), &st); err != nil || w.Code != http.StatusOK {
		a.t.Fatalf("GET /cluster returned %d %s", w.Code, w.Body)
	}
	return st.Clones
}

// Uncommitted reports whether responses have the X-Nsq-Uncommitted header.
func (a API) Uncommitted() bool {
	return testkit.Request(a, "GET /topics").Header().Get("X-Nsq-Uncommitted") != ""
}

// WantChannels checks the channels of a topic, separated by spaces.
func (a API) WantChannels(topic, want string) {
	a.t.Helper()
	w := testkit.Request(a, "GET /channels?topic="+topic)
	var list cluster.Channels
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil || w.Code != http.StatusOK || strings.Join(list.Channels, " ") != want {
		a.t.Fatalf("the channels of %s are %d %s, want %q", topic, w.Code, w.Body, want)
	}
}

// WantStatus sends a request and stops the test unless the response has the status want.
func (a API) WantStatus(request string, want int) {
	a.t.Helper()
	if w := testkit.Request(a, request); w.Code != want {
		a.t.Fatalf("%s returned %d %s, want %d", request, w.Code, w.Body, want)
	}
}
