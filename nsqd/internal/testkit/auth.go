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

// A FakeAuth answers for auth servers, which are hosts of any name.
type FakeAuth struct {
	mu      sync.Mutex
	Answers map[string]func(*http.Request) (*http.Response, error) // by host
	Asked   []string                                               // hosts
	Values  url.Values                                             // of the last question
	Path    string
}

func (f *FakeAuth) RoundTrip(r *http.Request) (*http.Response, error) {
	f.mu.Lock()
	f.Asked = append(f.Asked, r.URL.Host)
	f.Values, f.Path = r.URL.Query(), r.Method+" "+r.URL.Path
	if r.Body != nil {
		f.Values = nil
		json.NewDecoder(r.Body).Decode(&f.Values)
	}
	answer := f.Answers[r.URL.Host]
	f.mu.Unlock()
	return answer(r)
}

// Says sets the response of the auth server host.
func (f *FakeAuth) Says(host string, code int, body string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.Answers[host] = func(*http.Request) (*http.Response, error) { return Respond(code, body) }
}

// InAuthLab runs a story with auth servers, each of which has its address as its
// name.
func InAuthLab(t *testing.T, method string, servers []string, story func(l *Lab, f *FakeAuth)) {
	t.Helper()
	InLab(t, func(o *options.Options) { o.AuthHTTPAddresses, o.AuthHTTPMethod = servers, method }, func(l *Lab) {
		f := &FakeAuth{Answers: make(map[string]func(*http.Request) (*http.Response, error))}
		l.Auth().HTTP.Transport = f
		story(l, f)
	})
}

// Grants returns an auth server's answer.
func Grants(ttl int64, authorizations string) string {
	return fmt.Sprintf(`{"ttl":%d,"identity":"me","identity_url":"http://me","authorizations":[%s]}`, ttl, authorizations)
}

// Everything is an authorization for all topics and channels.
const Everything = `{"topic":".*","channels":[".*"],"permissions":["subscribe","publish"]}`

// AuthCommand returns an AUTH command.
func AuthCommand(secret string) string { return "AUTH\n" + Sized(secret) }

// Authed is the response to a successful AUTH with one authorization.
const Authed = `{"identity":"me","identity_url":"http://me","permission_count":1}`
