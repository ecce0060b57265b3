package lookupd

import (
	"bufio"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
)

func (s *secured) subscribe(token string, status int) *testkit.Subscription {
	s.t.Helper()
	conn, err := s.net.dialTLS(s.srv.HTTPAddr(), s.config(""))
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
	return testkit.NewSubscription(s.t, conn, in)
}

func TestSubscriptionSendsOnlyChangesOfFollowedTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, nil)
		post := func(paths ...string) {
			t.Helper()
			for _, path := range paths {
				if status, body, err := s.request("POST "+path, "boss", "", false); status != http.StatusOK {
					t.Fatalf("%s: %d %s, %v; want 200", path, status, body, err)
				}
			}
		}
		c := s.subscribe("queue1-token", http.StatusSwitchingProtocols)
		c.Send(`{"add":["t"],"future":1}`)
		c.Want(`"requested":true,"consistent":true,"topic":{"name":"t"}`, `"ack":true`)
		post("/channel/create?topic=other&channel=c", "/channel/create?topic=t&channel=c")
		c.Want(`"topic":{"name":"t","exists":true,"channels":[{"name":"c","declared":`)
		post("/channel/create?topic=t&channel=e%23ephemeral", "/topic/pause?topic=t")
		c.Want(`"paused":true,"channels"`)
		c.Send(`{"remove":["t"]}`)
		c.Want(`"ack":true`)
		post("/topic/delete?topic=t")
		c.Send(`{}`)
		c.Want(`"ack":true`)

		s.srv.Close()
		if _, err := io.Copy(io.Discard, c.Conn); os.IsTimeout(err) {
			t.Error("the subscription is open after Close, want it closed")
		}
	})
}

func TestSubscriptionRejectsInvalidAndUnauthorizedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, nil)
		if status, _, err := s.request("GET /subscription", "queue1", "", false); status != http.StatusUpgradeRequired {
			t.Errorf("without Upgrade: %d, %v; want 426", status, err)
		}
		for input, want := range map[string]string{
			"{\"add\":[\"*\"]}\n": "is not valid",
			"garbage\n":           "decode line",
			strings.Repeat("x", wire.MaxSubscriptionRequest): "too long",
		} {
			c := s.subscribe("queue1-token", http.StatusSwitchingProtocols)
			io.WriteString(c.Conn, input)
			c.Want(want)
		}

		c := s.subscribe("queue1-token", http.StatusSwitchingProtocols)
		if err := os.WriteFile(s.srv.opts.AuthFile, []byte("[users.boss]\nrole = \"admin\"\ncertificate = \"boss\"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := s.srv.Reload(); err != nil {
			t.Fatal(err)
		}
		c.Send(`{"add":["t"]}`)
		c.Want("FORBIDDEN")
		s.subscribe("unknown", http.StatusForbidden)
	})
}

func TestSubscriptionSendsPoliciesOnRequestAndBeforeTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, nil)
		old, c := s.subscribe("queue1-token", http.StatusSwitchingProtocols), s.subscribe("queue1-token", http.StatusSwitchingProtocols)
		c.Send(`{"policies":true}`)
		c.Want(`"revision":0,"policies":[]}`, `"ack":true`)
		set := fsm.UpdatePolicies(&fsmpb.UpdatePolicies{Set: []*fsmpb.Policy{{Topic: "t", Exempt: true}, {Topic: "u", Exempt: true}}})
		if _, err := s.srv.member.Submit(t.Context(), set).Wait(); err != nil {
			t.Fatal(err)
		}
		c.Want(`"policies":[{"topic":"t","exempt":true},{"topic":"u","exempt":true}]`)

		request := "POST /policy/delete?topic=u&user=" + url.QueryEscape("ann@host")
		for _, tt := range []struct {
			token  string
			status int
		}{{"", 401}, {"queue1-token", 403}, {"editor-token", 200}} {
			if status, body, err := s.request(request, "", tt.token, false); status != tt.status {
				t.Errorf("with token %q: %d %s, %v; want %d", tt.token, status, body, err, tt.status)
			}
		}
		if _, body, _ := s.request("GET /journal", "", "", false); !strings.Contains(body, `"user":"editor","remote_ip":"127.0.0.1","text":"editor (for ann@host) deleted policy u`) {
			t.Errorf("the audit log is %s, want the deletion by editor", body)
		}
		const left = `"policies":[{"topic":"t","exempt":true}]`
		c.Want(left)

		old.Send(`{"add":["t"]}`)
		old.Want(`"topic":{"name":"t"}`, `"ack":true`)
		late := s.subscribe("queue1-token", http.StatusSwitchingProtocols)
		late.Send(`{"add":["t"],"policies":true}`)
		late.Want(left, `"topic":{"name":"t"}`, `"ack":true`)
	})
}
