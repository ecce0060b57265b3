package env

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
)

// A network carries the traffic between members, and between members and clients.
type network interface {
	// missing is Env.Missing for the kinds that ofNetwork accepts.
	missing(k Kind) string
	// set replaces all current effects with the given ones.
	set(all map[path]effect) error
	// counts returns the cumulative counters of a path. Paths to or from clients have no
	// counters.
	counts(p path) counts
	close() error
}

// counts are the traffic counters of a path, in packets or in units of payload. Bytes is the
// total size of those that passed.
type counts struct{ Passed, Stopped, Late, Lost, Overtaken, Bytes uint64 }

const (
	seenWithin = 1500 * time.Millisecond // timeout for observing an effect; members send constantly
	// leaderlessWithin is the time within which a partitioned member reports that it has no
	// leader.
	leaderlessWithin = 3 * time.Second
	quietFor         = 20 * time.Millisecond  // a cut path must carry nothing for this long
	unreachableAfter = 250 * time.Millisecond // a local node responds within this time
)

// seen waits up to seenWithin, raised to minTimeout, for the effect of f to appear in the counters
// of its paths, and reports whether it did. For a partition, traffic must have been blocked, and
// none may have passed for quietFor.
func seen(ctx context.Context, n network, f Fault, nodes []string, minTimeout time.Duration) bool {
	var paths []path
	for _, p := range pathsOf(f, nodes) {
		if p.From != clients && p.To != clients {
			paths = append(paths, p)
		}
	}
	if len(paths) == 0 {
		return true
	}

	total := func() (sum counts) {
		for _, p := range paths {
			c := n.counts(p)
			sum.Passed += c.Passed
			sum.Stopped += c.Stopped
			sum.Late += c.Late
			sum.Lost += c.Lost
			sum.Overtaken += c.Overtaken
		}
		return sum
	}

	limit := max(seenWithin, minTimeout)
	first := total()
	passed, since := first.Passed, time.Now()
	for begun := since; ctx.Err() == nil && time.Since(begun) < limit; time.Sleep(2 * time.Millisecond) {
		now := total()
		if now.Passed != passed {
			passed, since = now.Passed, time.Now()
		}

		switch f.Kind {
		case Inbound, OneWay, BlackHole: // other traffic still passes
			if now.Stopped > first.Stopped {
				return true
			}
		case Delay, Thin:
			if now.Late > first.Late {
				return true
			}
		case Loss:
			if now.Lost > first.Lost {
				return true
			}
		case Reorder:
			if now.Overtaken > first.Overtaken {
				return true
			}
		default:
			if now.Stopped > first.Stopped && time.Since(since) >= quietFor {
				return true
			}
		}
	}
	return false
}

// silent reports whether a request to n times out, as opposed to succeeding or being refused.
func silent(ctx context.Context, n Node) bool {
	err := ping(ctx, n)
	var timeout net.Error
	return err != nil && errors.As(err, &timeout) && timeout.Timeout()
}

// fallsSilent reports whether n becomes silent within seenWithin. On a busy machine, a node
// may still respond just after it was told to stop.
func fallsSilent(ctx context.Context, n Node) bool {
	return becomes(ctx, n.Limit(seenWithin), func() bool { return silent(ctx, n) })
}

// losesLeader reports whether a member reports no leader within leaderlessWithin.
func losesLeader(ctx context.Context, n Node) bool {
	return becomes(ctx, n.Limit(leaderlessWithin), func() bool {
		var c struct {
			Leader string `json:"leader"`
		}
		status, err := askJSON(ctx, n, "/cluster", &c)
		return err == nil && status == http.StatusOK && c.Leader == ""
	})
}

// reportsBrokenLink reports whether one of members reports a broken link from or to node within
// leaderlessWithin plus seenWithin.
func reportsBrokenLink(ctx context.Context, members []Node, node string) bool {
	return becomes(ctx, members[0].Limit(leaderlessWithin+seenWithin), func() bool {
		for _, n := range members {
			var c cluster.Status
			if _, err := askJSON(ctx, n, "/cluster", &c); err != nil {
				continue
			}
			for _, m := range c.Members {
				if slices.ContainsFunc(m.BrokenLinks, func(l cluster.BrokenLink) bool { return l.From == node || l.To == node }) {
					return true
				}
			}
		}
		return false
	})
}

// becomes polls so for at most d, and reports whether it returned true.
func becomes(ctx context.Context, d time.Duration, so func() bool) bool {
	for begun := time.Now(); ctx.Err() == nil && time.Since(begun) < d; time.Sleep(2 * time.Millisecond) {
		if so() {
			return true
		}
	}
	return false
}

// gone reports whether connecting to addr fails.
func gone(ctx context.Context, addr string) bool {
	d := net.Dialer{Timeout: unreachableAfter}
	conn, err := d.DialContext(ctx, "tcp", addr)
	if err == nil {
		conn.Close()
	}
	return err != nil
}

// ping requests /ping from n. Any HTTP response is a success.
func ping(ctx context.Context, n Node) error {
	_, err := statusOf(ctx, n, "/ping", unreachableAfter)
	return err
}
