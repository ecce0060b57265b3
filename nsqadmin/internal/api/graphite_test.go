package api_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestGraphiteIsQueriedAndProxied(t *testing.T) {
	t.Parallel()
	answers := make(chan string, 1)
	asked := make(chan *http.Request, 1)
	graphite := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r
		w.Header().Set("Set-Cookie", "a=b")
		fmt.Fprint(w, <-answers)
	}))
	defer graphite.Close()
	in := testkit.Start(t, func(o *nsqadmin.Options) {
		o.NSQDHTTPAddresses, o.GraphiteURL, o.ProxyGraphite = []string{"127.0.0.1:1"}, strings.Replace(graphite.URL, "//", "//g:pw@", 1)+"/g", true
	})
	for _, tt := range []struct {
		answer string
		status int
		rate   any
	}{
		{`[{"target":"x","datapoints":[[74.0,1],[3,2]]}]`, 200, "1.23"},
		{`[{"datapoints":[[-1,1]]}]`, 200, "N/A"},
		{`[{"datapoints":[[null,1]]}]`, 200, "N/A"},
		{`[{"datapoints":[[]]}]`, 200, "N/A"},
		{`[{"datapoints":[]}]`, 200, "N/A"},
		{`[]`, 200, "N/A"},
		{`null`, 200, "N/A"},
		{`oops`, 500, nil},
	} {
		answers <- tt.answer
		got := in.Get("/api/graphite?metric=rate&target=a%20b")
		if r := <-asked; r.URL.Path != "/g/render" || r.URL.RawQuery != "format=json&from=-120sec&target=a+b&until=-60sec" {
			t.Errorf("Graphite received %s, want /g/render for the last complete interval", r.URL)
		}
		if got.Status != tt.status || got.JSON["rate"] != tt.rate {
			t.Errorf("Graphite returns %s: %d %s, want %d with rate %v", tt.answer, got.Status, got.Body, tt.status, tt.rate)
		}
	}
	answers <- "<script>picture</script>"
	got := in.Do("GET", "/render?target=x&width=10", "", testkit.WithPassword("user", "secret"), testkit.AsUser("user"))
	r := <-asked
	if user, password, _ := r.BasicAuth(); user != "g" || password != "pw" || r.URL.RequestURI() != "/g/render?target=x&width=10" || r.Header.Get("X-Forwarded-User") != "" {
		t.Errorf("Graphite received %s as %s:%s with %v, want only the credentials of its URL", r.URL, user, password, r.Header)
	}
	if got.Body != "<script>picture</script>" || got.Header.Get("Set-Cookie") != "" || !strings.Contains(got.Header.Get("Content-Security-Policy"), "sandbox") {
		t.Errorf("the proxy returns %v %s, want the body in a sandbox and no cookie", got.Header, got.Body)
	}
	graphite.Close()
	if got := in.Get("/render?target=x"); got.Status != 502 {
		t.Errorf("/render without Graphite returns %d %s, want 502", got.Status, got.Body)
	}
	if got := in.Get("/api/graphite?metric=rate&target=x"); got.Status != 500 || got.JSON["message"] != "INTERNAL_ERROR" {
		t.Errorf("a rate without Graphite returns %d %s, want 500", got.Status, got.Body)
	}
}
