package nsqadmin_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"nsqraft/internal/server/access"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

const stranger = "192.0.2.9"

// from returns the response to a request for 127.0.0.1 whose source is ip. headers are name-value pairs.
func from(in *testkit.Instance, ip, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, "http://127.0.0.1:4171"+path, strings.NewReader(body))
	r.RemoteAddr = ip + ":50000"
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	w := httptest.NewRecorder()
	in.Handler().ServeHTTP(w, r)
	return w
}

// restrictedRoutes follows "Access without users" in docs/reference/nsqadmin.md. It has no default, so that
// a new route must be classified.
var restrictedRoutes = accesstest.Rules[bool]{
	{Role: true, Pattern: `GET /(config|dead-letters|known|waiting|api/topics/{topic}/peek)|(GET|PUT) /config/{opt}`},
	{Role: true, Pattern: `POST /(known|waiting|dead-letters|policies|(api/)?cluster|(api/)?nodes/{node})`},
	{Role: false, Pattern: `(GET|POST|DELETE) (/api)?/topics(/{topic}(/{channel})?)?|(GET|POST) /lookup|DELETE /api/nodes/{node}`},
	{Role: false, Pattern: `GET (/api)?/(activity|cluster|counter|policies|nodes|nodes/{node})|GET /api/(access|events|graphite|history|overview)`},
	{Role: false, Pattern: `GET /(|channels|find|favicon.ico|static/{file}|ping|livez|readyz|metrics)|POST /theme`},
}

func TestEveryRouteIsClassifiedForStrangers(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		in := testkit.StartWith(t, lookupdtest.Start(t).HTTP)
		routes, err := in.Routes()
		if err != nil {
			t.Fatal(err)
		}
		for _, route := range routes {
			restricted := restrictedRoutes.Required(t, route)
			method, path, _ := strings.Cut(strings.NewReplacer("{", "", "}", "").Replace(route), " ")
			if path == "/api/events" {
				method = http.MethodHead // the stream does not end
			}
			got := from(in, stranger, method, path, "")
			reason := got.Header().Get(access.ReasonHeader)
			explained := strings.Contains(reason, stranger) && strings.Contains(reason, "--allow-config-from-cidr")
			if (got.Code == http.StatusForbidden) != restricted || explained != restricted {
				t.Errorf("%s returns %d with the reason %q to a stranger; restricted: %t", route, got.Code, reason, restricted)
			}
			if got := from(in, "127.0.0.1", method, path, ""); got.Code == http.StatusForbidden {
				t.Errorf("%s returns 403 on loopback", route)
			}
		}
	})
}

func TestOnlyTrustedClientsReadMessages(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node := nsqdtest.Start(t)
		node.Publish("t", "the secret")
		list := func(value string) func(*nsqadmin.Options) {
			return func(o *nsqadmin.Options) { o.AllowConfigFromCIDR = value }
		}
		unchanged := func(*nsqadmin.Options) {}
		for _, tt := range []struct {
			name    string
			options func(*nsqadmin.Options)
			ip      string
			headers []string
			allowed bool
		}{
			{"loopback", unchanged, "127.0.0.1", nil, true},
			{"a stranger", unchanged, stranger, nil, false},
			{"a listed host", list(stranger), stranger, nil, true},
			{"loopback is not listed", list("192.0.2.0/24"), "127.0.0.1", nil, true},
			{"an empty list", list(""), stranger, nil, false},
			{"DNS rebinding", unchanged, "127.0.0.1", []string{"Host", "page.example"}, false},
			{"another site", unchanged, "127.0.0.1", []string{"Origin", "http://page.example"}, false},
			{"a proxy", unchanged, "127.0.0.1", []string{"X-Forwarded-For", stranger}, false},
			{"a trusted origin", func(o *nsqadmin.Options) { o.TrustedOrigins = []string{"https://admin.example"} },
				"127.0.0.1", []string{"Origin", "https://admin.example"}, true},
			{"an admin behind a proxy", func(o *nsqadmin.Options) { o.AdminUsers = []string{"ann"} },
				"127.0.0.1", []string{"X-Forwarded-For", stranger, "X-Forwarded-User", "ann"}, true},
			{"a role", func(o *nsqadmin.Options) { o.AuthFile = testkit.UsersFile(t, `anonymous = "operator"`) }, stranger, nil, true},
		} {
			in := testkit.Start(t, func(o *nsqadmin.Options) {
				o.NSQDHTTPAddresses = []string{node.HTTP}
				tt.options(o)
			})
			got := from(in, tt.ip, "GET", "/waiting?topic=t", "", tt.headers...)
			if strings.Contains(got.Body.String(), "the secret") != tt.allowed || (got.Code == http.StatusOK) != tt.allowed {
				t.Errorf("%s: status %d, want allowed: %t", tt.name, got.Code, tt.allowed)
			}
		}
	})
}

func TestStrangersGetOnlyUpstreamsActions(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		node := nsqdtest.Start(t, lookupd.TCP)
		node.Publish("t", "1")
		node.Post("/channel/create?topic=t&channel=c", "")
		in := testkit.StartWith(t, lookupd.HTTP)
		in.Await("/api/topics/t/c", "the channel", func(a testkit.Response) bool { return a.Status == 200 })

		for _, tt := range []struct{ method, path, body string }{
			{"POST", "/api/topics/t", `{"action":"publish","body":"x"}`},
			{"GET", "/topics/t?tab=messages&peek=1", ""},
			{"GET", "/nodes/" + node.HTTP + "?confirm=drain", ""},
			{"GET", "/cluster?confirm=transfer", ""},
			{"GET", "/policies?edit=1", ""},
			{"GET", "/policies?confirm=delete&topic=t", ""},
		} {
			if got := from(in, stranger, tt.method, tt.path, tt.body); got.Code != 403 || !strings.Contains(got.Body.String(), stranger) {
				t.Errorf("%s %s returns %d, want 403 with the client's address", tt.method, tt.path, got.Code)
			}
		}

		offer := regexp.MustCompile(`href="/(waiting|known|config)|\?edit|confirm=drain|value="(publish|snapshot)"|name="peek"`)
		for _, path := range []string{"/", "/topics/t?tab=messages", "/topics/t?tab=settings", "/topics/t/c", "/nodes/" + node.HTTP, "/cluster", "/policies"} {
			if got := offer.FindString(from(in, stranger, "GET", path, "").Body.String()); got != "" {
				t.Errorf("%s offers %s to a stranger", path, got)
			}
		}

		got := from(in, stranger, "POST", "/api/topics/t/c", `{"action":"pause"}`)
		if got.Code != 200 || !strings.Contains(got.Body.String(), "The registry has not recorded the pause") || !strings.Contains(got.Body.String(), stranger) {
			t.Errorf("a pause returns %d %s, want 200 with a warning that names the client", got.Code, got.Body)
		}
		if c := in.Backend().View().Topic("t").Channel("c"); !c.Paused || c.PausedInRegistry {
			t.Errorf("paused on the nsqd: %t, in the registry: %t; want only the first", c.Paused, c.PausedInRegistry)
		}

		for _, path := range []string{"/", "/activity", "/api/activity"} {
			for ip, want := range map[string]bool{stranger: false, "127.0.0.1": true} {
				if got := strings.Contains(from(in, ip, "GET", path, "").Body.String(), "paused channel c"); got != want {
					t.Errorf("%s shows the action to %s: %t, want %t", path, ip, got, want)
				}
			}
		}
		if got := from(in, stranger, "DELETE", "/api/topics/t", ""); got.Code != 200 || in.Get("/api/topics/t").Status != 404 {
			t.Errorf("a deletion returns %d %s, want the topic deleted", got.Code, got.Body)
		}
	})
}

func TestStrangersCannotRedirectTheTokens(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		for token, want := range map[string]int{"": 200, "secret": 403} {
			in := testkit.Start(t, func(o *nsqadmin.Options) {
				o.LookupdHTTPAddresses, o.AllowConfigFromCIDR, o.NSQDToken = []string{"127.0.0.1:1"}, "", token
			})
			if got := from(in, stranger, "PUT", "/config/nsqlookupd_http_addresses", `["127.0.0.1:2"]`); got.Code != want {
				t.Errorf("with the token %q: status %d, want %d", token, got.Code, want)
			}
		}
	})
}

func TestRefusalByNSQLookupdIsDisplayed(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		const reason = "the address 192.0.2.9 is not listed"
		lookupd := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(access.ReasonHeader, reason)
			w.WriteHeader(http.StatusForbidden)
		}))
		in := testkit.StartWith(t, lookupd.Listener.Addr().String())
		in.Await("/api/activity", "the refusal of the audit log", func(a testkit.Response) bool {
			return strings.Contains(a.Body, "refuses this nsqadmin") && strings.Contains(a.Body, reason)
		})
	})
}

func TestRefusalOfNSQAdminsHostNamesTheRemedy(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		node := nsqdtest.Start(t)
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.HTTP}) // nsqd refuses its clients
		proxy.Transport = nsqtest.HTTPClient(t).Transport
		address := nsqtest.Serve(t, proxy).Listener.Addr().String()
		in := testkit.Start(t, func(o *nsqadmin.Options) { o.NSQDHTTPAddresses = []string{address} })
		in.Await("/api/nodes/"+address, "the nsqd", func(a testkit.Response) bool { return a.Status == http.StatusOK })

		got := from(in, "127.0.0.1", "POST", "/api/nodes/"+address, `{"action":"drain"}`).Body.String()
		if !strings.Contains(got, "add nsqadmin's host") || !strings.Contains(got, "keep 127.0.0.0/8") {
			t.Errorf("a drain returns %s, want the remedy", got)
		}
	})
}
