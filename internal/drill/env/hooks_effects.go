package env

import (
	"context"
	"net/http"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
)

// retransmitAfter is the shortest retransmission timeout of Linux's TCP. A leader contacts its
// followers much more often.
const retransmitAfter = 200 * time.Millisecond

// seen reports whether a client can observe the effect of f on its target n. It returns false for the
// kinds that have no client-visible check.
func (e *Hooks) seen(ctx context.Context, f Fault, n Node) bool {
	switch f.Kind {
	case Kill, Stop, Wipe, PowerCut:
		return ping(ctx, n) != nil
	case Pause, Unreach:
		return fallsSilent(ctx, n)
	case Throttle:
		return stalls(ctx, n, f.Amount/2)
	case Isolate, Split, Deaf, Mute: // TCP stalls in both directions if one is blocked
		return losesLeader(ctx, n)
	case Cut, Inbound, OneWay, BlackHole:
		return reportsBrokenLink(ctx, e.nodes, n.Name)
	case Loss:
		return losesContact(ctx, n)
	}
	return false
}

// stalls reports whether a request to n takes at least d, within seenWithin.
func stalls(ctx context.Context, n Node, d time.Duration) bool {
	return becomes(ctx, n.Limit(seenWithin), func() bool {
		begun := time.Now()
		ping(ctx, n) // only its duration matters
		return time.Since(begun) >= min(d, unreachableAfter)
	})
}

// losesContact reports whether the member n reports, within leaderlessWithin, a silence between the
// leader and a follower that is as long as a retransmission, or no leader at all.
func losesContact(ctx context.Context, n Node) bool {
	late := func(m *cluster.Member) bool { return m.LastContactMS >= retransmitAfter.Milliseconds() }
	return becomes(ctx, n.Limit(leaderlessWithin), func() bool {
		var c cluster.Status
		status, err := askJSON(ctx, n, "/cluster", &c)
		return err == nil && status == http.StatusOK && (c.Leader == "" || slices.ContainsFunc(c.Members, late))
	})
}
