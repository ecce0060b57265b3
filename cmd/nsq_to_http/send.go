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

	"nsqraft/internal/forward"
	"nsqraft/internal/mask"
)

// maxAnswer is how much of an answer is read so that the connection can be used
// again. Nobody looks at it.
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

// A sender handles messages by sending them.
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

// send makes one request, and again where the address has moved. A GET must be answered
// with 200, a POST with any 2xx.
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
	io.CopyN(io.Discard, resp.Body, maxAnswer) // an answer cut short is one all the same
	if resp.StatusCode == http.StatusOK || method == http.MethodPost && resp.StatusCode/100 == 2 {
		return nil
	}
	return fmt.Errorf("%s %s: server returned %s", method, mask.Text(address), resp.Status)
}

// maxRedirects is net/http's.
const maxRedirects = 10

// follow makes next, the request to the address that the last one has moved to, take
// the message there. By itself a POST would become a GET without a body after most
// statuses, and some page would answer it with 200.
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

// hasMessage says whether message is a part of u, however it is escaped there.
func hasMessage(u *url.URL, message string) bool {
	for _, unescape := range []func(string) (string, error){url.QueryUnescape, url.PathUnescape} {
		if s, err := unescape(u.RequestURI()); err == nil && strings.Contains(s, message) {
			return true
		}
	}
	return false
}

// fill puts message in the place of the %s in a GET address. As in stock, where this
// was a format, %% is a percent sign; any other one stands for itself.
func fill(address, message string) string {
	return strings.NewReplacer("%%", "%", "%s", message).Replace(address)
}

// cause takes the address off an error: in a GET's there is the whole message.
func cause(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		return u.Err
	}
	return err
}
