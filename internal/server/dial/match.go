package dial

import (
	"context"
	"net/netip"
	"slices"
	"time"
)

const (
	// matchMaxAge is how long HasAddress reuses a lookup. It bounds the DNS queries that clients can cause.
	matchMaxAge = 5 * time.Second
	// matchWait is how long after its start HasAddress waits for the lookup of a host without known addresses.
	matchWait = 2 * time.Second
)

// HasAddress reports whether ip is an address of one of the host names. It resolves them concurrently, and
// each at most once in 5 s. Like a dial, it uses the last known addresses while DNS is slow or fails.
// It returns within 2 s, or when ctx ends.
func (d *Dialer) HasAddress(ctx context.Context, hosts []string, ip netip.Addr) bool {
	var lookups []*lookup
	for _, host := range hosts {
		if l, err := d.startLookup(host, matchMaxAge); err == nil { // a closed Dialer resolves nothing
			lookups = append(lookups, l)
		}
	}
	matches := func(text string) bool {
		addr, err := netip.ParseAddr(text)
		return err == nil && addr.Unmap().WithZone("") == ip
	}
	// The short round keeps a name that DNS does not answer from delaying the names after it.
	for _, wait := range []time.Duration{lookupGrace, matchWait} {
		for _, l := range lookups {
			if slices.ContainsFunc(l.addressesAfter(ctx, wait), matches) {
				return true
			}
		}
	}
	return false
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
