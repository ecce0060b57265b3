package testkit

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
)

// An HTTPClient sends requests to one server.
type HTTPClient struct {
	T    testing.TB
	Base string
	*http.Client
}

// NewHTTPClient returns a client of the server's HTTP port.
func NewHTTPClient(t testing.TB, s *Server) *HTTPClient {
	c := &HTTPClient{t, "http://" + s.HTTPAddr().String(), &http.Client{Transport: &http.Transport{}, Timeout: nsqtest.Timeout}}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

type directTransport struct{ http.Handler }

func (d directTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	received := httptest.NewRequest(r.Method, r.URL.RequestURI(), r.Body)
	w := httptest.NewRecorder()
	received.RemoteAddr, received.Host = "127.0.0.1:49152", "localhost"
	received.Header = r.Header
	d.ServeHTTP(w, received)
	return w.Result(), nil
}

// Call sends a request such as "GET /ping", without following redirects, and returns the response as "status body".
func (c *HTTPClient) Call(request string, body io.Reader) string {
	c.T.Helper()
	resp := c.Send(request, body)
	return fmt.Sprint(resp.StatusCode, " ", c.Read(resp))
}

// Send is Call, but returns the unread response.
func (c *HTTPClient) Send(request string, body io.Reader) *http.Response {
	c.T.Helper()
	method, target, _ := strings.Cut(request, " ")
	r, err := http.NewRequest(method, c.Base+target, body)
	if err != nil {
		c.T.Fatal(err)
	}
	resp, err := c.Transport.RoundTrip(r)
	if err != nil {
		c.T.Fatalf("%s: %v", request, err)
	}
	return resp
}

// Read returns the body of resp and closes it.
func (c *HTTPClient) Read(resp *http.Response) string {
	c.T.Helper()
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		c.T.Fatal(err)
	}
	return string(b)
}

// Stats returns the response of /stats for the query.
func (c *HTTPClient) Stats(query string) stats.Stats {
	c.T.Helper()
	resp := c.Send("GET /stats?format=json&"+query, nil)
	var s stats.Stats
	if err := json.Unmarshal([]byte(c.Read(resp)), &s); err != nil {
		c.T.Fatal(err)
	}
	return s
}

// ErrorBody returns the body of an error response with the given text.
func ErrorBody(text string) string { return `{"message":"` + text + `"}` }

// ListMessages returns the response of /messages, and a summary such as "waiting one, deferred two".
func (c *HTTPClient) ListMessages(query string) (shown string, answer wire.Messages) {
	c.T.Helper()
	text := c.Call("GET /messages?"+query, nil)
	if err := json.Unmarshal([]byte(strings.TrimPrefix(text, "200 ")), &answer); err != nil {
		c.T.Fatalf("%s: %v", text, err)
	}
	var words []string
	for _, m := range answer.Messages {
		words = append(words, m.State+" "+string(m.Body))
	}
	return strings.Join(words, ", "), answer
}

// A RoundTrip is a function that implements http.RoundTripper.
type RoundTrip func(*http.Request) (*http.Response, error)

func (f RoundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// Respond returns an HTTP response, for a RoundTrip.
func Respond(code int, body string) (*http.Response, error) {
	return &http.Response{StatusCode: code, Status: http.StatusText(code), Body: io.NopCloser(strings.NewReader(body))}, nil
}
