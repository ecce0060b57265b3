package health

import (
	"fmt"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
)

// idleOverdue is how long after its max-idle a channel that still exists is reported as kept.
const idleOverdue = 2 * time.Minute

// idleChannel announces the deletion of a channel once a tenth of its max-idle has passed on every
// nsqd. The registry's own period may have begun later, so the time is a lower bound.
func (l *evaluation) idleChannel(c *clusterinfo.Channel) {
	stored := l.view.Policies()
	if stored == nil || c.Clients > 0 || c.PausedOn > 0 || c.PausedInRegistry {
		return
	}
	maxIdle := stored.Set.MaxIdle(c.Topic, c.Name)
	if maxIdle == 0 {
		return
	}
	idle := time.Duration(-1)
	for _, on := range c.Nodes {
		if s := on.Stats.Policy; s != nil && s.Applied != nil && s.Applied.MaxIdle > 0 && !on.Node.Stale() {
			if own := time.Duration(s.IdleSeconds) * time.Second; idle < 0 || own < idle {
				idle = own
			}
		}
	}
	if idle < maxIdle/10 {
		return
	}
	applied := stored.Set.Resolve(c.Topic, c.Name)
	p := Problem{Kind: "channel-expiring", Severity: Note, Topic: c.Topic, Channel: c.Name, Since: l.ago(idle), Size: c.Depth + c.Deferred + c.InFlight,
		Command: l.nsqctl("policy show"+channelFlag(c.Name), c.Topic),
		Do:      "No action is needed if the channel is abandoned. To keep it, start a consumer, pause it or change the policy."}
	p.What = fmt.Sprintf("Channel %s will be deleted with its messages in %s at the earliest.", p.name(), format.Span(max(time.Second, maxIdle-idle)))
	p.Why = fmt.Sprintf("It has had no consumer for %s, and has %s. Policy %s has --max-idle=%s.", format.Span(idle), format.Count(p.Size, "message"), applied.Selector, applied.MaxIdle)
	if idle > maxIdle+idleOverdue {
		p.What = fmt.Sprintf("Channel %s has reached its max-idle, and can be deleted with its messages at any time.", p.name())
		p.Do += " The deletion waits for a paused topic, for absent, draining, unreachable and older nsqds, and for a full period after those or a restart of the members."
	}
	l.add(p)
}
