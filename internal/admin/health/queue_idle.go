package health

import (
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// idleOverdue is how long after its max-idle a channel that still exists is reported as kept.
const idleOverdue = 2 * time.Minute

// idleChannel announces the deletion of a channel once a tenth of its max-idle has passed on every
// nsqd. The registry's own period may have begun later, so the time is a lower bound.
func (e *evaluation) idleChannel(c *clusterinfo.Channel) {
	stored := e.view.Policies()
	if stored == nil || c.Clients > 0 || c.PausedOn > 0 || c.PausedInRegistry {
		return
	}
	maxIdle := stored.Set.MaxIdle(c.Topic, c.Name)
	if maxIdle == 0 {
		return
	}
	idle := time.Duration(-1)
	for _, on := range c.Nodes {
		if appliesMaxIdle(on) && !on.Node.Stale() {
			if own := time.Duration(on.Stats.Policy.IdleSeconds) * time.Second; idle < 0 || own < idle {
				idle = own
			}
		}
	}
	if idle < maxIdle/10 {
		return
	}
	applied := stored.Set.Resolve(c.Topic, c.Name)
	p := Problem{Kind: KindChannelExpiring, Severity: Note, Topic: c.Topic, Channel: c.Name,
		Since: e.ago(idle), Size: c.Depth + c.Deferred + c.InFlight,
		Command: e.nsqctl("policy show"+channelFlag(c.Name), c.Topic),
		Do:      "No action is needed if the channel is abandoned. To keep it, start a consumer, pause it or change the policy."}
	p.What = fmt.Sprintf("Channel %s will be deleted with its messages in %s at the earliest.",
		p.name(), format.Span(max(time.Second, maxIdle-idle)))
	p.Why = fmt.Sprintf("It has had no consumer for %s, and has %s. Policy %s has --max-idle=%s.",
		format.Span(idle), format.Count(p.Size, "message"), applied.Selector, applied.MaxIdle)

	switch blockers := e.expiryBlockers(c); {
	case len(blockers) > 0:
		p.What = fmt.Sprintf("Channel %s is idle, but its deletion waits for nsqd %s.", p.name(), format.List(blockers))
		p.Do = "To keep the channel, start a consumer, pause it or change the policy. " +
			"To let it expire, restore or upgrade those nsqds, or let them finish draining. " +
			"Write off a permanently lost nsqd with `nsqctl silence --for=0`."
	case idle > maxIdle+idleOverdue:
		p.What = fmt.Sprintf("Channel %s has reached its max-idle, and can be deleted with its messages at any time.", p.name())
		p.Do += " The deletion waits for a paused topic, and for a full period after the absence of an nsqd or a restart of the members."
	}
	e.add(p)
}

// expiryBlockers returns the sorted addresses of the nsqds that prevent the expiry of c, each with its reason.
func (e *evaluation) expiryBlockers(c *clusterinfo.Channel) (nsqds []string) {
	for _, a := range cluster.Awaited(e.cluster) {
		nsqds = append(nsqds, a.NSQD+" (absent)")
	}
	isTopic := func(t clusterinfo.ProducerTopic) bool { return t.Topic == c.Topic }
	for _, n := range e.view.Nodes {
		switch {
		case !n.GoneSince.IsZero():
		case n.State == clusterinfo.Draining:
			nsqds = append(nsqds, n.Address+" (draining)")
		case n.State == clusterinfo.Down && slices.ContainsFunc(n.Topics, isTopic):
			nsqds = append(nsqds, n.Address+" (unreachable)")
		}
	}
	for _, on := range c.Nodes {
		if !on.Node.Stale() && !appliesMaxIdle(on) {
			nsqds = append(nsqds, on.Node.Address+" (does not apply the policy)")
		}
	}
	slices.Sort(nsqds)
	return slices.Compact(nsqds)
}

func appliesMaxIdle(on *clusterinfo.ChannelOnNode) bool {
	s := on.Stats.Policy
	return s != nil && s.Applied != nil && s.Applied.MaxIdle > 0
}
