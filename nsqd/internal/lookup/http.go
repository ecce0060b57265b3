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

func (l *Client) newHTTPClient() *http.Client {
	bounded := func(ctx context.Context, addr string, connect func(context.Context, string) (net.Conn, error)) (net.Conn, error) {
		if timeout := l.config.ConnectTimeout; timeout > 0 {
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
		Timeout: l.config.RequestTimeout,
		Transport: &http.Transport{
			DialContext:            func(ctx context.Context, _, addr string) (net.Conn, error) { return bounded(ctx, addr, l.Dial) },
			DialTLSContext:         func(ctx context.Context, _, addr string) (net.Conn, error) { return bounded(ctx, addr, l.connect) },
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
func (l *Client) Ask(method, path string, query url.Values, v any) iter.Seq[error] {
	return func(yield func(error) bool) {
		for _, k := range l.list() {
			if k.httpAddress() != "" && !yield(k.ask(method, path, query, v)) {
				return
			}
		}
	}
}

// httpAddress returns the nsqlookupd's HTTP address, or "" if it is not known yet.
func (k *link) httpAddress() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.httpAddressLocked()
}

func (k *link) httpAddressLocked() string {
	if k.peer.HTTPPort <= 0 || k.peer.HTTPPort > 65535 {
		return ""
	}
	host := k.peer.BroadcastAddress
	if host == "" || net.ParseIP(host).IsUnspecified() || k.viaDialled {
		host, _, _ = net.SplitHostPort(k.dialled())
	}
	return net.JoinHostPort(host, strconv.Itoa(k.peer.HTTPPort))
}

// unreachable switches between the announced and the dialled host after addr has failed.
// The announced name may not resolve from this host.
func (k *link) unreachable(addr string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if addr == k.httpAddressLocked() {
		k.viaDialled = !k.viaDialled
	}
}

func (k *link) newRequest(ctx context.Context, method, path string, query url.Values) *http.Request {
	u := &url.URL{Scheme: "http", Host: k.httpAddress(), Path: path, RawQuery: query.Encode()}
	if k.client.config.TLS != nil {
		u.Scheme = "https"
	}
	req := &http.Request{Method: method, URL: u, Header: http.Header{"Accept": {"application/vnd.nsq; version=1.0"}}}
	if token := k.client.config.Token; token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	return req.WithContext(ctx)
}

// do sends req and returns the response, which must have the wanted status.
func (k *link) do(send func(*http.Request) (*http.Response, error), req *http.Request, wanted int) (*http.Response, error) {
	resp, err := send(req)
	if err != nil {
		if _, ok := errors.AsType[dialError](err); ok {
			k.unreachable(req.URL.Host)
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
func (k *link) ask(method, path string, query url.Values, v any) error {
	_, err := k.askWithHeader(method, path, query, v)
	return err
}

// askWithHeader is ask, and also returns the header of a successful response.
func (k *link) askWithHeader(method, path string, query url.Values, v any) (http.Header, error) {
	req := k.newRequest(k.ctx, method, path, query)
	resp, err := k.do(k.client.HTTP.Do, req, http.StatusOK)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(io.LimitReader(resp.Body, MaxAnswerBody)).Decode(v); err != nil {
		return nil, fmt.Errorf("decode the response of nsqlookupd at %s: %w", req.URL.Host, err)
	}
	return resp.Header, nil
}
