package api

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/policies"
)

// restorePolicies adds the policies of backup whose selectors current, the registry, lacks. otherCluster is true if
// the backup is from another cluster.
//
// It restores all missing policies or none, in one mutation. A policy for a pattern could otherwise discard the
// messages of a queue that a more specific policy exempts. A policy that current has with other settings is reported,
// and not changed.
func (plan *restorePlan) restorePolicies(current, backup *fsm.View, otherCluster bool) {
	existing := policies.Of(current) // sorted by selector
	var missing []policy.Policy
	for _, p := range policies.Of(backup) {
		i, found := slices.BinarySearchFunc(existing, p, func(a, b policy.Policy) int { return a.Compare(b.Selector) })
		if !found {
			missing = append(missing, p)
		} else if existing[i] != p {
			plan.DifferingPolicies = append(plan.DifferingPolicies, p)
		}
	}
	if len(missing) == 0 {
		return
	}

	// A restore must not undo an operator's deletion of a policy. PoliciesChanged is the time of the last policy change.
	// If the backup's own cluster has reached the backup's PoliciesChanged, the cluster once had the missing policies, so
	// an operator has deleted them. The rule has one exception: a cluster that has no policy at all gets the backup's
	// policies, even if an operator has deleted them all.
	deleted := !otherCluster && len(existing) > 0 && current.PoliciesChanged() >= backup.PoliciesChanged()
	// Two valid sets can be invalid together, for example if they form a dead-letter cycle.
	_, invalid := policy.NewSet(slices.Concat(existing, missing))
	if invalid != nil || deleted {
		plan.Skipped.Policies = len(missing)
		return
	}
	// Before makes the update fail if the policies change after this validation.
	update := &fsmpb.UpdatePolicies{Before: current.PolicyRevision()}
	for _, p := range missing {
		plan.Policies = append(plan.Policies, p.Selector.String())
		update.Set = append(update.Set, policies.Stored(p))
	}
	plan.mutations = append(plan.mutations, fsm.UpdatePolicies(update))
}
