package clusterinfo

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"

	"nsqraft/internal/server/access"
)

// Anyone can register an nsqd with an unauthenticated registry. Such an nsqd must neither obtain NSQDToken
// nor redirect a request to a daemon that admits this client's address.

// tokenWithheld is added to the denial of an nsqd that may not receive NSQDToken.
const tokenWithheld = "; --nsqd-token was not sent, because anyone could have registered this nsqd: " +
	"give the nsqlookupds an --auth-file, or use TLS with your own CA"

// maxRedirects is net/http's default.
const maxRedirects = 10

// TrustNSQDs declares that the user has configured these addresses, so their hosts may receive NSQDToken.
// It ignores an invalid address.
func (c *Client) TrustNSQDs(addresses ...string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, address := range addresses {
		c.trustLocked(address)
	}
}

func (c *Client) trustLocked(address string) {
	if len(c.trusted) >= maxAlternativeURLs {
		return
	}
	if base, err := parseAddress(address); err == nil {
		c.trusted[base.Hostname()] = true
	}
}

// trusts reports whether the daemon at base is known not to be a stranger's. o is its origin, or nil.
func (c *Client) trusts(base *url.URL, o *origin) bool {
	// A stranger can obtain a certificate that the system's CAs verify.
	if t := c.opts.TLS; base.Scheme == "https" && t != nil && t.RootCAs != nil && !t.InsecureSkipVerify {
		return true
	}
	if o := cmp.Or(o, c.probed); o != nil {
		return o.trusted.Load() // base has a loopback address, but the connection may lead to another host
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return Loopback(base.Hostname()) || c.trusted[base.Hostname()]
}

// noteListing records what a listing of lookupd reveals about its nsqds. complete tells whether it lists
// all nsqds.
func (c *Client) noteListing(ctx context.Context, lookupd string, listing []*Producer, complete bool) {
	c.noteOrigins(lookupd, listing, complete)
	untrusted := func(p *Producer) bool {
		base, err := parseAddress(p.HTTPAddress())
		return err == nil && !c.trusts(base, c.originOf(p.HTTPAddress()))
	}
	if c.opts.NSQDToken == "" || !slices.ContainsFunc(listing, untrusted) || !c.authenticatesNSQDs(ctx, lookupd) {
		return
	}
	for _, p := range listing {
		c.TrustNSQDs(p.HTTPAddress())
		if o := c.originOf(p.HTTPAddress()); o != nil {
			o.trusted.Store(true)
		}
	}
}

// authenticatesNSQDs reports whether lookupd confirms that registering an nsqd requires credentials.
func (c *Client) authenticatesNSQDs(ctx context.Context, lookupd string) bool {
	report, _ := c.AccessReport(ctx, lookupd, "/access") // after a failure, the next listing asks again
	return slices.ContainsFunc(report.Ports, func(p access.Port) bool {
		var anonymous access.Role
		known := p.Anonymous == "" || anonymous.UnmarshalText([]byte(p.Anonymous)) == nil
		return p.Name == "tcp" && p.Authentication == access.ByRole && known && anonymous < access.NSQD
	})
}

// checkRedirect implements http.Client.CheckRedirect. It follows only the redirects of trusted daemons.
func (c *Client) checkRedirect(next *http.Request, via []*http.Request) error {
	switch {
	case !c.trusts(via[0].URL, originIn(next.Context())):
		return http.ErrUseLastResponse
	case len(via) >= maxRedirects:
		return errors.New("too many redirects")
	}
	return nil
}
