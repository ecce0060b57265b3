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
func (l *Client) Renew(check func(tls.ConnectionState) error) {
	l.secured.check.Store(&check)
	signal(l.secured.reloaded)
}

// renew performs the work of Renew until Close.
func (l *Client) renew() {
	presented := l.config.TLS()
	for {
		select {
		case <-l.secured.reloaded:
		case <-l.ctx.Done():
			return
		}
		// A link that was denied with the previous certificate need not wait for deniedBackoff.
		if current := l.config.TLS(); !tlsconfig.SameCertificate(presented, current) {
			presented = current
			for _, k := range l.list() {
				signal(k.hurry)
			}
		}
		for again := true; again; again = l.ctx.Err() == nil && l.outdated() {
			l.renewNext()
			ctxtime.Sleep(l.ctx, renewInterval) // also awaits a handshake that overlaps the reload
		}
	}
}

// isOutdated reports whether a connection should be replaced, and whether its peer is untrusted.
func (l *Client) isOutdated(h handshake) (outdated, untrusted bool) {
	untrusted = (*l.secured.check.Load())(h.state) != nil
	return untrusted || tlsconfig.Renewed(h.config, l.config.TLS()), untrusted
}

// outdated reports whether any connection should be replaced.
func (l *Client) outdated() bool {
	for _, h := range l.secured.snapshot() {
		if outdated, _ := l.isOutdated(h); outdated {
			return true
		}
	}
	return false
}

// renewNext closes the outdated HTTP connections and at most one registration, so that the other
// nsqlookupds continue to list this nsqd. It keeps the last registration unless its nsqlookupd is
// untrusted.
func (l *Client) renewNext() {
	links, replaced := l.list(), false
	for conn, h := range l.secured.snapshot() {
		outdated, untrusted := l.isOutdated(h)
		k := find(links, h.addr)
		switch {
		case !outdated:
		case k == nil:
			conn.Close()
		case !replaced && (untrusted || slices.ContainsFunc(links, func(other *link) bool { return other != k && other.committed() })):
			l.log.Info("LOOKUP(" + k.addr + "): reconnecting with the current certificates")
			k.disconnect()
			replaced = true
		}
	}
}
