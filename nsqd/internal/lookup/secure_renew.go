package lookup

import (
	"crypto/tls"
	"slices"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/server/tlsconfig"
)

// renewInterval is the time that a link has to register again before the next one is replaced.
const renewInterval = time.Second

// Renew replaces, in the background, the TLS connections that present a previous certificate of
// this nsqd, and those for which check returns an error. Otherwise, revoking the current
// certificates would not affect them. Call it after Config.TLS has changed its result.
func (c *Client) Renew(check func(tls.ConnectionState) error) {
	c.secured.check.Store(&check)
	signal(c.secured.reloaded)
}

// renew performs the work of Renew until Close.
func (c *Client) renew() {
	presented := c.config.TLS()
	for {
		select {
		case <-c.secured.reloaded:
		case <-c.ctx.Done():
			return
		}
		// A link that was denied with the previous certificate need not wait for deniedBackoff.
		if current := c.config.TLS(); !tlsconfig.SameCertificate(presented, current) {
			presented = current
			for _, l := range c.list() {
				signal(l.hurry)
			}
		}
		for again := true; again; again = c.ctx.Err() == nil && c.outdated() {
			c.renewNext()
			ctxtime.Sleep(c.ctx, renewInterval) // also awaits a handshake that overlaps the reload
		}
	}
}

// isOutdated reports whether a connection should be replaced, and whether its peer is untrusted.
func (c *Client) isOutdated(h handshake) (outdated, untrusted bool) {
	untrusted = (*c.secured.check.Load())(h.state) != nil
	return untrusted || tlsconfig.Renewed(h.config, c.config.TLS()), untrusted
}

// outdated reports whether any connection should be replaced.
func (c *Client) outdated() bool {
	for _, h := range c.secured.snapshot() {
		if outdated, _ := c.isOutdated(h); outdated {
			return true
		}
	}
	return false
}

// renewNext closes the outdated HTTP connections and at most one registration, so that the other
// nsqlookupds continue to list this nsqd. It keeps the last registration unless its nsqlookupd is
// untrusted.
func (c *Client) renewNext() {
	links := c.list()
	replaced := false
	for conn, h := range c.secured.snapshot() {
		outdated, untrusted := c.isOutdated(h)
		l := find(links, h.addr)
		committedElsewhere := func(other *link) bool { return other != l && other.committed() }
		switch {
		case !outdated:
		case l == nil: // an HTTP connection, which carries no registration
			conn.Close()
		case !replaced && (untrusted || slices.ContainsFunc(links, committedElsewhere)):
			c.log.Info("LOOKUP(" + l.addr + "): reconnecting with the current certificates")
			l.disconnect()
			replaced = true
		}
	}
}
