package health

import (
	"fmt"
	"slices"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

// awaitedNSQDs reports the absent nsqds that postpone the deletion of channels and have no problem nsqd-gone,
// for example because a new nsqd has their address. An operator needs a problem to write them off.
func (e *evaluation) awaitedNSQDs() {
	awaited := cluster.Awaited(e.cluster)
	if len(awaited) == 0 || !e.channelsCanExpire() {
		return
	}
	reported := make(map[string]bool)
	for _, p := range e.verdict.Problems {
		if p.Kind == KindNSQDGone {
			reported[p.NSQD] = true
		}
	}

	// A silence of the latest absence at an address also covers the earlier ones.
	slices.SortStableFunc(awaited, func(a, b cluster.Absence) int { return b.Since.Compare(a.Since) })
	for _, a := range awaited {
		if reported[a.NSQD] {
			continue
		}
		reported[a.NSQD] = true
		e.add(Problem{Kind: KindNSQDAwaited, Severity: Note, NSQD: a.NSQD, Since: a.Since,
			What: fmt.Sprintf("The registry waits for an nsqd that disconnected unexpectedly from the address %s.", a.NSQD),
			Why:  "Idle channels and the copies of deleted channels stay until an nsqd registers with its data directory.",
			Do: "If that data directory is permanently lost, silence this problem without an expiry, " +
				"in nsqadmin or with `nsqctl silence --for=0`."})
	}
}

// channelsCanExpire reports whether a policy has a max-idle, or an nsqd has a copy of an abandoned channel.
func (e *evaluation) channelsCanExpire() bool {
	if stored := e.view.Policies(); stored != nil && stored.Set.ShortestMaxIdle() > 0 {
		return true
	}
	return slices.ContainsFunc(e.view.Topics, func(t *clusterinfo.Topic) bool {
		return slices.ContainsFunc(t.Channels, func(c *clusterinfo.Channel) bool {
			return !c.Inactive() && c.Unregistered != nil && !c.Unregistered.Expires.IsZero()
		})
	})
}
