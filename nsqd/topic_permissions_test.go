package nsqd

import (
	"bufio"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/testkit"
)

const (
	enforceTopics = "enforce_topic_permissions = true\n"
	shopTopics    = "publish = ['orders', 'logs.*']\nsubscribe = ['payments', 'replies#ephemeral']\n"
)

// topicUsers returns an --auth-file with a user for each role, and the publisher "shop" with the given
// lists. A user's name is also its token and its certificate name.
func topicUsers(head, lists string) string {
	user := func(name, role string) string {
		return fmt.Sprintf("[users.%s]\nrole = %q\ncertificate = %[1]q\ntoken_sha256 = '%[3]x'\n", name, role, sha256.Sum256([]byte(name)))
	}
	text := head + "anonymous = 'viewer'\n"
	for _, role := range []string{"viewer", "publisher", "nsqd", "operator", "admin", "member"} {
		text += user(role, role)
	}
	return text + user("shop", "publisher") + lists
}

// A topicServer is an nsqd with optional TLS and a file from topicUsers.
type topicServer struct {
	*testkit.Server
	t  *testing.T
	ca *nsqtest.Authority
}

func openTopicServer(t *testing.T, users string, change func(*Options)) *topicServer {
	s, ca := testkit.OpenSecured(t, func(o *Options) {
		if err := os.WriteFile(o.AuthFile, []byte(users), 0o600); err != nil {
			t.Fatal(err)
		}
		if change != nil {
			change(o)
		}
	})
	ca.Leaf("shop")
	return &topicServer{s, t, ca}
}

func (s *topicServer) reload(users string) error {
	if err := fsutil.WriteFile(s.Options.AuthFile, []byte(users)); err != nil {
		s.t.Fatal(err)
	}
	return s.Reload()
}

func (s *topicServer) presenting(certificate string) *tls.Config {
	config := &tls.Config{InsecureSkipVerify: true}
	if certificate != "" {
		config = testkit.Presenting(s.ca, certificate)
	}
	config.CurvePreferences = []tls.CurveID{tls.X25519} // the table needs hundreds of handshakes
	return config
}

// dial returns a TCP client. It uses TLS if it has a certificate.
func (s *topicServer) dial(certificate string) *testkit.Peer { return s.dialAs("", certificate) }

// dialAs is dial with a user agent.
func (s *topicServer) dialAs(agent, certificate string) *testkit.Peer {
	p := testkit.Dial(s.t, s.Server)
	if agent != "" || certificate != "" {
		fields := fmt.Sprintf(`"feature_negotiation":true,"tls_v1":%t,"user_agent":%q`, certificate != "", agent)
		testkit.Exchange(s.t, p.Conn, testkit.Identify(fields))
	}
	if certificate != "" {
		p.Conn = tls.Client(p.Conn, s.presenting(certificate))
		p.Reader = bufio.NewReader(p.Conn)
		p.Want("OK")
	}
	return p
}

// command returns the response to one command on a new connection.
func (s *topicServer) command(certificate, command string) string {
	p := s.dial(certificate)
	defer p.Conn.Close()
	return testkit.Exchange(s.t, p.Conn, command)
}

// httpClient returns a client of the HTTP or the HTTPS port.
func (s *topicServer) httpClient(scheme, certificate, token string) *testkit.HTTPClient {
	addr := map[string]net.Addr{"http": s.HTTPAddr(), "https": s.HTTPSAddr()}[scheme]
	transport := &http.Transport{
		TLSClientConfig: s.presenting(certificate),
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial(addr.Network(), addr.String())
		},
	}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &testkit.HTTPClient{T: s.t, Base: scheme + "://nsqd", Client: &http.Client{Transport: testkit.RoundTrip(func(r *http.Request) (*http.Response, error) {
		if token != "" {
			r.Header.Set("Authorization", "Bearer "+token)
		}
		return transport.RoundTrip(r)
	})}}
}

// want fails the test unless the response to a request is a success or a denial, as allowed states. A
// denial must have created no topic.
func (s *topicServer) want(allowed bool, request, response string) {
	s.t.Helper()
	code, _, _ := strings.Cut(response, " ")
	want := []string{"E_UNAUTHORIZED", "401", "403"}
	if allowed {
		want = []string{"OK", "200"}
	}
	if !slices.Contains(want, code) {
		s.t.Errorf("%q: got %q, want one of %q", request, response, want)
	}
	if topics := s.Stats(StatsFilter{}).Topics; !allowed && len(topics) > 0 {
		s.t.Fatalf("%q was denied, but created a topic", request)
	}
}

func (s *topicServer) wantTCPPublish(allowed bool, certificate, topic string) {
	for _, command := range []string{testkit.Pub(topic, "x"), testkit.DPub(topic, "1000", "x"), testkit.MPub(topic, "x", "y")} {
		s.want(allowed, certificate+": "+command, s.command(certificate, command))
	}
}

func (s *topicServer) wantSubscribe(allowed bool, certificate, topic string) {
	for _, command := range []string{testkit.Sub(topic, "c"), testkit.Sub(topic, "c#ephemeral")} {
		s.want(allowed, certificate+": "+command, s.command(certificate, command))
	}
}

func (s *topicServer) wantHTTPPublish(allowed bool, c *testkit.HTTPClient, who, topic string) {
	for _, publish := range []struct{ target, body string }{
		{"/pub?topic=%s", "x"},
		{"/pub?topic=%s&defer=1000", "x"},
		{"/pub?topic=%s&topic=orders", "x"},
		{"/mpub?topic=%s", "x\ny"},
		{"/mpub?topic=%s", ""},
		{"/mpub?topic=%s&binary=true", string(testkit.MPubBody("x", "y"))},
	} {
		request := "POST " + fmt.Sprintf(publish.target, url.QueryEscape(topic))
		s.want(allowed, who+": "+c.Base+" "+request, c.Call(request, strings.NewReader(publish.body)))
	}
}

func TestTopicPermissionsOfEachIdentityOnEachPort(t *testing.T) {
	t.Parallel()
	all := []string{"orders", "orders2", "orders#ephemeral", "logs.web#ephemeral", "payments", "replies#ephemeral"}
	shop := []string{"orders", "logs.web#ephemeral"}
	identities := []struct {
		name               string
		publish, subscribe []string
	}{
		{name: ""},
		{name: "public"}, // not in the file
		{name: "viewer"},
		{name: "publisher"}, // without lists
		{"shop", shop, []string{"payments", "replies#ephemeral"}},
		{"nsqd", all, all},
		{"operator", all, all},
		{"admin", all, all},
		{"member", all, all},
	}
	for _, network := range []string{"tcp", "unix"} {
		t.Run(network, func(t *testing.T) {
			s := openTopicServer(t, topicUsers(enforceTopics, shopTopics), func(o *Options) {
				if network == "unix" {
					dir, err := os.MkdirTemp("", "nsqd") // the path of t.TempDir can be too long for a socket
					if err != nil {
						t.Fatal(err)
					}
					t.Cleanup(func() { os.RemoveAll(dir) })
					o.TCPAddress, o.HTTPAddress = filepath.Join(dir, "t"), filepath.Join(dir, "h")
				}
			})
			for _, allowed := range []bool{false, true} { // denials first, while no topic exists
				for _, id := range identities {
					clients := map[string]*testkit.HTTPClient{
						"certificate":                    s.httpClient("https", id.name, ""),
						"token":                          s.httpClient("http", "", id.name),
						"token over TLS":                 s.httpClient("https", "", id.name),
						"token through a viewer's proxy": s.httpClient("https", "viewer", id.name),
					}
					if id.name != "" {
						clients["token through an admin's proxy"] = s.httpClient("https", "admin", id.name)
					}
					for _, topic := range all {
						if slices.Contains(id.subscribe, topic) == allowed {
							s.wantSubscribe(allowed, id.name, topic)
						}
						if slices.Contains(id.publish, topic) != allowed {
							continue
						}
						s.wantTCPPublish(allowed, id.name, topic)
						for kind, c := range clients {
							s.wantHTTPPublish(allowed, c, id.name+" by "+kind, topic)
						}
					}
				}
			}
		})
	}
}

func TestTopicPermissionsGrantNoOtherAccessToMessages(t *testing.T) {
	s := openTopicServer(t, topicUsers(enforceTopics, "publish = ['*']\nsubscribe = ['*']\n"), nil)
	c := s.httpClient("https", "shop", "")
	for _, route := range []string{
		"GET /messages", "POST /messages/move", "POST /messages/redrive", "GET /dead-letters", "POST /dead-letters/redrive",
		"POST /topic/create", "POST /channel/create", "POST /copies/take", "GET /debug/pprof/heap",
	} {
		s.want(false, route, c.Call(route+"?topic=orders&channel=c", nil))
	}
	for _, command := range []string{"REPLICATE\n", "KEEP\n", "TAKE\n"} {
		s.want(false, command, s.command("shop", command))
	}
}

func TestUnverifiedCertificatesHaveNoTopics(t *testing.T) {
	s := openTopicServer(t, topicUsers(enforceTopics, shopTopics), func(o *Options) { o.TLSClientAuthPolicy = "require" })
	s.wantTCPPublish(false, "admin", "orders")
	s.wantSubscribe(false, "admin", "orders")
}

func TestTopicPermissionsAndTheAuthServerMustBothAllow(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, testkit.Grants(60, `{"topic":"^(both|server)$","channels":[".*"],"permissions":["publish","subscribe"]}`))
	}))
	defer server.Close()
	users := topicUsers(enforceTopics, "publish = ['both', 'file']\nsubscribe = ['both', 'file']\n")
	s := openTopicServer(t, users, func(o *Options) { o.AuthHTTPAddresses = []string{server.Listener.Addr().String()} })
	for _, topic := range []string{"neither", "file", "server", "both"} {
		for _, command := range []string{testkit.Pub(topic, "x"), testkit.MPub(topic, "x"), testkit.Sub(topic, "c")} {
			p := s.dial("shop")
			p.Send(testkit.AuthCommand("secret"))
			p.Want(testkit.Authed)
			s.want(topic == "both", command, testkit.Exchange(t, p.Conn, command))
			p.Conn.Close()
		}
	}
}

func TestReloadAppliesTopicPermissionsToOpenConnections(t *testing.T) {
	const lists = "publish = ['orders']\nsubscribe = ['orders']\n"
	before := topicUsers(enforceTopics, lists)
	for name, tt := range map[string]struct{ before, after string }{
		"enforcement starts":   {topicUsers("", "publish = []\n"), topicUsers(enforceTopics, "publish = []\n")},
		"the topic is removed": {before, topicUsers(enforceTopics, "publish = ['other']\nsubscribe = ['other']\n")},
		"the user is removed":  {before, before[:strings.Index(before, "[users.shop]")]},
	} {
		t.Run(name, func(t *testing.T) {
			s := openTopicServer(t, tt.before, nil)
			consumer, kept, publisher, slow := s.dial("shop"), s.dial("operator"), s.dial("shop"), s.dial("shop")
			consumer.Send(testkit.Sub("orders", "c") + "RDY 1\n")
			consumer.Want("OK")
			kept.Send(testkit.Sub("orders", "c"))
			kept.Want("OK")
			publisher.Send(testkit.Pub("orders", "in flight"))
			publisher.Want("OK")
			consumer.WantMessage("in flight", 1)
			slow.Send(testkit.DPub("orders", "600000", "x") + strings.TrimSuffix(testkit.MPub("orders", "x"), "x"))
			slow.Want("OK") // nsqd flushes this response when it waits for the rest of the MPUB
			https := s.httpClient("https", "shop", "")
			s.want(true, "/mpub", https.Call("POST /mpub?topic=orders", nil))

			if err := s.reload(tt.after); err != nil {
				t.Fatal(err)
			}
			publisher.Send(testkit.Pub("orders", "x"))
			slow.Send("x")
			for command, p := range map[string]*testkit.Peer{"SUB": consumer, "PUB": publisher, "MPUB": slow} {
				if _, got, err := p.Frame(); !strings.HasPrefix(string(got), "E_UNAUTHORIZED AUTH failed for "+command+` on "orders"`) {
					t.Errorf("%s: got %q and error %v, want a denial", command, got, err)
				}
				p.WantClosed()
				p.Conn.Close()
			}
			if got := https.Call("POST /pub?topic=orders", strings.NewReader("x")); !strings.HasPrefix(got, "403 ") {
				t.Errorf("HTTPS: got %s, want 403", got)
			}

			kept.Send(testkit.Pub("orders", "next"))
			kept.Want("OK")
			kept.Send("RDY 10\n")
			kept.WantMessage("next", 1)
			if n := s.Stats(StatsFilter{}).Topics[0].Channels[0].InFlightCount; n != 2 {
				t.Errorf("%d messages are in flight, want 2: that of the denied consumer awaits its timeout", n)
			}
		})
	}
}

func TestReloadKeepsEnforcingTopicPermissions(t *testing.T) {
	s := openTopicServer(t, topicUsers(enforceTopics, shopTopics), nil)
	for name, users := range map[string]string{
		"no key":          topicUsers("", shopTopics),
		"false":           topicUsers("enforce_topic_permissions = false\n", shopTopics),
		"empty":           "",
		"invalid pattern": topicUsers(enforceTopics, "publish = ['*.eu']\n"),
	} {
		if s.reload(users) == nil {
			t.Errorf("%s: the reload succeeded", name)
		}
		s.wantSubscribe(false, "shop", "orders")
	}
	s.wantSubscribe(true, "shop", "payments")
}

func TestDenialsByTopicPermissionsAreRecordedOnceByName(t *testing.T) {
	s := openTopicServer(t, topicUsers(enforceTopics, shopTopics), nil)
	s.command("shop", testkit.Pub("a", "x"))
	s.httpClient("https", "viewer", "shop").Call("POST /pub?topic=b", strings.NewReader("x"))
	s.httpClient("https", "publisher", "removed").Call("POST /pub?topic=c", strings.NewReader("x"))
	s.httpClient("https", "viewer", "removed").Call("POST /pub?topic=c", strings.NewReader("x"))
	s.command("public", testkit.Sub("d", "c"))
	s.command("", testkit.Sub("e", "c"))

	stats := s.Stats(StatsFilter{})
	var got []string
	for _, r := range stats.ClientAccess.Refused {
		got = append(got, fmt.Sprintf("%s %q %t %s %d", r.Topic, r.Name, r.Verified, r.Reason, r.Count))
	}
	slices.Sort(got)
	want := []string{
		`b "shop" true publish_denied 2`, `c "publisher" true unknown_token 1`, `c "viewer" true unknown_token 1`,
		`d "public" true subscribe_denied 1`, `e "" false subscribe_denied 1`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if r := stats.Refusals; len(r.Auths)+len(r.Publishes) > 0 {
		t.Errorf("the denials also count as failures of the nsqd: %+v", r)
	}
}

const goNSQ = "go-nsq/1.1.0"

func TestForbiddenTopicDoesNotAffectTheOtherTopicsOfAProducer(t *testing.T) {
	allowed := testkit.Pub("orders", "m") // also the body of the refused publishes, which must not run as a command
	refused := map[string]string{
		"PUB": testkit.Pub("secret", allowed), "DPUB": testkit.DPub("secret", "1", allowed), "MPUB": testkit.MPub("secret", allowed, allowed),
	}
	for name, change := range map[string]func(*Options){"pipelined": nil, "unsynced": func(o *Options) { o.SyncEvery = 2500 }} {
		t.Run(name, func(t *testing.T) {
			s := openTopicServer(t, topicUsers(enforceTopics, shopTopics), change)
			p := s.dialAs(goNSQ, "shop")
			defer p.Conn.Close()
			for command, text := range refused {
				p.Send(allowed + text + allowed)
				p.Want("OK", "E_UNAUTHORIZED AUTH failed for "+command+` on "secret" "": user shop may not publish to topic secret`, "OK")
			}

			stats := s.Stats(StatsFilter{})
			if len(stats.Topics) != 1 || stats.Topics[0].MessageCount != 6 {
				t.Errorf("got the topics %+v, want only orders with 6 messages", stats.Topics)
			}
			if r := stats.ClientAccess.Refused; len(r) != 1 || r[0].Count != 3 {
				t.Errorf("recorded %+v, want 3 denials of one user", r)
			}
		})
	}
}

func TestOtherDenialsCloseTheConnection(t *testing.T) {
	wantFatal := func(s *topicServer, p *testkit.Peer, command string) {
		t.Helper()
		s.want(false, command, testkit.Exchange(t, p.Conn, command))
		p.WantClosed()
		p.Conn.Close()
	}
	publishes := []string{testkit.Pub("secret", "x"), testkit.DPub("secret", "1", "x"), "MPUB secret\n"} // nsqd reads no batch

	users := topicUsers(enforceTopics, shopTopics)
	s := openTopicServer(t, users, nil)
	wantFatal(s, s.dialAs(goNSQ, "shop"), testkit.Sub("secret", "c"))
	for _, command := range publishes {
		wantFatal(s, s.dialAs("pynsq/0.9.1", "shop"), command)
		for _, certificate := range []string{"", "public", "viewer"} {
			wantFatal(s, s.dialAs(goNSQ, certificate), command)
		}
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, testkit.Grants(60, `{"topic":"^orders$","channels":[".*"],"permissions":["publish"]}`))
	}))
	defer server.Close()
	s = openTopicServer(t, users, func(o *Options) { o.AuthHTTPAddresses = []string{server.Listener.Addr().String()} })
	for _, command := range publishes {
		p := s.dialAs(goNSQ, "shop")
		p.Send(testkit.AuthCommand("secret"))
		p.Want(testkit.Authed)
		wantFatal(s, p, command)
	}
}
