package main

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// maxQueries is how many different queries of one path receive the message after a 302. A second query
// can add a token to an unprocessed request. A third means that the server redirects every POST,
// as to /orders?id=7.
const maxQueries = 2

// A redirectChain is the http.RoundTripper for one request and its redirects.
//
// After 301, 302 and 303, net/http continues with a GET without the body, and so does upstream NSQ. That
// is right if the server has processed the message and refers to a result page. It loses the message if the
// endpoint has moved. A redirectChain therefore sends the message along until a response shows that it was processed.
type redirectChain struct {
	transport http.RoundTripper
	first     *http.Request
	message   []byte

	posted    map[string][]string // the queries that have received the message, by resourceOf their URL
	ambiguous bool                // a 302 may have followed the processing of the message
	processed bool                // the remaining requests are those of upstream NSQ
}

func newRedirectChain(transport http.RoundTripper, first *http.Request, message []byte) *redirectChain {
	return &redirectChain{transport: transport, first: first, message: message}
}

// RoundTrip implements http.RoundTripper.
func (c *redirectChain) RoundTrip(req *http.Request) (*http.Response, error) {
	if req.Response == nil {
		return c.transport.RoundTrip(req)
	}
	c.ambiguous = c.ambiguous || req.Response.StatusCode == http.StatusFound
	c.processed = c.processed || req.Response.StatusCode == http.StatusSeeOther

	switch {
	case c.processed:
	case c.first.Method == http.MethodPost:
		return c.followPost(req)
	case !c.ambiguous && !hasMessage(req.URL, string(c.message)):
		return nil, fmt.Errorf("%s: redirected to a URL on %s that does not contain the message", req.Response.Status, req.URL.Host)
	}
	return c.transport.RoundTrip(req)
}

// followPost posts the message to the URL of req. If that URL turns out to be a result page, it sends req.
func (c *redirectChain) followPost(req *http.Request) (*http.Response, error) {
	if c.posted == nil {
		c.posted = map[string][]string{resourceOf(c.first.URL): {c.first.URL.RawQuery}}
	}
	resource := resourceOf(req.URL)
	queries := c.posted[resource]
	repeated := slices.Contains(queries, req.URL.RawQuery) || len(queries) >= maxQueries

	if !c.ambiguous || !repeated {
		c.posted[resource] = append(queries, req.URL.RawQuery)
		resp, err := c.post(req)
		if err != nil || !c.ambiguous || !acceptsNoPost(resp.StatusCode) {
			return resp, err
		}
		io.CopyN(io.Discard, resp.Body, maxAnswer) // only so that the connection can be reused
		resp.Body.Close()
	}

	c.processed = true
	return c.transport.RoundTrip(req)
}

// post sends req as a POST with the message. The headers of req lack the credentials for another domain.
func (c *redirectChain) post(req *http.Request) (*http.Response, error) {
	body, err := c.first.GetBody()
	if err != nil {
		return nil, err
	}
	post := req.Clone(req.Context())
	post.Method = http.MethodPost
	post.Body = body
	post.GetBody = c.first.GetBody
	post.ContentLength = c.first.ContentLength
	for name, values := range c.first.Header {
		if strings.HasPrefix(name, "Content-") { // net/http has removed them with the body
			post.Header[name] = values
		}
	}
	return c.transport.RoundTrip(post)
}

// acceptsNoPost reports whether status is a usual response of a page that handles only GET.
func acceptsNoPost(status int) bool {
	return status == http.StatusNotFound || status == http.StatusMethodNotAllowed || status == http.StatusNotImplemented
}

// resourceOf returns the scheme, host, port and path of u in a form that is equal for equivalent spellings.
func resourceOf(u *url.URL) string {
	defaultPort := "80"
	if u.Scheme == "https" {
		defaultPort = "443"
	}
	return u.Scheme + "://" + net.JoinHostPort(strings.ToLower(u.Hostname()), cmp.Or(u.Port(), defaultPort)) + cmp.Or(u.Path, "/")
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
