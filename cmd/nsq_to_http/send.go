package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/forward"
	"nsqraft/internal/cli/mask"
)

// maxAnswer is the maximum number of response bytes that are read and discarded so that the
// connection can be reused.
const maxAnswer = 64 << 10

// client returns the http.Client that all requests share.
func (o *options) client() *http.Client {
	return &http.Client{
		Timeout: o.requestTimeout,
		Transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: o.connectTimeout}).DialContext,
			MaxIdleConnsPerHost: o.publishers,
		},
	}
}

// A sender is the nsq.Handler that sends messages to the HTTP servers.
type sender struct {
	opts   *options
	pool   *forward.Pool
	client *http.Client
}

// HandleMessage sends m to one destination, or to all if the mode requires that.
func (s *sender) HandleMessage(m *nsq.Message) error {
	if s.opts.sample < 1 && rand.Float64() >= s.opts.sample {
		return nil
	}
	if s.opts.toAll {
		return s.pool.Each(func(address string) error { return s.send(address, m.Body) })
	}
	attempt := s.pool.Next()
	err := s.send(attempt.Address, m.Body)
	attempt.Done(err)
	return err
}

// send sends message to address and follows redirects. A GET must return 200, and a POST any
// 2xx status.
func (s *sender) send(address string, message []byte) error {
	method, target, body := http.MethodPost, address, io.Reader(bytes.NewReader(message))
	if len(s.opts.get) > 0 {
		method, target, body = http.MethodGet, fill(address, url.QueryEscape(string(message))), nil
	}
	req, err := http.NewRequest(method, target, body)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, mask.Text(address), cause(err))
	}
	req.Header = s.opts.header.Clone()
	if host := req.Header.Get("Host"); host != "" {
		req.Host = host // net/http ignores the header field
	}
	client := *s.client
	client.CheckRedirect = func(next *http.Request, before []*http.Request) error {
		return follow(next, before, message)
	}
	resp, err := client.Do(req)
	if err != nil {
		return fmt.Errorf("%s %s: %w", method, mask.Text(address), cause(err))
	}
	defer resp.Body.Close()
	io.CopyN(io.Discard, resp.Body, maxAnswer) // only the status matters, so ignore a truncated body
	if resp.StatusCode == http.StatusOK || method == http.MethodPost && resp.StatusCode/100 == 2 {
		return nil
	}
	return fmt.Errorf("%s %s: server returned %s", method, mask.Text(address), resp.Status)
}

// maxRedirects matches the default of net/http.
const maxRedirects = 10

// follow ensures that the redirected request next still carries the message. For most redirect
// statuses, net/http would turn a POST into a GET without a body, and a 200 response to that
// would lose the message.
func follow(next *http.Request, before []*http.Request, message []byte) error {
	if len(before) >= maxRedirects {
		return fmt.Errorf("stopped after %d redirects", maxRedirects)
	}
	first := before[0]
	if first.Method == http.MethodGet {
		if !hasMessage(next.URL, string(message)) {
			return fmt.Errorf("%s: redirected to a URL on %s that does not contain the message", next.Response.Status, next.URL.Host)
		}
		return nil
	}
	body, err := first.GetBody()
	if err != nil {
		return err
	}
	next.Method, next.Body, next.GetBody, next.ContentLength = first.Method, body, first.GetBody, first.ContentLength
	next.Header["Content-Type"] = first.Header["Content-Type"]
	return nil
}

// hasMessage reports whether u contains message, in either query or path escaping.
func hasMessage(u *url.URL, message string) bool {
	for _, unescape := range []func(string) (string, error){url.QueryUnescape, url.PathUnescape} {
		if s, err := unescape(u.RequestURI()); err == nil && strings.Contains(s, message) {
			return true
		}
	}
	return false
}

// fill replaces %s in a GET address with message. As in upstream NSQ, which uses the address
// as a format string, %% is a percent sign. Any other percent sign is literal.
func fill(address, message string) string {
	return strings.NewReplacer("%%", "%", "%s", message).Replace(address)
}

// cause strips the URL from err, because a GET URL contains the whole message.
func cause(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}
