package session

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/lookupd/internal/metrics"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/security"
	"nsqraft/lookupd/internal/testkit"
)

func newTestServer(reg *testkit.Registry) *Server {
	return NewServer(Config{
		Registry: reg, Table: new(Table), Rules: new(security.Rules), Metrics: metrics.New(), Log: hclog.NewNullLogger(),
		IdentifyResponse: []byte(testkit.IdentifyResponse), InactiveTimeout: 5 * time.Minute, Grace: replica.DefaultOptions().SessionGrace,
	})
}

// A client is an nsqd's connection to a server from newTestServer.
type client struct {
	*testkit.Conn
	t        *testing.T
	reg      *testkit.Registry
	sessions *Table
}

func dial(t *testing.T, srv *Server) *client {
	return &client{testkit.Dial(t, srv.Handle), t, srv.reg.(*testkit.Registry), srv.sessions}
}

// identified connects as testkit.Producer(i), and discards the log entries up to its IDENTIFY.
func identified(t *testing.T, srv *Server, i int) *client {
	t.Helper()
	c := dial(t, srv)
	c.Want(c.Send("  V1"+testkit.IdentifyAs(i)), testkit.IdentifyResponse)
	c.reg.Log()
	return c
}

// wantLog checks the mutations that were applied since the last check.
func (c *client) wantLog(want ...string) {
	c.t.Helper()
	synctest.Wait()
	if got := c.reg.Log(); !slices.Equal(got, want) {
		c.t.Fatalf("log entries are %q, want %q", got, want)
	}
}

// wantListed checks the topics that have an active producer.
func (c *client) wantListed(want ...string) {
	c.t.Helper()
	synctest.Wait()
	if got := testkit.Listed(c.reg); !slices.Equal(got, want) {
		c.t.Fatalf("topics with a producer are %q, want %q", got, want)
	}
}
