package dial

import (
	"context"
	"net/netip"
	"time"
)

const (
	// matchMaxAge is how long Match reuses a lookup. It bounds the DNS queries that clients can cause.
	matchMaxAge = 5 * time.Second
	// matchWait is how long after its start Match waits for a lookup.
	matchWait = 2 * time.Second
)

// Match removes from ips the addresses of the host names. It resolves the names concurrently, and each at most
// once in 5 s. Like a dial, it uses the last known addresses while DNS is slow or fails. It returns as soon
// as ips is empty, after 2 s, or when ctx ends.
func (d *Dialer) Match(ctx context.Context, hosts []string, ips map[netip.Addr]bool) {
	if len(ips) == 0 {
		return
	}
	var lookups []*lookup
	for _, host := range hosts {
		if l, err := d.startLookup(host, matchMaxAge); err == nil { // a closed Dialer resolves nothing
			lookups = append(lookups, l)
		}
	}
	// The short round keeps a name that DNS does not answer from delaying the names after it.
	for _, wait := range []time.Duration{lookupGrace, matchWait} {
		for _, l := range lookups {
			for _, text := range l.addressesAfter(ctx, wait) {
				ip, _ := netip.ParseAddr(text) // the resolver has formatted it
				delete(ips, ip.Unmap().WithZone(""))
			}
			if len(ips) == 0 {
				return
			}
		}
	}
}

// addressesAfter waits until the lookup is done or has run for wait. It returns the newest known addresses.
func (l *lookup) addressesAfter(ctx context.Context, wait time.Duration) []string {
	select {
	case <-l.done:
	case <-ctx.Done():
	case <-time.After(wait - time.Since(l.started)):
	}
	select {
	case <-l.done:
		return l.addrs
	default:
		return l.previous
	}
}
