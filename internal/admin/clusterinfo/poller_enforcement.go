package clusterinfo

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"nsqraft/internal/api/policy"
)

// RegistryPolicies are the policies that an nsqlookupd stores.
type RegistryPolicies struct {
	policy.Document
	Set *policy.Set
}

// Policies returns the policies of the nsqlookupd that Cluster selects, or nil if it has none to report.
func (v *View) Policies() *RegistryPolicies {
	if _, from := v.Cluster(); from != nil {
		return from.Policies
	}
	return nil
}

// pollPolicies returns the policies of l, or nil if it does not support them. A failed request does not
// fail the round; the previous policies then remain.
func (p *Poller) pollPolicies(ctx context.Context, l *lookupdPoll, cost *time.Duration) *RegistryPolicies {
	_, _, err := fetchCached(ctx, p.client, l.address, "/policies", &l.policies, cost,
		func(text []byte, h http.Header) (*RegistryPolicies, error) {
			stored := new(RegistryPolicies)
			if err := decodePolicies(text, h, &stored.Document); err != nil {
				return nil, err
			}
			stored.Set = policy.StoredSet(stored.Policies)
			return stored, nil
		})
	if errorCode(err) == "NOT_FOUND" {
		l.policies = responseCache[*RegistryPolicies]{}
	}
	return l.policies.value
}

// policiesForLocked returns the policies that n should follow: the most recently changed ones of the
// nsqlookupds that list it or last listed it. It returns nil if there are none.
func (p *Poller) policiesForLocked(n *nodePoll) (newest *RegistryPolicies) {
	for _, l := range p.lookupds {
		stored := l.answer.policies
		listsNSQD := n.listed != nil && slices.Contains(n.listed.lookupds, l.address)
		if stored == nil || l.state != Up || !listsNSQD {
			continue
		}
		if newest == nil || stored.Changed > newest.Changed {
			newest = stored
		}
	}
	return newest
}

// syncedPolicies identifies the policies that an nsqd process was last seen to enforce.
type syncedPolicies struct {
	cluster          string
	revision         uint64
	changed, started int64
}

// pollEnforcement compares the policies of n with want, which must have been read before. Once they
// match, it sends no request until want changes or the nsqd restarts.
func (p *Poller) pollEnforcement(
	ctx context.Context, n *nodePoll, want *RegistryPolicies, stats *NodeStats, cost *time.Duration,
) Enforcement {
	if want == nil || (want.Revision == 0 && !stats.appliesPolicies()) { // a rebuilt registry has revision 0 too
		return Enforcement{}
	}
	synced := syncedPolicies{want.Cluster, want.Revision, want.Changed, stats.StartTime}
	if n.synced == synced {
		return Enforcement{NSQD: n.address, State: Enforcing}
	}
	has, err := p.client.policyRequest(ctx, n.address, &request{path: "/policies", cost: cost})
	e := EnforcementOf(&want.Document, n.address, has, err).explainedBy(stats, want.Cluster)
	if e.State == Enforcing {
		n.synced = synced
	}
	return e
}

// appliesPolicies reports whether a policy applies to any queue of the nsqd.
func (s *NodeStats) appliesPolicies() bool {
	applies := func(status *policy.Status) bool { return status != nil && status.Applied != nil }
	return slices.ContainsFunc(s.Topics, func(t *TopicStats) bool {
		return applies(t.Policy) || slices.ContainsFunc(t.Channels, func(c *ChannelStats) bool { return applies(c.Policy) })
	})
}

// addStatus adds one nsqd's status of a queue to sum and returns the result. Either may be nil. It may
// modify sum.
func addStatus(sum, s *policy.Status) *policy.Status {
	switch {
	case s == nil:
		return sum
	case sum == nil:
		return new(*s)
	}
	sum.Applied = cmp.Or(sum.Applied, s.Applied)
	sum.Depth += s.Depth
	sum.Bytes += s.Bytes
	sum.Full = sum.Full || s.Full
	sum.DeadLettered = addCounter(sum.DeadLettered, s.DeadLettered)
	sum.Expired = addCounter(sum.Expired, s.Expired)
	sum.Dropped = addCounter(sum.Dropped, s.Dropped)
	sum.Rejected = addCounter(sum.Rejected, s.Rejected)
	sum.Oversized = addCounter(sum.Oversized, s.Oversized)
	sum.LastFull = max(sum.LastFull, s.LastFull)
	sum.ExpiredMoved += s.ExpiredMoved
	sum.Pending += s.Pending
	sum.IdleSeconds = min(sum.IdleSeconds, s.IdleSeconds)
	if sum.Blocked == "" {
		sum.Blocked, sum.BlockedSince = s.Blocked, s.BlockedSince
	}
	return sum
}

// addCounter returns the sum of two nsqds' counters. Its burst is the later one, together with the other
// unless a policy.BurstGap separates them.
func addCounter(a, b policy.Counter) policy.Counter {
	if a.Last < b.Last {
		a, b = b, a
	}
	a.Total += b.Total
	if b.Recent(a.Since) {
		a.Since = min(a.Since, b.Since)
		a.Burst += b.Burst
	}
	return a
}
