package main

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// maxRequests bounds the requests of one attempt, as net/http does by default.
const maxRequests = 10

// redirect is the CheckRedirect of an attempt to send message. It makes next carry the message, or returns an error.
//
// After 301, 302 and 303, net/http continues with a GET without the body, and so does upstream NSQ. That is right
// only after a 303, with which a server refers to the result of a processed message. In the other cases, the
// status 200 of a login or maintenance page would finish a message that nobody has processed.
func redirect(next *http.Request, via []*http.Request, message []byte) error {
	first, last, response := via[0], via[len(via)-1], next.Response
	temporary := response.StatusCode == http.StatusFound || response.StatusCode == http.StatusTemporaryRedirect
	switch {
	case len(via) >= maxRequests:
		return fmt.Errorf("stopped after %d redirects", maxRequests)
	case followsSeeOther(next) || slices.ContainsFunc(via, followsSeeOther):
		return nil
	case temporary && !isMovedEndpoint(last.URL, next.URL):
		return fmt.Errorf("%s: redirected to a page on %s that may not process the message; "+
			"to confirm a message, the endpoint must answer 200 (or any 2xx to a POST) or 303", response.Status, next.URL.Host)
	case first.Method == http.MethodPost:
		return restorePost(next, first)
	case !hasMessage(next.URL, string(message)):
		return fmt.Errorf("%s: redirected to a URL on %s that does not contain the message", response.Status, next.URL.Host)
	}
	return nil
}

func followsSeeOther(req *http.Request) bool {
	return req.Response != nil && req.Response.StatusCode == http.StatusSeeOther
}

// isMovedEndpoint reports whether to is the endpoint from with another scheme, host, port or trailing slash.
func isMovedEndpoint(from, to *url.URL) bool {
	path := strings.TrimSuffix(from.Path, "/")
	sameRoute := path == strings.TrimSuffix(to.Path, "/") && from.Query().Encode() == to.Query().Encode()
	sameServer := from.Scheme == to.Scheme && strings.EqualFold(from.Host, to.Host)
	sameURL := sameServer && (path == "" || from.Path == to.Path)
	otherHomePage := path == "" && !strings.EqualFold(from.Hostname(), to.Hostname()) // every site has this path
	return sameRoute && !sameURL && !otherHomePage
}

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

// hasMessage reports whether u contains message, in either query or path escaping.
func hasMessage(u *url.URL, message string) bool {
	for _, unescape := range []func(string) (string, error){url.QueryUnescape, url.PathUnescape} {
		if s, err := unescape(u.RequestURI()); err == nil && strings.Contains(s, message) {
			return true
		}
	}
	return false
}
