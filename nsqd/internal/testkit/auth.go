package testkit

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"testing"

	"nsqraft/nsqd/internal/options"
)

// A FakeAuth is an HTTP transport that simulates auth servers at any host name.
type FakeAuth struct {
	mu      sync.Mutex
	Answers map[string]func(*http.Request) (*http.Response, error) // by host
	Queried []string                                               // the hosts of all queries
	Values  url.Values                                             // of the last query
	Path    string
}

func (f *FakeAuth) RoundTrip(r *http.Request) (*http.Response, error) {
	f.mu.Lock()
	f.Queried = append(f.Queried, r.URL.Host)
	f.Values = r.URL.Query()
	f.Path = r.Method + " " + r.URL.Path
	if r.Body != nil {
		f.Values = nil
		json.NewDecoder(r.Body).Decode(&f.Values)
	}
	answer := f.Answers[r.URL.Host]
	f.mu.Unlock()
	return answer(r)
}

// SetResponse sets the response of the auth server host.
func (f *FakeAuth) SetResponse(host string, code int, body string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Answers[host] = func(*http.Request) (*http.Response, error) { return Respond(code, body) }
}

// InAuthLab runs a scenario with fake auth servers at the given addresses.
func InAuthLab(t *testing.T, method string, servers []string, scenario func(l *Lab, f *FakeAuth)) {
	t.Helper()
	InLab(t, func(o *options.Options) { o.AuthHTTPAddresses, o.AuthHTTPMethod = servers, method }, func(l *Lab) {
		f := &FakeAuth{Answers: make(map[string]func(*http.Request) (*http.Response, error))}
		l.Auth().HTTP.Transport = f
		scenario(l, f)
	})
}

// Grants returns the body of an auth server's response.
func Grants(ttl int64, authorizations string) string {
	return fmt.Sprintf(`{"ttl":%d,"identity":"me","identity_url":"http://me","authorizations":[%s]}`, ttl, authorizations)
}

// Everything is an authorization for all topics and channels.
const Everything = `{"topic":".*","channels":[".*"],"permissions":["subscribe","publish"]}`

// AuthCommand returns an AUTH command.
func AuthCommand(secret string) string { return "AUTH\n" + Sized(secret) }

// Authed is the response to a successful AUTH with one authorization.
const Authed = `{"identity":"me","identity_url":"http://me","permission_count":1}`
