package lookup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

const (
	// maxQueries bounds the concurrent requests to one nsqlookupd.
	maxQueries = 8
	// MaxAnswerBody bounds the body of an HTTP response, in bytes: about 60,000 channels.
	MaxAnswerBody = 4 << 20
)

// A StatusError is an nsqlookupd's response with an unexpected status.
type StatusError struct {
	Addr   string
	Status int
	Text   string // the status line and the start of the body
}

func (e *StatusError) Error() string {
	return fmt.Sprintf("nsqlookupd at %s returned %s", e.Addr, e.Text)
}

// A dialError is a failure to connect: no request was sent.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

func (c *Client) newHTTPClient() *http.Client {
	bounded := func(ctx context.Context, addr string, connect func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
		if timeout := c.config.ConnectTimeout; timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout)
			defer cancel()
		}
		conn, err := connect(ctx, addr)
		if err != nil {
			return nil, dialError{err}
		}
		return conn, nil
	}

	return &http.Client{
		Timeout: c.config.RequestTimeout,
		Transport: &http.Transport{
			DialContext:            func(ctx context.Context, _, addr string) (net.Conn, error) { return bounded(ctx, addr, c.Dial) },
			DialTLSContext:         func(ctx context.Context, _, addr string) (net.Conn, error) { return bounded(ctx, addr, c.connect) },
			MaxConnsPerHost:        maxQueries,
			MaxIdleConnsPerHost:    maxQueries,
			IdleConnTimeout:        10 * time.Second,
			MaxResponseHeaderBytes: 64 << 10,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// Ask sends a request to one nsqlookupd after another and yields each outcome, until the
// caller stops. The outcome is nil if the JSON response was decoded into v, and a *StatusError
// if the request was refused. An nsqlookupd that has never answered IDENTIFY is skipped.
func (c *Client) Ask(method, path string, query url.Values, v any) iter.Seq[error] {
	return func(yield func(error) bool) {
		for _, l := range c.list() {
			if l.httpAddress() != "" && !yield(l.ask(method, path, query, v)) {
				return
			}
		}
	}
}

// httpAddress returns the nsqlookupd's HTTP address, or "" if it is not known yet.
func (l *link) httpAddress() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.httpAddressLocked()
}

func (l *link) httpAddressLocked() string {
	if l.peer.HTTPPort <= 0 || l.peer.HTTPPort > 65535 {
		return ""
	}
	host := l.peer.BroadcastAddress
	if host == "" || net.ParseIP(host).IsUnspecified() || l.viaDialled {
		host, _, _ = net.SplitHostPort(l.dialled())
	}
	return net.JoinHostPort(host, strconv.Itoa(l.peer.HTTPPort))
}

// unreachable switches between the announced and the dialled host after addr has failed.
// The announced name may not resolve from this host.
func (l *link) unreachable(addr string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if addr == l.httpAddressLocked() {
		l.viaDialled = !l.viaDialled
	}
}

func (l *link) newRequest(ctx context.Context, method, path string, query url.Values) *http.Request {
	u := &url.URL{Scheme: "http", Host: l.httpAddress(), Path: path, RawQuery: query.Encode()}
	if l.client.config.TLS != nil {
		u.Scheme = "https"
	}
	req := &http.Request{Method: method, URL: u, Header: http.Header{"Accept": {"application/vnd.nsq; version=1.0"}}}
	if token := l.client.config.Token; token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return req.WithContext(ctx)
}

// do sends req and returns the response, which must have the wanted status.
func (l *link) do(send func(*http.Request) (*http.Response, error), req *http.Request, wanted int) (*http.Response, error) {
	resp, err := send(req)
	if err != nil {
		if _, ok := errors.AsType[dialError](err); ok {
			l.unreachable(req.URL.Host)
		}
		return nil, err
	}
	if resp.StatusCode != wanted {
		defer resp.Body.Close()
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
		return nil, &StatusError{req.URL.Host, resp.StatusCode, resp.Status + " " + string(why)}
	}
	return resp, nil
}

// ask decodes the nsqlookupd's JSON response into v.
func (l *link) ask(method, path string, query url.Values, v any) error {
	_, err := l.askWithHeader(method, path, query, v)
	return err
}

// askWithHeader is ask, and also returns the header of a successful response.
func (l *link) askWithHeader(method, path string, query url.Values, v any) (http.Header, error) {
	req := l.newRequest(l.ctx, method, path, query)
	resp, err := l.do(l.client.HTTP.Do, req, http.StatusOK)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, MaxAnswerBody)).Decode(v); err != nil {
		return nil, fmt.Errorf("decode the response of nsqlookupd at %s: %w", req.URL.Host, err)
	}
	return resp.Header, nil
}
