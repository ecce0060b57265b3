package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/admin/hostops"
)

// checkBroadcast checks that each nsqd's advertised TCP address is reachable.
func (d *doctor) checkBroadcast(ctx context.Context, v *clusterinfo.View) {
	// The TCP port of an unregistered nsqd is unknown, and no consumer is sent to it.
	nodes := slices.DeleteFunc(slices.Clone(v.Nodes), func(n *clusterinfo.Node) bool { return n.TCPPort == 0 && len(n.Lookupds) == 0 })
	dialled := make([]error, len(nodes))
	origins := make([]string, len(nodes))
	forEachConcurrently(len(nodes), func(i int) {
		n := nodes[i]
		dialled[i] = d.daemons.dial(ctx, n.TCPAddress())
		if !n.Stale() {
			origins[i] = d.daemons.client.Origin(ctx, n.Address)
		}
	})
	for i, n := range nodes {
		if origins[i] != "" {
			d.warn("broadcast", "nsqd "+n.Address,
				"no action is needed if all consumers run on the host that publishes its ports; otherwise, change its --broadcast-address",
				"consumers are sent to %s, a loopback address that does not lead to it from this host; nsqctl reached the nsqd at %s",
				n.TCPAddress(), origins[i])
		} else if n.GoneSince.IsZero() || !n.Stale() {
			d.address(v, n, dialled[i])
		}
	}
}

// dial returns nil if address accepts a TCP connection.
func (dc *daemonClient) dial(ctx context.Context, address string) error {
	conn, err := dc.client.Dial(ctx, address)
	if err != nil {
		return err
	}
	return conn.Close()
}

// address adds the finding for the address that nsqlookupds return for n. err is the result of
// dialling it.
func (d *doctor) address(v *clusterinfo.View, n *clusterinfo.Node, err error) {
	subject := "nsqd " + n.Address
	const hint = "set the nsqd's --broadcast-address to a name or address that consumers can reach, " +
		"and --broadcast-tcp-port if the port differs; " +
		"nsqlookupd returns these values to consumers"
	at := hostOf(d.daemons.client.Asked(n.Address))

	switch {
	case errors.As(err, new(*net.DNSError)) && at != hostOf(n.Address):
		d.warn("broadcast", subject, fmt.Sprintf("no action is needed unless consumers run on this host; "+
			"they must be able to resolve the name, for example through the line \"%s %s\" in /etc/hosts",
			at, n.BroadcastAddress),
			"consumers are sent to %s, which does not resolve on this host; nsqctl reached the nsqd at %s", n.TCPAddress(), at)
	case errors.As(err, new(*net.DNSError)):
		d.warn("broadcast", subject, "run nsqctl doctor on a consumer's host; if the name does not resolve there either, "+hint,
			"consumers are sent to %s, which does not resolve on this host", n.TCPAddress())
	case n.Stale() && !clusterinfo.Answered(n.Err):
		// The nsqd is already reported as unresponsive. Its address may be correct, and a hung
		// nsqd still accepts connections.
	case err != nil:
		d.fail("broadcast", subject, hint, "consumers are sent to %s: %v", n.TCPAddress(), err)
	case clusterinfo.Loopback(n.BroadcastAddress) && !slices.ContainsFunc(v.Lookupds, func(l *clusterinfo.Lookupd) bool {
		return clusterinfo.Loopback(hostOf(l.Address))
	}):
		d.warn("broadcast", subject, hint, "consumers are sent to %s, a loopback address that other hosts cannot reach", n.TCPAddress())
	default:
		d.ok("broadcast", subject, "consumers reach it at %s", n.TCPAddress())
	}
}

// hostOf returns the host of a host:port or URL.
func hostOf(address string) string {
	if u, err := url.Parse(address); err == nil && u.Host != "" {
		return u.Hostname()
	}
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return host
}

// checkClocks compares each daemon's clock with the local clock.
func (d *doctor) checkClocks(ctx context.Context, v *clusterinfo.View) {
	var subjects, addresses []string
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			subjects, addresses = append(subjects, "nsqlookupd "+l.Address), append(addresses, l.Address)
		}
	}
	for _, n := range v.Nodes {
		if !n.Stale() {
			subjects, addresses = append(subjects, "nsqd "+n.Address), append(addresses, n.Address)
		}
	}

	skews := make([]time.Duration, len(addresses))
	known := make([]bool, len(addresses))
	forEachConcurrently(len(addresses), func(i int) { skews[i], known[i] = d.daemons.skew(ctx, addresses[i]) })

	wrong := false
	for i, subject := range subjects {
		if known[i] && skews[i].Abs() > health.DateSkew {
			direction := "ahead of"
			if skews[i] < 0 {
				direction = "behind"
			}
			// Only warn, as the health check does: correctness does not depend on clocks.
			d.warn("clocks", subject, "synchronize the clocks with NTP",
				"its clock is %s %s this host's clock", format.CompactDuration(skews[i].Abs()), direction)
			wrong = true
		}
	}
	if !wrong && len(subjects) > 0 {
		d.ok("clocks", "all daemons", "all clocks are within %s of this host's clock", format.CompactDuration(health.DateSkew))
	}
}

// skew returns how far a daemon's clock is ahead of the local clock, to within about a second.
func (dc *daemonClient) skew(ctx context.Context, address string) (skew time.Duration, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, min(pollTimeout, dc.timeout))
	defer cancel()
	f, err := dc.fetch(ctx, address, "/ping", 1<<10)
	if err != nil || f.date.IsZero() {
		return 0, false
	}
	// The daemon read its clock about halfway through the request, and Date has only
	// whole seconds.
	there := f.date.Add(500 * time.Millisecond)
	return there.Sub(time.Now().Add(-f.took / 2)), true
}

// fsyncs is the number of writes that measure fsync latency: a useful sample that finishes quickly.
const fsyncs = 25

// checkFsync measures the fsync latency in the local directory name.
func (d *doctor) checkFsync(name string) {
	costs, err := hostops.TimeSyncs(name, fsyncs)
	subject := "directory " + name
	if err != nil {
		d.fail("fsync", subject, "nsqd and nsqlookupd need write access to their --data-path", "%v", err)
		return
	}
	slices.Sort(costs)
	worst := costs[len(costs)-1]
	text := fmt.Sprintf("median %s, worst %s of %d",
		format.CompactMillis(ms(costs[len(costs)/2])), format.CompactMillis(ms(worst)), len(costs))
	switch {
	case health.Slow(worst):
		d.warn("fsync", subject,
			"this disk is too slow for a member's Raft log; measure again in case it was busy, or use a faster disk", "%s", text)
	default:
		d.ok("fsync", subject, "%s", text)
	}
}
