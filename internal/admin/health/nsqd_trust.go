package health

import (
	"fmt"
	"slices"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
)

// An nsqd with access control does not obey a registry that anyone can change. That is a problem only
// where it has an effect: for a policy (see unenforced), a pause, or message replication.

// ignoredPause reports a pause in the registry that nsqds ignore, and returns whether it has done so.
// unpaused are the nsqds on which the queue is not paused.
func (e *evaluation) ignoredPause(topic, channel string, unpaused []*clusterinfo.Node) bool {
	d := e.view.Distrust(unpaused)
	if len(d.NSQDs) == 0 {
		return false
	}
	p := Problem{Kind: KindPauseIgnored, Severity: Note, Topic: topic, Channel: channel}
	kind := "topic"
	if channel != "" {
		kind = "channel"
	}
	p.What = fmt.Sprintf("%s %s is paused in the registry, but not every nsqd accepts that pause.", capitalize(kind), p.name())
	p.Why = d.Ignores("the registry's pauses") + "."
	p.Do = fmt.Sprintf("To pause it on the nsqds that have it now, run `nsqctl %s pause %s`; to clear the pause, unpause it. "+
		"For pauses to reach all nsqds, %s.",
		kind, wire.NameArguments("", topic, channel), cluster.TrustAdvice)
	e.add(p)
	return true
}

// untrustedReplication reports a responding primary or replica that trusts none of its nsqlookupds.
func (e *evaluation) untrustedReplication(n *clusterinfo.Node) {
	if n.Stale() || n.Stats == nil {
		return
	}
	isPrimary := n.Replication() != nil
	isReplica := n.Copies != nil && len(n.Copies.Kept) > 0
	if !isPrimary && !isReplica {
		return
	}
	if untrusted := n.Stats.UntrustedLookupds; len(untrusted) >= max(1, len(n.Lookupds)) {
		e.add(Problem{Kind: KindReplicationUntrusted, Severity: Degraded, NSQD: n.Address, Command: e.nsqctl("nsqd replication"),
			What: "nsqd " + n.Address + " does not use the registry for message replication.",
			Why: "It has access control, but " + untrusted[0].Reason +
				". It chooses no new replica, and does not fail over automatically.",
			Do: capitalize(cluster.TrustAdvice) + "."})
	}
}

// refusedReplicas reports the nsqds that the registry excludes from message replication, if the cluster uses it. An
// nsqd that neither has nor stores a copy may be a stranger's, so it is only a note while the primaries have a spare.
func (e *evaluation) refusedReplicas() {
	replicates := func(n *clusterinfo.Node) bool {
		return n != nil && (n.Replication() != nil || (n.Copies != nil && len(n.Copies.Kept) > 0))
	}
	if e.cluster == nil || !slices.ContainsFunc(e.view.Nodes, replicates) {
		return
	}
	lacksSpare := slices.ContainsFunc(e.view.Nodes, func(n *clusterinfo.Node) bool {
		return responds(n) && n.Replication() != nil && e.possibleReplicas(n) < 2 // a replica and a spare
	})
	for _, refused := range e.cluster.RefusedNSQDs {
		p := Problem{Kind: KindReplicaRefused, Severity: Note, NSQD: refused.NSQD, Command: e.nsqctl("nsqd replication"),
			What: "nsqd " + refused.NSQD + " is excluded from message replication.",
			Why: "It has registered from " + refused.From + ", which is not in nsqlookupd's --allow-config-from-cidr. " +
				"It is not chosen as a replica, and the registry records no failover for it or by it.",
			Do: "If this nsqd is yours, add that address or its network to --allow-config-from-cidr on every nsqlookupd, " +
				"and restart them one at a time."}
		if replicates(e.view.Node(refused.NSQD)) {
			p.Severity = Degraded
		} else if lacksSpare {
			p.Severity = Degraded
			p.Why += " Without it, a primary has no spare nsqd to replace its replica."
		}
		e.add(p)
	}
}

// possibleReplicas returns the number of working nsqds that the registry offers to primary as its replica.
func (e *evaluation) possibleReplicas(primary *clusterinfo.Node) (count int) {
	for _, n := range e.view.Nodes {
		refused := slices.ContainsFunc(e.cluster.RefusedNSQDs, func(r cluster.RefusedNSQD) bool { return r.NSQD == n.Address })
		if n != primary && n.State == clusterinfo.Up && n.Measures() && !diskHangs(n) && !refused {
			count++
		}
	}
	return count
}

// excludedReplica returns the problem among exclusions that explains why n has no replica in sync, or nil.
func (e *evaluation) excludedReplica(n *clusterinfo.Node, exclusions []*Problem) *Problem {
	if own := n.Replication(); len(exclusions) == 0 || (own != nil && own.Complete) {
		return nil
	}
	if i := slices.IndexFunc(exclusions, func(p *Problem) bool { return p.NSQD == n.Address }); i >= 0 {
		return exclusions[i]
	}
	if e.possibleReplicas(n) == 0 {
		return exclusions[0]
	}
	return nil
}
