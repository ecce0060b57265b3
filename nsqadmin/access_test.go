package nsqadmin

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin/internal/audit"
)

func as(user string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("X-Forwarded-User", user) }
}

func withPassword(user, password string) func(*http.Request) {
	return func(r *http.Request) { r.SetBasicAuth(user, password) }
}

func withToken(token string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+token) }
}

// Each operation is tried with each role. The role is checked before the request is validated.
func TestEachOperationRequiresItsRole(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	node := nsqdtest.Start(t, lookupd.TCP)
	node.Publish("t", "1")
	node.Post("/channel/create?topic=t&channel=c", "")
	file := usersFile(t, `anonymous = "viewer"`)
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses, o.AuthFile = []string{lookupd.HTTP}, file })
	in.await("/api/topics/t/c", "the channel", func(a reply) bool { return a.status == 200 })
	type credentials func(*http.Request)
	anonymous, operator, admin := credentials(func(*http.Request) {}), credentials(withToken("token")), credentials(withPassword("a", "secret"))
	tests := []struct {
		method, path, body string
		anonymous, op, adm int
	}{
		{"GET", "/api/topics/t", "", 200, 200, 200},
		{"GET", "/topics/t", "", 200, 200, 200},
		{"GET", "/api/activity", "", 200, 200, 200},
		{"GET", "/api/topics/t/peek?n=1&wait=10ms", "", 403, 200, 200},
		{"POST", "/api/topics", `{"topic":"u"}`, 403, 200, 200},
		{"POST", "/api/topics", `no JSON`, 403, 400, 400},
		{"POST", "/api/topics/t", `[]`, 403, 400, 400},
		{"POST", "/api/topics/t", `{"action":"pause"}`, 403, 200, 200},
		{"POST", "/api/topics/t", `{"action":"unpause"}`, 403, 200, 200},
		{"POST", "/api/topics/t/c", `{"action":"pause"}`, 403, 200, 200},
		{"POST", "/api/topics/t", `{"action":"publish","body":"x"}`, 403, 200, 200},
		{"POST", "/api/topics/t", `{"action":"empty"}`, 403, 403, 200},
		{"POST", "/api/topics/t/c", `{"action":"empty"}`, 403, 403, 200},
		{"DELETE", "/api/nodes/" + node.HTTP, `{"topic":"u"}`, 403, 403, 200},
		{"DELETE", "/api/topics/u", "", 403, 403, 200},
		{"DELETE", "/api/topics/nope", "", 403, 403, 404},
		{"DELETE", "/api/topics/t/c", "", 403, 403, 200},
		{"POST", "/api/nodes/127.0.0.1:1", `{"action":"drain"}`, 403, 403, 404},
		{"POST", "/api/cluster", `{"action":"remove_member","node":"nope"}`, 403, 403, 404},
		{"PUT", "/config/log_level", `info`, 403, 403, 200},
	}
	for _, tt := range tests {
		for _, who := range []struct {
			name string
			as   credentials
			want int
		}{{"anonymous", anonymous, tt.anonymous}, {"operator", operator, tt.op}, {"admin", admin, tt.adm}} {
			if got := in.ask(tt.method, tt.path, tt.body, who.as); got.status != who.want {
				t.Errorf("%s: %s %s %s: %d %s, want %d", who.name, tt.method, tt.path, tt.body, got.status, got.body, who.want)
			} else if strings.Contains(got.body, "Go ") {
				t.Errorf("%s %s %s returns %s, want no Go type names", tt.method, tt.path, tt.body, got.body)
			}
		}
	}
	for _, path := range []string{"/api/topics", "/", "/metrics", "/api/events"} {
		if got := in.ask("GET", path, "", withPassword("a", "wrong")); got.status != 401 || got.header.Get("WWW-Authenticate") == "" {
			t.Errorf("%s with a wrong password returns %d %v, want 401 with WWW-Authenticate", path, got.status, got.header)
		}
	}
	if got := in.ask("GET", "/livez", "", withPassword("a", "wrong")); got.status != 200 {
		t.Errorf("/livez with a wrong password returns %d, want 200", got.status)
	}
	newest := in.recorder.events(1, func(e *audit.Event) bool { return e.Action == "delete_channel" })
	if len(newest) != 1 || newest[0].User != "a" || newest[0].Text != "a deleted channel c of topic t" {
		t.Errorf("the audit log has %+v, want a deletion by user a", newest)
	}
}

// If anonymous clients have a role, only /login makes a browser prompt for a password.
func TestLoginAndLogout(t *testing.T) {
	file := usersFile(t, `anonymous = "viewer"`)
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses, o.AuthFile = []string{"127.0.0.1:1"}, file })
	a := withPassword("a", "secret")
	if got := in.get("/login?back=/topics"); got.status != 401 || got.header.Get("WWW-Authenticate") == "" {
		t.Errorf("/login returns %d %v, want 401 with WWW-Authenticate", got.status, got.header)
	}
	if got := in.ask("GET", "/login", "", withPassword("a", "wrong")); got.status != 401 || got.header.Get("WWW-Authenticate") == "" {
		t.Errorf("/login with a wrong password returns %d %v, want 401 with WWW-Authenticate", got.status, got.header)
	}
	for back, want := range map[string]string{"": "/", "/topics%3Fq%3Dx": "/topics?q=x", "//evil.example": "/evil.example", "https://evil.example": "/https:/evil.example"} {
		if got := in.ask("GET", "/login?back="+back, "", a); got.status != 303 || got.header.Get("Location") != want {
			t.Errorf("/login with back %q: %d to %q, want to %q", back, got.status, got.header.Get("Location"), want)
		}
	}
	const link, button = `<a class="login" href="/login?back=`, `<a class="btn primary" href="/login?back=`
	if got := in.get("/topics?q=x"); !strings.Contains(got.body, link+`%2Ftopics%3Fq%3Dx"`) {
		t.Error("the page has no login link")
	}
	if got := in.get("/config"); got.status != 403 || !strings.Contains(got.body, button+`%2Fconfig"`) {
		t.Errorf("/config returns %d to an anonymous user, want 403 with a login button", got.status)
	}
	if got := in.ask("GET", "/config", "", a); got.status != 200 || strings.Contains(got.body, link) {
		t.Errorf("/config returns %d to an admin, want 200 without a login link", got.status)
	}
	if got := in.get("/"); strings.Contains(got.body, "/logout") {
		t.Error("an anonymous user is offered a logout link")
	}
	if got := in.ask("GET", "/", "", a); !strings.Contains(got.body, `href="/logout"`) || !strings.Contains(got.body, "a, admin") {
		t.Error("a logged-in user's page lacks the role or the logout link")
	}
	if got := in.ask("GET", "/logout", "", a, asBrowser); got.status != 401 || got.header.Get("WWW-Authenticate") == "" || !strings.Contains(got.body, "You are logged out.") {
		t.Errorf("/logout returns %d %v, want 401 with WWW-Authenticate", got.status, got.header)
	}
	open := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{"127.0.0.1:1"} })
	if got := open.get("/"); strings.Contains(got.body, link) {
		t.Error("the page has a login link without --auth-file")
	}
	if got := open.get("/login"); got.status != 303 {
		t.Errorf("/login without --auth-file returns %d, want 303", got.status)
	}
}

// As in upstream nsqadmin, a reverse proxy passes the user name in a header.
func TestAdminUserHeaderRequiresATrustedProxy(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	in := start(t, func(o *Options) { o.LookupdHTTPAddresses, o.AdminUsers = []string{lookupd.HTTP}, []string{"alice"} })
	far := start(t, func(o *Options) {
		o.LookupdHTTPAddresses, o.AdminUsers = []string{lookupd.HTTP}, []string{"alice"}
		o.TrustedProxyCIDRs = []string{"192.0.2.0/24"}
	})
	const body = `{"topic":"t"}`
	if got := in.ask("POST", "/api/topics", body, as("bob")); got.status != 403 || got.JSON["message"] != "FORBIDDEN" {
		t.Errorf("bob gets %d %s, want 403 FORBIDDEN", got.status, got.body)
	}
	if got := far.ask("POST", "/api/topics", body, as("alice")); got.status != 403 {
		t.Errorf("alice gets %d %s through an untrusted proxy, want 403", got.status, got.body)
	}
	if got := in.ask("POST", "/api/topics", body, as("alice")); got.status != 200 {
		t.Errorf("alice gets %d %s, want 200", got.status, got.body)
	}
}

// A page of another site cannot change anything, whichever headers the browser sends. Programs send
// none of these headers and are allowed.
func TestCrossOriginRequestsAreRejected(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	in := start(t, func(o *Options) {
		o.LookupdHTTPAddresses, o.TrustedOrigins = []string{lookupd.HTTP}, []string{"https://proxy.example"}
	})
	in.do200("POST", "/api/topics", `{"topic":"t"}`)
	header := func(pairs ...string) func(*http.Request) {
		return func(r *http.Request) {
			for i := 0; i < len(pairs); i += 2 {
				r.Header.Set(pairs[i], pairs[i+1])
			}
		}
	}
	own := "http://" + in.HTTPAddr().String()
	tests := []struct {
		name    string
		request func(*http.Request)
		want    int
	}{
		{"a program", header(), 200},
		{"same origin", header("Origin", own, "Sec-Fetch-Site", "same-origin"), 200},
		{"same origin, old browser", header("Origin", own), 200},
		{"address bar", header("Sec-Fetch-Site", "none"), 200},
		{"another site", header("Origin", "http://evil.example", "Sec-Fetch-Site", "cross-site"), 403},
		{"another site, old browser", header("Origin", "http://evil.example"), 403},
		{"another site, text/plain", header("Origin", "http://evil.example", "Content-Type", "text/plain"), 403},
		{"another port", header("Origin", "http://127.0.0.1:1", "Sec-Fetch-Site", "same-site"), 403},
		{"null origin", header("Origin", "null"), 403},
		{"trusted origin", header("Origin", "https://proxy.example", "Sec-Fetch-Site", "cross-site"), 200},
	}
	for _, tt := range tests {
		if got := in.ask("POST", "/api/topics", `{"topic":"t"}`, tt.request); got.status != tt.want {
			t.Errorf("%s: %d %s to the API, want %d", tt.name, got.status, got.body, tt.want)
		}
		if got := in.ask("PUT", "/config/log_level", "info", tt.request); got.status != tt.want {
			t.Errorf("%s: %d %s to /config, want %d", tt.name, got.status, got.body, tt.want)
		}
		if got := in.ask("POST", "/lookup", "action=nothing", tt.request); (got.status == 403) != (tt.want == 403) {
			t.Errorf("%s: %d to a form, want %d", tt.name, got.status, tt.want)
		}
	}
	if got := in.ask("GET", "/api/topics/t/peek", "", header("Sec-Fetch-Site", "cross-site")); got.status != 403 {
		t.Errorf("a cross-site peek returns %d, want 403", got.status)
	}
}

// asBrowser sets the headers with which a browser requests a page or submits a form.
func asBrowser(r *http.Request) {
	r.Header.Set("Accept", "text/html,application/xhtml+xml,*/*;q=0.8")
	if r.Method == "POST" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
}

// Like nginx by default, the proxy replaces the Host header with nsqadmin's address.
func TestActionsBehindAProxyRequireTheOriginalHost(t *testing.T) {
	lookupd := lookupdtest.Start(t)
	proxied := func(change func(*Options), rewrite func(*httputil.ProxyRequest)) *instance {
		in := start(t, func(o *Options) { o.LookupdHTTPAddresses = []string{lookupd.HTTP}; change(o) })
		to := &url.URL{Scheme: "http", Host: in.HTTPAddr().String()}
		proxy := httptest.NewServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to); rewrite(r) }})
		t.Cleanup(proxy.Close)
		return &instance{in.Server, t, proxy.URL + in.base}
	}
	act := func(in *instance) reply {
		return in.ask("POST", "/topics", "action=create&topic=t", asBrowser, func(r *http.Request) { r.Header.Set("Origin", "http://"+r.URL.Host) })
	}
	nothing := func(*Options) {}
	in := proxied(nothing, func(*httputil.ProxyRequest) {})
	got := act(in)
	own := strings.TrimSuffix(in.url, in.base)
	if got.status != 403 || !strings.Contains(got.body, "--trusted-origin="+own) || !strings.Contains(got.body, "proxy_set_header Host") {
		t.Errorf("without the original host: %d %s, want 403 with configuration advice", got.status, got.body)
	}
	if got := act(proxied(nothing, func(r *httputil.ProxyRequest) { r.SetXForwarded() })); got.status != 303 {
		t.Errorf("with X-Forwarded-Host: %d %s, want 303", got.status, got.body)
	}
	far := func(o *Options) { o.TrustedProxyCIDRs = []string{"192.0.2.0/24"} }
	if got := act(proxied(far, func(r *httputil.ProxyRequest) { r.SetXForwarded() })); got.status != 403 {
		t.Errorf("with X-Forwarded-Host from an untrusted proxy: %d, want 403", got.status)
	}
}

// Browsers get an explanatory page, and programs get the API's JSON error.
func TestRejectedRequestsAreExplained(t *testing.T) {
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses, o.AuthFile, o.BasePath = []string{"127.0.0.1:1"}, usersFile(t, ""), "/nsq"
	})
	got := in.ask("GET", "/topics?q=x", "", asBrowser)
	if got.status != 401 || got.header.Get("WWW-Authenticate") == "" || !strings.Contains(got.body, "You are not logged in.") || !strings.Contains(got.body, "/nsq/login?back=") {
		t.Errorf("a browser without a password gets %d %s, want 401 with a login link", got.status, got.body)
	}
	if got := in.get("/topics"); got.JSON["message"] != "UNAUTHORIZED" {
		t.Errorf("a program without a password gets %s, want UNAUTHORIZED", got.body)
	}
	if got := in.get("/static/app.css"); got.status != 200 {
		t.Errorf("the stylesheet returns %d without a password, want 200", got.status)
	}
	outside := &instance{in.Server, t, "http://" + in.HTTPAddr().String()}
	for _, path := range []string{"/", "/topics"} {
		if got := outside.ask("GET", path, "", asBrowser, withPassword("a", "secret")); got.status != 404 || !strings.Contains(got.body, "--base-path=/nsq") {
			t.Errorf("%s outside the base path returns %d %s, want 404 naming --base-path", path, got.status, got.body)
		}
	}
}

func TestActionsAreSentToTheNotificationEndpoint(t *testing.T) {
	type received struct {
		kind string
		note notification
	}
	notes := make(chan received, 10)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got := received{kind: r.Header.Get("Content-Type")}
		if err := json.NewDecoder(r.Body).Decode(&got.note); err != nil {
			t.Errorf("decode the notification: %v", err)
		}
		notes <- got
	}))
	defer endpoint.Close()
	lookupd := lookupdtest.Start(t)
	gone := nsqdtest.Start(t, lookupd.TCP)
	gone.Publish("t", "1")
	in := start(t, func(o *Options) {
		o.LookupdHTTPAddresses, o.NotificationHTTPEndpoint = []string{lookupd.HTTP}, endpoint.URL+"/hook"
	})
	in.await("/api/topics/t", "the nsqd", has(gone.HTTP))
	in.do200("POST", "/api/topics", `{"topic":"u","channel":"c"}`)
	gone.Close()
	in.ask("POST", "/api/topics/t?why=not", `{"action":"pause"}`, as("alice"), func(r *http.Request) { r.Header.Set("User-Agent", "test") })
	host, _ := os.Hostname()
	for _, want := range []notification{
		{Action: "create_topic", Topic: "u"},
		{Action: "create_channel", Topic: "u", Channel: "c"},
		{Action: "pause_topic", Topic: "t", User: "alice", UserAgent: "test", URL: in.url + "/api/topics/t?why=not"},
	} {
		var got received
		select {
		case got = <-notes:
		case <-time.After(30 * time.Second):
			t.Fatalf("no notification of %s arrived", want.Action)
		}
		n := got.note
		if n.Action != want.Action || n.Topic != want.Topic || n.Channel != want.Channel || n.User != want.User || n.Via != host ||
			n.Timestamp == 0 || n.RemoteIP == "" || got.kind != "application/json" || want.URL != "" && (n.URL != want.URL || n.UserAgent != want.UserAgent) {
			t.Errorf("notification is %+v (%s), want %+v as JSON", n, got.kind, want)
		}
		if failed := n.Action == "pause_topic"; len(n.Result) != 1 || (n.Result[0].Error != "") != failed {
			t.Errorf("results of %s are %+v, want one with failed = %t", n.Action, n.Result, failed)
		}
	}
}

// An endpoint that is dead, and one that hangs, hold up no action, however many.
func TestNotificationsToNobody(t *testing.T) {
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	for _, endpoint := range []string{"http://127.0.0.1:1/", "http://" + hung.Addr().String()} {
		in := start(t, func(o *Options) {
			o.LookupdHTTPAddresses, o.NotificationHTTPEndpoint = []string{"127.0.0.1:1"}, endpoint
			o.RequestTimeout = time.Minute
		})
		r := httptest.NewRequest("POST", "/", nil)
		started := time.Now()
		for range 4 * maxNotifications {
			in.notifier.notify(r, "", &action{name: "pause_topic"}, nil, time.Now())
		}
		if took := time.Since(started); took > 20*time.Second {
			t.Errorf("%s: it took %v", endpoint, took)
		}
		if err := in.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A webhook's URL is a secret, and errors are logged.
func TestNotificationFailsWithoutItsURL(t *testing.T) {
	o := DefaultOptions()
	o.NotificationHTTPEndpoint = "http://127.0.0.1:1/hooks/4711"
	err := newNotifier(o, nil, nil).send(t.Context(), &notification{})
	if err == nil || strings.Contains(err.Error(), "4711") || !strings.Contains(err.Error(), "127.0.0.1:1") {
		t.Errorf("got %v", err)
	}
}

func TestServerCertificateIsReloaded(t *testing.T) {
	a := nsqtest.NewAuthority(t) // the CA's certificate has serial number 1
	a.Leaf("nsqadmin")
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses, o.TLSCert, o.TLSKey = []string{"127.0.0.1:1"}, a.File("nsqadmin.pem"), a.File("nsqadmin.key")
	})
	serial := func() int64 {
		t.Helper()
		transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, ForceAttemptHTTP2: true}
		defer transport.CloseIdleConnections()
		resp, err := (&http.Client{Transport: transport}).Get("https://" + in.HTTPAddr().String() + "/ping")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.ProtoMajor != 2 {
			t.Errorf("protocol is %s, want HTTP/2", resp.Proto)
		}
		return resp.TLS.PeerCertificates[0].SerialNumber.Int64()
	}
	if got := serial(); got != 2 {
		t.Errorf("certificate %d, want 2", got)
	}
	a.Leaf("nsqadmin")
	if err := in.Reload(); err != nil {
		t.Fatal(err)
	}
	if got := serial(); got != 3 {
		t.Errorf("certificate %d after a reload, want 3", got)
	}
	if err := os.Remove(a.File("nsqadmin.key")); err != nil {
		t.Fatal(err)
	}
	if err := in.Reload(); err == nil {
		t.Error("Reload succeeded although the key is missing")
	}
	if got := serial(); got != 3 {
		t.Errorf("certificate %d after a failed reload, want 3", got)
	}
}

// The gauge reports the earliest expiry of the certificates in use.
func TestCertificateExpiryIsInMetrics(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqadmin")
	a.Leaf("operator", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Hour) })
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses, o.ClientTLSCert, o.ClientTLSKey = []string{"127.0.0.1:1"}, a.File("operator.pem"), a.File("operator.key")
	})
	want := fmt.Sprintf("\nnsqadmin_certificate_expiry_timestamp_seconds %v\n", float64(a.Pair("operator").Leaf.NotAfter.Unix()))
	if got := in.ask("GET", "/metrics", "").body; !strings.Contains(got, want) {
		t.Errorf("no %q in /metrics", want)
	}
}

// After a reload, nsqadmin presents its new client certificate and trusts a new CA.
func TestClientCertificateAndCAAreReloaded(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("queue")
	a.Leaf("operator")
	seen := make(chan int64, 1000)
	queue := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if certificates := r.TLS.PeerCertificates; len(certificates) > 0 {
			select {
			case seen <- certificates[0].SerialNumber.Int64():
			default:
			}
		}
		w.Header().Set("Connection", "close")
		http.NotFound(w, r)
	}))
	var has atomic.Pointer[tls.Config]
	has.Store(&tls.Config{Certificates: []tls.Certificate{a.Pair("queue")}, ClientAuth: tls.RequireAnyClientCert})
	queue.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return has.Load(), nil }}
	queue.StartTLS()
	defer queue.Close()
	trusted := filepath.Join(t.TempDir(), "ca.pem")
	trust := func(authorities ...*nsqtest.Authority) {
		var text []byte
		for _, a := range authorities {
			b, err := os.ReadFile(a.File("ca.pem"))
			if err != nil {
				t.Fatal(err)
			}
			text = append(text, b...)
		}
		if err := os.WriteFile(trusted, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	trust(a)
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses, o.PollInterval = []string{queue.URL}, 100*time.Millisecond
		o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSRootCAFile = a.File("operator.pem"), a.File("operator.key"), trusted
	})
	await := func(want int64) {
		t.Helper()
		for deadline := time.After(10 * time.Second); ; {
			select {
			case got := <-seen:
				if got == want {
					return
				}
			case <-deadline:
				t.Fatalf("the daemon did not receive certificate %d", want)
			}
		}
	}
	await(3)
	a.Leaf("operator")
	if err := in.Reload(); err != nil {
		t.Fatal(err)
	}
	await(4)

	next := nsqtest.NewAuthority(t)
	next.Leaf("queue")
	trust(a, next)
	a.Leaf("operator")
	if err := in.Reload(); err != nil {
		t.Fatal(err)
	}
	has.Store(&tls.Config{Certificates: []tls.Certificate{next.Pair("queue")}, ClientAuth: tls.RequireAnyClientCert})
	await(5)
	trust()
	if err := in.Reload(); err == nil {
		t.Error("Reload accepted an empty CA file")
	}
	for len(seen) > 0 {
		<-seen
	}
	await(5) // the previous CAs are still trusted
}

// usersFile writes a users file in which a (admin) has the password "secret" and b
// (operator) the token "token".
func usersFile(t *testing.T, more string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256([]byte("token"))
	file := filepath.Join(t.TempDir(), "users.toml")
	text := more + "\n[users.a]\nrole = \"admin\"\npassword = \"" + string(hash) + "\"\n" +
		"[users.b]\nrole = \"operator\"\ntoken_sha256 = \"" + hex.EncodeToString(sum[:]) + "\"\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
