package nsqadmin_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/testkit"
)

// Each operation is tried with each role. The role is checked before the request is validated.
func TestEachOperationRequiresItsRole(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		node := nsqdtest.Start(t, lookupd.TCP)
		node.Publish("t", "1")
		node.Post("/channel/create?topic=t&channel=c", "")
		node.Publish("bare", "1") // a peek skips a topic without channels, and so needs no real socket
		file := testkit.UsersFile(t, `anonymous = "viewer"`)
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses, o.AuthFile = []string{lookupd.HTTP}, file })
		in.Await("/api/topics/t/c", "the channel", func(a testkit.Response) bool { return a.Status == 200 })
		type credentials func(*http.Request)
		anonymous, operator, admin := credentials(func(*http.Request) {}), credentials(testkit.WithToken("token")), credentials(testkit.WithPassword("a", "secret"))
		tests := []struct {
			method, path, body string
			anonymous, op, adm int
		}{
			{"GET", "/api/topics/t", "", 200, 200, 200},
			{"GET", "/topics/t", "", 200, 200, 200},
			{"GET", "/api/activity", "", 200, 200, 200},
			{"GET", "/api/topics/bare/peek?n=1&wait=10ms", "", 403, 200, 200},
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
				if got := in.Do(tt.method, tt.path, tt.body, who.as); got.Status != who.want {
					t.Errorf("%s: %s %s %s: %d %s, want %d", who.name, tt.method, tt.path, tt.body, got.Status, got.Body, who.want)
				} else if strings.Contains(got.Body, "Go ") {
					t.Errorf("%s %s %s returns %s, want no Go type names", tt.method, tt.path, tt.body, got.Body)
				}
			}
		}
		for _, path := range []string{"/api/topics", "/", "/metrics", "/api/events"} {
			if got := in.Do("GET", path, "", testkit.WithPassword("a", "wrong")); got.Status != 401 || got.Header.Get("WWW-Authenticate") == "" {
				t.Errorf("%s with a wrong password returns %d %v, want 401 with WWW-Authenticate", path, got.Status, got.Header)
			}
		}
		if got := in.Do("GET", "/livez", "", testkit.WithPassword("a", "wrong")); got.Status != 200 {
			t.Errorf("/livez with a wrong password returns %d, want 200", got.Status)
		}
		newest := in.Backend().Events(1, func(e *audit.Event) bool { return e.Action == "delete_channel" })
		if len(newest) != 1 || newest[0].User != "a" || newest[0].Text != "a deleted channel c of topic t" {
			t.Errorf("the audit log has %+v, want a deletion by user a", newest)
		}
	})
}

// If anonymous clients have a role, only /login makes a browser prompt for a password.
func TestLoginAndLogout(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		file := testkit.UsersFile(t, `anonymous = "viewer"`)
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses, o.AuthFile = []string{"127.0.0.1:1"}, file })
		a := testkit.WithPassword("a", "secret")
		if got := in.Get("/login?back=/topics"); got.Status != 401 || got.Header.Get("WWW-Authenticate") == "" {
			t.Errorf("/login returns %d %v, want 401 with WWW-Authenticate", got.Status, got.Header)
		}
		if got := in.Do("GET", "/login", "", testkit.WithPassword("a", "wrong")); got.Status != 401 || got.Header.Get("WWW-Authenticate") == "" {
			t.Errorf("/login with a wrong password returns %d %v, want 401 with WWW-Authenticate", got.Status, got.Header)
		}
		for back, want := range map[string]string{"": "/", "/topics%3Fq%3Dx": "/topics?q=x", "//evil.example": "/evil.example", "https://evil.example": "/https:/evil.example"} {
			if got := in.Do("GET", "/login?back="+back, "", a); got.Status != 303 || got.Header.Get("Location") != want {
				t.Errorf("/login with back %q: %d to %q, want to %q", back, got.Status, got.Header.Get("Location"), want)
			}
		}
		const link, button = `<a class="login" href="/login?back=`, `<a class="btn primary" href="/login?back=`
		if got := in.Get("/topics?q=x"); !strings.Contains(got.Body, link+`%2Ftopics%3Fq%3Dx"`) {
			t.Error("the page has no login link")
		}
		if got := in.Get("/config"); got.Status != 403 || !strings.Contains(got.Body, button+`%2Fconfig"`) {
			t.Errorf("/config returns %d to an anonymous user, want 403 with a login button", got.Status)
		}
		if got := in.Do("GET", "/config", "", a); got.Status != 200 || strings.Contains(got.Body, link) {
			t.Errorf("/config returns %d to an admin, want 200 without a login link", got.Status)
		}
		if got := in.Get("/"); strings.Contains(got.Body, "/logout") {
			t.Error("an anonymous user is offered a logout link")
		}
		if got := in.Do("GET", "/", "", a); !strings.Contains(got.Body, `href="/logout"`) || !strings.Contains(got.Body, "a, admin") {
			t.Error("a logged-in user's page lacks the role or the logout link")
		}
		if got := in.Do("GET", "/logout", "", a, testkit.AsBrowser); got.Status != 401 || got.Header.Get("WWW-Authenticate") == "" || !strings.Contains(got.Body, "You are logged out.") {
			t.Errorf("/logout returns %d %v, want 401 with WWW-Authenticate", got.Status, got.Header)
		}
		open := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{"127.0.0.1:1"} })
		if got := open.Get("/"); strings.Contains(got.Body, link) {
			t.Error("the page has a login link without --auth-file")
		}
		if got := open.Get("/login"); got.Status != 303 {
			t.Errorf("/login without --auth-file returns %d, want 303", got.Status)
		}
	})
}

// As in upstream nsqadmin, a reverse proxy passes the user name in a header.
func TestAdminUserHeaderRequiresATrustedProxy(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.LookupdHTTPAddresses, o.AdminUsers = []string{lookupd.HTTP}, []string{"alice"}
		})
		far := testkit.Start(t, func(o *nsqadmin.Options) {
			o.LookupdHTTPAddresses, o.AdminUsers = []string{lookupd.HTTP}, []string{"alice"}
			o.TrustedProxyCIDRs = []string{"192.0.2.0/24"}
		})
		const body = `{"topic":"t"}`
		if got := in.Do("POST", "/api/topics", body, testkit.AsUser("bob")); got.Status != 403 || got.JSON["message"] != "FORBIDDEN" {
			t.Errorf("bob gets %d %s, want 403 FORBIDDEN", got.Status, got.Body)
		}
		if got := far.Do("POST", "/api/topics", body, testkit.AsUser("alice")); got.Status != 403 {
			t.Errorf("alice gets %d %s through an untrusted proxy, want 403", got.Status, got.Body)
		}
		if got := in.Do("POST", "/api/topics", body, testkit.AsUser("alice")); got.Status != 200 {
			t.Errorf("alice gets %d %s, want 200", got.Status, got.Body)
		}
	})
}

// A page of another site cannot change anything, whichever headers the browser sends. Programs send
// none of these headers and are allowed.
func TestCrossOriginRequestsAreRejected(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.LookupdHTTPAddresses, o.TrustedOrigins = []string{lookupd.HTTP}, []string{"https://proxy.example"}
		})
		in.MustDo("POST", "/api/topics", `{"topic":"t"}`)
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
			if got := in.Do("POST", "/api/topics", `{"topic":"t"}`, tt.request); got.Status != tt.want {
				t.Errorf("%s: %d %s to the API, want %d", tt.name, got.Status, got.Body, tt.want)
			}
			if got := in.Do("PUT", "/config/log_level", "info", tt.request); got.Status != tt.want {
				t.Errorf("%s: %d %s to /config, want %d", tt.name, got.Status, got.Body, tt.want)
			}
			if got := in.Do("POST", "/lookup", "action=nothing", tt.request); (got.Status == 403) != (tt.want == 403) {
				t.Errorf("%s: %d to a form, want %d", tt.name, got.Status, tt.want)
			}
		}
		if got := in.Do("GET", "/api/topics/t/peek", "", header("Sec-Fetch-Site", "cross-site")); got.Status != 403 {
			t.Errorf("a cross-site peek returns %d, want 403", got.Status)
		}
	})
}

// Like nginx by default, the proxy replaces the Host header with nsqadmin's address.
func TestActionsBehindAProxyRequireTheOriginalHost(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		proxied := func(change func(*nsqadmin.Options), rewrite func(*httputil.ProxyRequest)) *testkit.Instance {
			in := testkit.Start(t, func(o *nsqadmin.Options) { o.LookupdHTTPAddresses = []string{lookupd.HTTP}; change(o) })
			to := &url.URL{Scheme: "http", Host: in.HTTPAddr().String()}
			proxy := nsqtest.Serve(t, &httputil.ReverseProxy{
				Transport: nsqtest.HTTPClient(t).Transport,
				Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(to); rewrite(r) },
			})
			return in.Via(proxy.URL)
		}
		act := func(in *testkit.Instance) testkit.Response {
			return in.Do("POST", "/topics", "action=create&topic=t", testkit.AsBrowser, func(r *http.Request) { r.Header.Set("Origin", "http://"+r.URL.Host) })
		}
		nothing := func(*nsqadmin.Options) {}
		in := proxied(nothing, func(*httputil.ProxyRequest) {})
		got := act(in)
		if got.Status != 403 || !strings.Contains(got.Body, "--trusted-origin="+in.URL) || !strings.Contains(got.Body, "proxy_set_header Host") {
			t.Errorf("without the original host: %d %s, want 403 with configuration advice", got.Status, got.Body)
		}
		if got := act(proxied(nothing, func(r *httputil.ProxyRequest) { r.SetXForwarded() })); got.Status != 303 {
			t.Errorf("with X-Forwarded-Host: %d %s, want 303", got.Status, got.Body)
		}
		far := func(o *nsqadmin.Options) { o.TrustedProxyCIDRs = []string{"192.0.2.0/24"} }
		if got := act(proxied(far, func(r *httputil.ProxyRequest) { r.SetXForwarded() })); got.Status != 403 {
			t.Errorf("with X-Forwarded-Host from an untrusted proxy: %d, want 403", got.Status)
		}
	})
}

// Browsers get an explanatory page, and programs get the API's JSON error.
func TestRejectedRequestsAreExplained(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.NSQDHTTPAddresses, o.AuthFile, o.BasePath = []string{"127.0.0.1:1"}, testkit.UsersFile(t, ""), "/nsq"
		})
		got := in.Do("GET", "/topics?q=x", "", testkit.AsBrowser)
		if got.Status != 401 || got.Header.Get("WWW-Authenticate") == "" || !strings.Contains(got.Body, "You are not logged in.") || !strings.Contains(got.Body, "/nsq/login?back=") {
			t.Errorf("a browser without a password gets %d %s, want 401 with a login link", got.Status, got.Body)
		}
		if got := in.Get("/topics"); got.JSON["message"] != "UNAUTHORIZED" {
			t.Errorf("a program without a password gets %s, want UNAUTHORIZED", got.Body)
		}
		if got := in.Get("/static/app.css"); got.Status != 200 {
			t.Errorf("the stylesheet returns %d without a password, want 200", got.Status)
		}
		outside := in.Via("http://" + in.HTTPAddr().String())
		for _, path := range []string{"/ping", "/livez", "/readyz"} {
			outside.Await(path, "a probe without the base path", func(a testkit.Response) bool { return a.Status == 200 })
		}
		for _, path := range []string{"/", "/topics", "/metrics"} {
			if got := outside.Do("GET", path, "", testkit.AsBrowser, testkit.WithPassword("a", "secret")); got.Status != 404 || !strings.Contains(got.Body, "--base-path=/nsq") {
				t.Errorf("%s outside the base path returns %d %s, want 404 naming --base-path", path, got.Status, got.Body)
			}
		}
	})
}

// documentedRoles follows "Users and roles" in docs/reference/nsqadmin.md.
var documentedRoles = accesstest.Rules[auth.Role]{
	{Role: auth.Operator, Pattern: `GET (/dead-letters|/waiting|.*/peek)`}, // message bodies
	{Role: auth.Operator, Pattern: `GET /(config|known)`},
	{Role: auth.Viewer, Pattern: `GET .*|POST /theme`},
	{Role: auth.Operator, Pattern: `POST (/api)?/topics.*`},
	{Role: auth.Operator, Pattern: `POST /(known|lookup|waiting)`},
	{Role: auth.Admin, Pattern: `.*`},
}

func TestEveryRouteHasARole(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		for _, base := range []string{"/", "/nsq"} {
			in := testkit.Start(t, func(o *nsqadmin.Options) {
				o.NSQDHTTPAddresses, o.BasePath, o.AuthFile = []string{nsqtest.FreeAddress(t)}, base, testkit.UsersFile(t, `anonymous = "viewer"`)
				o.GraphiteURL, o.ProxyGraphite = "http://"+nsqtest.FreeAddress(t), true
			})
			routes, err := in.Routes()
			if err != nil {
				t.Fatal(err)
			}
			accesstest.Declared(t, nsqadmin.RouteRoles, routes)

			users := map[auth.Role]func(*http.Request){auth.Viewer: func(*http.Request) {}, auth.Operator: testkit.WithToken("token"), auth.Admin: testkit.WithPassword("a", "secret")}
			for _, route := range routes {
				required := documentedRoles.Required(t, route)
				method, path, _ := strings.Cut(route, " ")
				for role, as := range users {
					r := auth.WithIdentity(httptest.NewRequest(method, "/", nil), auth.Identity{Role: role})
					if got := in.Permits(r, method, path); got != (role >= required) {
						t.Errorf("%s requires %s; %s is permitted: %t, want %t", route, required, role, got, !got)
					}
					if role >= required {
						continue
					}
					if got := in.Do(method, strings.NewReplacer("{", "", "}", "").Replace(path), "", as); got.Status != http.StatusForbidden {
						t.Errorf("%s with %s under %s: status %d, want 403", route, role, base, got.Status)
					}
				}
			}
			for _, path := range []string{"", "/", "/topics", "/api/access"} {
				if got := in.Get(path); got.Status != http.StatusOK {
					t.Errorf("GET %q with viewer under %s: status %d, want 200", path, base, got.Status)
				}
			}
		}
	})
}

func TestOnlyProbeRoutesNeedNoCredentials(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		in := testkit.Start(t, func(o *nsqadmin.Options) {
			o.NSQDHTTPAddresses, o.AuthFile = []string{nsqtest.FreeAddress(t)}, testkit.UsersFile(t, "")
			o.GraphiteURL, o.ProxyGraphite = "http://"+nsqtest.FreeAddress(t), true
		})
		routes, err := in.Routes()
		if err != nil {
			t.Fatal(err)
		}

		for _, route := range routes {
			method, path, _ := strings.Cut(strings.NewReplacer("{", "", "}", "").Replace(route), " ")
			probe := path == "/ping" || path == "/livez" || path == "/readyz"
			if got := in.Do(method, path, ""); (got.Status == http.StatusUnauthorized) == probe {
				t.Errorf("%s without credentials: status %d; want 401: %t", route, got.Status, !probe)
			}
		}
	})
}

// A countingReader is an endless request body.
type countingReader struct{ read int }

func (c *countingReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = 'x'
	}
	c.read += len(p)
	return len(p), nil
}

func TestRequestBodiesAreLimited(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		const maxBody = 8 << 20 // of the JSON API
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{nsqtest.FreeAddress(t)} })
		for _, tt := range []struct {
			path, start   string
			status, limit int
		}{
			{"/login", "--b\r\nContent-Disposition: form-data; name=\"f\"; filename=\"f\"\r\n\r\n", http.StatusSeeOther, nsqadmin.MaxLoginForm},
			{"/api/topics", `{"topic":"`, http.StatusRequestEntityTooLarge, maxBody},
		} {
			var body countingReader
			r, w := httptest.NewRequest("POST", tt.path, io.MultiReader(strings.NewReader(tt.start), io.LimitReader(&body, 2*maxBody))), httptest.NewRecorder()
			r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
			in.Handler().ServeHTTP(w, r)
			if w.Code != tt.status || body.read > tt.limit {
				t.Errorf("%s: status %d after %d bytes, want %d after at most %d", tt.path, w.Code, body.read, tt.status, tt.limit)
			}
		}
	})
}
