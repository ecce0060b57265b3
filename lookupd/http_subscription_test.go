package lookupd

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
)

// A subscriptionConn is an nsqd's end of a subscription.
type subscriptionConn struct {
	t    *testing.T
	conn net.Conn
	in   *json.Decoder
}

func (s *secured) subscribe(token string, status int) *subscriptionConn {
	s.t.Helper()
	conn, err := tls.Dial("tcp", s.srv.HTTPAddr().String(), s.config(""))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(30 * time.Second))
	io.WriteString(conn, "GET /subscription HTTP/1.1\r\nHost: lookup1\r\nConnection: Upgrade\r\nUpgrade: nsq-subscription/1\r\nAuthorization: Bearer "+token+"\r\n\r\n")
	in := bufio.NewReader(conn)
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != status {
		s.t.Fatalf("upgrade: %v, %v; want status %d", resp, err, status)
	}
	return &subscriptionConn{s.t, conn, json.NewDecoder(in)}
}

func (c *subscriptionConn) send(line string) { io.WriteString(c.conn, line+"\n") }

// want reads one event for each part, which the event must contain.
func (c *subscriptionConn) want(parts ...string) {
	c.t.Helper()
	for _, part := range parts {
		var got json.RawMessage
		if err := c.in.Decode(&got); err != nil || !strings.Contains(string(got), part) {
			c.t.Fatalf("got %s, %v; want %s in it", got, err, part)
		}
	}
}

func TestSubscriptionSendsOnlyChangesOfFollowedTopics(t *testing.T) {
	s := startSecured(t, nil)
	post := func(paths ...string) {
		t.Helper()
		for _, path := range paths {
			if status, body, err := s.ask("POST "+path, "boss", "", false); status != http.StatusOK {
				t.Fatalf("%s: %d %s, %v", path, status, body, err)
			}
		}
	}
	c := s.subscribe("queue1-token", http.StatusSwitchingProtocols)
	c.send(`{"add":["t"],"future":1}`)
	c.want(`"requested":true,"consistent":true,"topic":{"name":"t"}`, `"ack":true`)
	post("/channel/create?topic=other&channel=c", "/channel/create?topic=t&channel=c")
	c.want(`"topic":{"name":"t","exists":true,"channels":[{"name":"c","declared":`)
	post("/channel/create?topic=t&channel=e%23ephemeral", "/topic/pause?topic=t")
	c.want(`"paused":true,"channels"`)
	c.send(`{"remove":["t"]}`)
	c.want(`"ack":true`)
	post("/topic/delete?topic=t")
	c.send(`{}`)
	c.want(`"ack":true`)

	s.srv.Close()
	if _, err := io.Copy(io.Discard, c.conn); os.IsTimeout(err) {
		t.Error("the subscription outlives the server")
	}
}

func TestSubscriptionRefusals(t *testing.T) {
	s := startSecured(t, nil)
	if status, _, err := s.ask("GET /subscription", "queue1", "", false); status != http.StatusUpgradeRequired {
		t.Errorf("without Upgrade: %d, %v", status, err)
	}
	for input, want := range map[string]string{
		"{\"add\":[\"*\"]}\n": "is not valid",
		"garbage\n":           "decode line",
		strings.Repeat("x", wire.MaxSubscriptionRequest): "too long",
	} {
		c := s.subscribe("queue1-token", http.StatusSwitchingProtocols)
		io.WriteString(c.conn, input)
		c.want(want)
	}

	c := s.subscribe("queue1-token", http.StatusSwitchingProtocols)
	if err := os.WriteFile(s.srv.opts.AuthFile, []byte("[users.boss]\nrole = \"admin\"\ncertificate = \"boss\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := s.srv.Reload(); err != nil {
		t.Fatal(err)
	}
	c.send(`{"add":["t"]}`)
	c.want("FORBIDDEN")
	s.subscribe("unknown", http.StatusForbidden)
}

func TestRestartedMemberServesSubscribersBeforeItIsReady(t *testing.T) {
	withMembers(t, func(t *testing.T, c *members) {
		n := c.leader()
		if _, err := n.Submit(t.Context(), fsm.CreateChannel("t", "b")).Wait(); err != nil {
			t.Fatal(err)
		}
		for _, id := range c.ids {
			c.kill(id)
		}
		c.start(n.id)
		n = c.all[n.id]
		api := newHTTPAPI(t.Context(), n.Member, n.Member, n.v1.sessions, n.v1.metrics, hclog.NewNullLogger(), time.Minute)
		api.clusterID = n.ClusterID
		ln, err := c.net.Listen("api:4161")
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: api.routes(nil)}
		go server.Serve(ln)
		defer server.Close()
		conn, err := c.net.Dial(t.Context(), "nsqd", "api:4161")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		io.WriteString(conn, "GET /subscription HTTP/1.1\r\nHost: api\r\nConnection: Upgrade\r\nUpgrade: nsq-subscription/1\r\n\r\n")
		in := bufio.NewReader(conn)
		if resp, err := http.ReadResponse(in, nil); err != nil || resp.Header.Get("X-Nsq-Starting") != "true" {
			t.Fatalf("upgrade: %v, %v", resp, err)
		}
		s := &subscriptionConn{t, conn, json.NewDecoder(in)}
		s.send(`{"add":["t"]}`)
		s.want(`"requested":true,"topic":{"name":"t","exists":true,"channels":[{"name":"b"`, `"ack":true`)
		n.discovery(t).want("t", "503")
		s.want(errBecameReady.Error())
	})
}
