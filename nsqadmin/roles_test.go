package nsqadmin

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/nsqadmin/internal/auth"
)

func TestEveryRouteHasARole(t *testing.T) {
	for _, base := range []string{"/", "/nsq"} {
		in := start(t, func(o *Options) {
			o.NSQDHTTPAddresses, o.BasePath, o.AuthFile = []string{nsqtest.FreeAddress(t)}, base, usersFile(t, `anonymous = "viewer"`)
			o.GraphiteURL, o.ProxyGraphite = "http://"+nsqtest.FreeAddress(t), true
		})
		rt := in.newRouter()
		if _, err := rt.handler(); err != nil {
			t.Fatal(err)
		}
		var routes []string
		for _, route := range rt.api.Routes() {
			routes = append(routes, strings.Replace(route, " "+in.base, " ", 1))
		}
		pages := chi.NewMux()
		rt.pageRoutes(pages)
		chi.Walk(pages, func(method, route string, _ http.Handler, _ ...func(http.Handler) http.Handler) error {
			routes = append(routes, method+" "+route)
			return nil
		})
		accesstest.Declared(t, routeRoles, routes)

		users := map[auth.Role]func(*http.Request){auth.Viewer: func(*http.Request) {}, auth.Operator: withToken("token"), auth.Admin: withPassword("a", "secret")}
		for route, required := range routeRoles {
			method, path, _ := strings.Cut(route, " ")
			for role, as := range users {
				r := auth.WithIdentity(httptest.NewRequest(method, "/", nil), auth.Identity{Role: role})
				if got := rt.permits(r, method+" "+in.base+path); got != (role >= required) {
					t.Errorf("%s requires %s; %s is permitted: %t, want %t", route, required, role, got, !got)
				}
				if role >= required {
					continue
				}
				if got := in.ask(method, strings.NewReplacer("{", "", "}", "").Replace(path), "", as); got.status != http.StatusForbidden {
					t.Errorf("%s with %s under %s: status %d, want 403", route, role, base, got.status)
				}
			}
		}
		for _, path := range []string{"", "/", "/topics", "/api/access"} {
			if got := in.get(path); got.status != http.StatusOK {
				t.Errorf("GET %q with viewer under %s: status %d, want 200", path, base, got.status)
			}
		}
	}
}

func TestProbesNeedNoTLSAndFilesAreReloaded(t *testing.T) {
	t.Parallel()
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("admin")
	file := usersFile(t, "")
	in := start(t, func(o *Options) {
		o.NSQDHTTPAddresses, o.AuthFile, o.TLSCert, o.TLSKey = []string{nsqtest.FreeAddress(t)}, file, ca.File("admin.pem"), ca.File("admin.key")
	})
	for path, want := range map[string]int{"/ping": 200, "/livez": 200, "/api/topics": 400, "/static/app.css": 400} {
		if got := in.ask("GET", path, "", withToken("token")); got.status != want {
			t.Errorf("%s in plaintext: status %d, want %d", path, got.status, want)
		}
	}
	ca.Leaf("admin")
	if err := os.WriteFile(file, []byte(`anonymous = "viewer"`), 0o600); err != nil {
		t.Fatal(err)
	}
	nsqtest.Poll{Timeout: 30 * time.Second, Interval: 20 * time.Millisecond}.Until(t, "the reload", func() bool {
		_, err := in.auth.Identify(&http.Request{})
		return err == nil && in.serverCert.presented().Leaf.Equal(ca.Pair("admin").Leaf)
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
	in := start(t, func(o *Options) { o.NSQDHTTPAddresses = []string{nsqtest.FreeAddress(t)} })
	for _, tt := range []struct {
		path, start   string
		status, limit int
	}{
		{"/login", "--b\r\nContent-Disposition: form-data; name=\"f\"; filename=\"f\"\r\n\r\n", http.StatusSeeOther, maxLoginForm},
		{"/api/topics", `{"topic":"`, http.StatusRequestEntityTooLarge, maxBody},
	} {
		var body countingReader
		r, w := httptest.NewRequest("POST", tt.path, io.MultiReader(strings.NewReader(tt.start), io.LimitReader(&body, 2*maxBody))), httptest.NewRecorder()
		r.Header.Set("Content-Type", "multipart/form-data; boundary=b")
		if in.http.Handler.ServeHTTP(w, r); w.Code != tt.status || body.read > tt.limit {
			t.Errorf("%s: status %d after %d bytes, want %d after at most %d", tt.path, w.Code, body.read, tt.status, tt.limit)
		}
	}
}
