package main

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// maxRequests bounds the requests of one attempt, as net/http does by default.
const maxRequests = 10

// redirect is the CheckRedirect of an attempt to send a message. It makes next carry the message, or returns an error.
//
// After 301, 302 and 303, net/http continues with a GET without the body, and so does upstream NSQ. That is right
// only after a 303 to a POST, with which a server refers to the result of a processed message. In the other cases, the
// status 200 of a login or maintenance page would finish a message that nobody has processed.
func redirect(next *http.Request, via []*http.Request) error {
	first, last := via[0], via[len(via)-1]
	post := last.Method == http.MethodPost
	switch {
	case len(via) >= maxRequests:
		return fmt.Errorf("stopped after %d redirects", maxRequests)
	case last.Method != first.Method: // a 303 has confirmed the POST, and the result page has moved
		return nil
	case post && next.Response.StatusCode == http.StatusSeeOther:
		if !leadsBack(next.URL, last.URL) {
			return nil
		}
	case isMovedEndpoint(last.URL, next.URL):
		if post {
			return restorePost(next, first)
		}
		return nil
	}
	page := url.URL{Scheme: next.URL.Scheme, Host: next.URL.Host}
	if post { // the path of a GET may contain the message, and any query may contain a credential
		page.Path = next.URL.Path
	}
	return fmt.Errorf("%s: redirected to a page at %s that may be a login page; if the endpoint has moved, use its new URL; "+
		"to confirm a message, it must answer 200, or for a POST any 2xx or a 303 that does not lead back", next.Response.Status, &page)
}

// leadsBack reports whether a query parameter of page has the path of endpoint, as that of a login page does.
func leadsBack(page, endpoint *url.URL) bool {
	return slices.ContainsFunc(slices.Concat(slices.Collect(maps.Values(page.Query()))...), func(value string) bool {
		u, err := url.Parse(value)
		return err == nil && (u.Host != "" || u.Path != "") && route(u) == route(endpoint)
	})
}

// isMovedEndpoint reports whether to is the endpoint from with another scheme, host, port or trailing slash.
func isMovedEndpoint(from, to *url.URL) bool {
	if route(from) != route(to) || from.Query().Encode() != to.Query().Encode() {
		return false
	}
	sameHost := strings.EqualFold(from.Host, to.Host)
	if route(from) == "" { // every site has this path
		return sameHost && from.Scheme != to.Scheme
	}
	return !sameHost || from.Scheme != to.Scheme || from.Path != to.Path
}

// route returns the path of u without a trailing slash.
func route(u *url.URL) string { return strings.TrimSuffix(u.Path, "/") }

// restorePost makes next a POST with the body of first. The headers of next lack the credentials for another domain.
func restorePost(next, first *http.Request) (err error) {
	next.Method, next.GetBody, next.ContentLength = http.MethodPost, first.GetBody, first.ContentLength
	for name, values := range first.Header {
		if strings.HasPrefix(name, "Content-") { // net/http has removed them with the body
			next.Header[name] = values
		}
	}
	next.Body, err = first.GetBody()
	return err
}
