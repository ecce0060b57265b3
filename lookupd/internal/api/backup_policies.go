package api

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/policies"
)

// restorePolicies adds the policies of backup whose selectors current lacks. It restores all or none, in one
// mutation, because a pattern without its exemptions could discard messages. A policy that current has with other
// settings is reported, and not changed.
func (plan *restorePlan) restorePolicies(current, backup *fsm.View, otherCluster bool, commandSet uint32) {
	existing := policies.Of(current)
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

	// If the backup's own cluster still has policies, and they are no older than the backup's, an operator has deleted
	// the missing ones.
	deleted := !otherCluster && len(existing) > 0 && current.PoliciesChanged() >= backup.PoliciesChanged()
	unsupported := commandSet < policies.CommandSet(missing...)
	// Two valid sets can be invalid together, for example if they form a dead-letter cycle.
	_, invalid := policy.NewSet(slices.Concat(existing, missing))
	if invalid != nil || deleted || unsupported {
		plan.Skipped.Policies = len(missing)
		return
	}
	update := &fsmpb.UpdatePolicies{Before: current.PolicyRevision()} // it applies only to the validated revision
	for _, p := range missing {
		plan.Policies = append(plan.Policies, p.Selector.String())
		update.Set = append(update.Set, policies.Stored(p))
	}
	plan.mutations = append(plan.mutations, fsm.UpdatePolicies(update))
}
