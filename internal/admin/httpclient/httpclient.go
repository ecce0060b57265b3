// Package httpclient sends single HTTP requests for tools that need a daemon's raw response,
// whatever its status. Package clusterinfo is the typed client of the daemons' APIs.
package httpclient

import (
	"io"
	"net/http"
	"time"
)

// A Response is an HTTP response whose body has been read and closed.
type Response struct {
	Status    int
	Header    http.Header
	Body      []byte
	Truncated bool          // the body exceeded the limit
	Latency   time.Duration // until the header arrived
}

// Fetch sends req with send, such as http.Client.Do, and reads at most limit bytes of the body.
// If send fails, the Response is nil. If reading the body fails, Fetch returns the partial
// Response and the error. It does not wrap errors.
func Fetch(send func(*http.Request) (*http.Response, error), req *http.Request, limit int64) (*Response, error) {
	start := time.Now()
	resp, err := send(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	r := &Response{Status: resp.StatusCode, Header: resp.Header, Latency: time.Since(start)}
	r.Body, err = io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if int64(len(r.Body)) > limit {
		r.Body = r.Body[:limit]
		r.Truncated = true
	}
	return r, err
}

// NoRedirect is an http.Client.CheckRedirect function that returns redirects to the caller
// instead of following them.
func NoRedirect(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
