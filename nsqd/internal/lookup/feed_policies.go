package lookup

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/wire"
)

// A PolicyStore holds the queue policies that the nsqd follows. The Client's calls do not overlap.
type PolicyStore interface {
	// Current returns the argument of the last Replace, or the stored policies. Their revision is 0 if
	// there are none.
	Current() *wire.Policies
	// Replace applies p before it returns. It must not modify p or wait for the Client.
	Replace(p *wire.Policies)
}

// An offer is the last answer of one nsqlookupd about policies.
type offer struct {
	policies  *wire.Policies // nil: no answer yet; revision 0: its registry has never had a policy
	confirmed bool           // its cluster has had a quorum during the current connection
}

// A policyFeed passes the policies that choosePolicies selects to the PolicyStore.
type policyFeed struct {
	// Read-only.
	store PolicyStore // may be nil
	links func() []*link
	log   hclog.Logger

	// mu is held while the store applies policies. No stream can therefore end the hold of a topic while
	// another is still applying the policies that both have received.
	mu sync.Mutex
}

// received records p, the policies that l offers, and applies the best offer of all links. It logs a warning if the
// nsqd does not follow p and an operator has to act. consistent reports that p comes from a consistent answer.
func (f *policyFeed) received(l *link, p *wire.Policies, consistent bool) {
	if f.store == nil {
		return // this nsqd does not use policies
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	previous := l.offer
	// One consistent answer confirms the later offers of the same connection too. policyFeed.disconnected ends that.
	l.offer = offer{policies: p, confirmed: previous.confirmed || consistent}
	current := f.choose() // the policies that the nsqd follows from now on

	// The rest only decides about warnings. compareChanges orders two sets of policies by their last change.
	if !l.trustedWithSettings() {
		// f.choose has ignored the untrusted offer. trust.ignore logs that. Nothing was lost, and no message is needed, if
		// the registry has never had a policy (revision 0) or the nsqd already follows the same policies.
		if p.Revision > 0 && compareChanges(p, current) != 0 {
			l.client.trust.ignore(l, "policies")
		}
		return
	}

	// Only a consistent answer shows that the whole registry is behind, and not just this member. An offer that this
	// connection has already delivered while it was confirmed is skipped, or every poll would repeat the warning.
	repeated := previous.confirmed && compareChanges(previous.policies, p) == 0
	if consistent && !repeated {
		f.warnIfBehind(l, p, current)
	}
}

// warnIfBehind logs a warning if the registry of l has older policies than current, which the nsqd follows. p is the
// registry's policies, from a consistent answer. mu is held.
func (f *policyFeed) warnIfBehind(l *link, p, current *wire.Policies) {
	if p.Cluster == "" {
		return // the nsqlookupd does not support policies
	}
	if compareChanges(p, current) >= 0 {
		return // p is not older
	}
	if p.Cluster == current.Cluster && f.offeredByAny(current) {
		return // the registry does have current: another member has delivered that change while p was in transit
	}
	f.log.Warn("LOOKUPD("+l.addr+"): this nsqd keeps its queue policies, because the registry has older ones or none; "+
		"to replace them with the registry's, run nsqctl policy set or nsqctl cluster restore",
		"cluster", current.Cluster, "revision", current.Revision, "registry_cluster", p.Cluster, "registry_revision", p.Revision)
}

func (l *link) trustedWithSettings() bool {
	return l.client.trust.check(l, wire.Protection.CoversSettings) == nil
}

// offeredByAny reports whether an nsqlookupd has sent p. mu is held.
func (f *policyFeed) offeredByAny(p *wire.Policies) bool {
	return slices.ContainsFunc(f.links(), func(l *link) bool { return l.offer.policies != nil && compareChanges(l.offer.policies, p) == 0 })
}

// disconnected records that l no longer receives changes.
func (f *policyFeed) disconnected(l *link) {
	f.mu.Lock()
	l.offer.confirmed = false
	f.mu.Unlock()
	f.reconsider()
}

// reconsider chooses again after an nsqlookupd was lost or removed.
func (f *policyFeed) reconsider() {
	if f.store == nil {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.choose()
}

// choose updates the store and returns its policies. mu is held.
func (f *policyFeed) choose() *wire.Policies {
	var offers []offer
	for _, l := range f.links() {
		o := l.offer
		if o.policies != nil && !l.trustedWithSettings() {
			o.policies = &wire.Policies{Cluster: o.policies.Cluster} // still shows that the nsqd has not moved
		}
		offers = append(offers, o)
	}
	current := f.store.Current()
	chosen := choosePolicies(current, offers)
	if chosen != current {
		f.store.Replace(chosen)
	}
	return chosen
}

// choosePolicies returns the policies that the nsqd must follow: either current, which it follows now, or one of the
// offers. offers has one element for each nsqlookupd. The rules are:
//
//   - A registry that has never had a policy is ignored.
//   - The policies with the most recent change win, in whichever cluster that change was made. This order is the
//     same on all nsqds and does not depend on which nsqlookupds are reachable.
//   - If all nsqlookupds have answered and none belongs to the cluster of current, the nsqd has moved to another
//     cluster. Once some offer has a quorum, current no longer competes. The offer with the most recent change then
//     wins, even if current is more recent.
//   - After a forced recovery, two clusters have the same last change. The one with a quorum wins.
func choosePolicies(current *wire.Policies, offers []offer) *wire.Policies {
	// An nsqlookupd that has not answered may belong to the cluster of current, so it rules out a move. An offer with
	// revision 0 still shows its cluster, so the offers without policies are removed only after this test. moved is
	// also true if offers is empty, but then has no effect.
	moved := !slices.ContainsFunc(offers, func(o offer) bool { return o.policies == nil || o.policies.Cluster == current.Cluster })
	offers = slices.DeleteFunc(slices.Clone(offers), func(o offer) bool { return o.policies == nil || o.policies.Revision == 0 })

	// Find the most recent change. After a move, an offer with a quorum replaces current as the first candidate. The
	// quorum is needed only to discard current, so the loop compares all offers.
	chosen := current
	if i := slices.IndexFunc(offers, func(o offer) bool { return o.confirmed }); moved && i >= 0 {
		chosen = offers[i].policies
	}
	for _, o := range offers {
		if compareChanges(o.policies, chosen) > 0 {
			chosen = o.policies
		}
	}

	// tied has the offers that have a quorum and the same last change as chosen. One of them replaces chosen only if
	// chosen's own cluster is not among them. This step comes last, so that another call with the same offers does not
	// change the result again.
	tied := slices.DeleteFunc(offers, func(o offer) bool { return !o.confirmed || compareChanges(o.policies, chosen) != 0 })
	chosenHasQuorum := slices.ContainsFunc(tied, func(o offer) bool { return o.policies.Cluster == chosen.Cluster })
	if len(tied) > 0 && !chosenHasQuorum {
		return tied[0].policies
	}
	return chosen
}

// compareChanges orders policies by their last change. The time comes first, because a cluster that
// was started from old copies of its data directories reuses revisions.
func compareChanges(a, b *wire.Policies) int {
	return cmp.Or(cmp.Compare(a.Changed, b.Changed), cmp.Compare(a.Revision, b.Revision))
}
