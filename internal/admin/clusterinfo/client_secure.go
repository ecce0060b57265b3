package clusterinfo

import (
	"errors"
	"net/http"
	"net/url"
	"strings"
)

// An nsqlookupd may serve TLS and plain HTTP on one port, and reports the other members only as
// host:port. Plain HTTP would not present the client certificate and would expose the token.
// Discovered members are therefore queried over TLS if the member that reported them was, or if a
// client certificate or CA is configured.

// A tlsPolicy is the TLS policy for an nsqlookupd whose address does not specify https.
type tlsPolicy int

const (
	preferred tlsPolicy = iota + 1 // discovered over plain HTTP: use TLS, and fall back if it is not supported
	demanded                       // discovered through a TLS-only member: always use TLS
	guarded                        // it required TLS itself: never send it the token over plain HTTP
)

// setMemberTLS sets the TLS policy of members according to how the nsqlookupd at address was queried.
func (c *Client) setMemberTLS(address string, members []*Member) {
	base, _, err := c.base(address)
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range members {
		member, err := parseAddress(m.HTTPAddress)
		switch {
		case err != nil: // the member's address is unknown
		case base.Scheme == "https" && c.secrecy[base.Host] != preferred, member.Scheme == "https":
			c.secrecy[member.Host] = demanded
		case c.hasTLS() && c.secrecy[member.Host] == 0 && !c.tokens[m.HTTPAddress]: // otherwise the user configured it without TLS
			c.secrecy[member.Host] = preferred
		}
	}
}

// hasTLS reports whether a client certificate or a CA is configured.
func (c *Client) hasTLS() bool {
	return c.hasCertificate() || (c.opts.TLS != nil && c.opts.TLS.RootCAs != nil)
}

// hasCertificate reports whether a client certificate is configured.
func (c *Client) hasCertificate() bool {
	t := c.opts.TLS
	return t != nil && (len(t.Certificates) > 0 || t.GetClientCertificate != nil)
}

// requireTLS records that the nsqlookupd at address required TLS.
func (c *Client) requireTLS(address string) {
	base, err := parseAddress(address)
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.tokens[address] && c.secrecy[base.Host] != demanded {
		c.secrecy[base.Host] = guarded
	}
}

// tlsPolicyOf returns the TLS policy for the daemon at base, or 0 if there is none.
func (c *Client) tlsPolicyOf(base *url.URL) tlsPolicy {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.secrecy[base.Host]
}

// lacksTLS reports whether err shows that the daemon at address does not support TLS, and TLS was
// only preferred for it. If so, later requests use plain HTTP.
func (c *Client) lacksTLS(address string, err error) bool {
	if !errors.Is(err, http.ErrSchemeMismatch) || strings.HasPrefix(address, "https:") {
		return false
	}
	base, parsing := parseAddress(address)
	if parsing != nil || c.tlsPolicyOf(base) != preferred {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.secrecy, base.Host)
	return true
}
