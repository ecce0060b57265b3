package api

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/policies"
)

// restorePolicies adds the policies of backup whose selectors current lacks. It restores all or none, in one
// mutation, because a pattern without its exemptions could discard messages. It only reports the policies
// that current has with other settings.
//
// None is restored if the result would be invalid. A cluster that still has policies and has changed
// them since its own backup gets none either, because the missing ones were deleted.
func (plan *restorePlan) restorePolicies(current, backup *fsm.View, elsewhere bool, commandSet uint32) {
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

	deleted := !elsewhere && len(existing) > 0 && current.PoliciesChanged() >= backup.PoliciesChanged()
	unsupported := commandSet < policies.CommandSet(missing...)
	if _, err := policy.NewSet(slices.Concat(existing, missing)); err != nil || deleted || unsupported {
		plan.Skipped.Policies = len(missing)
		return
	}
	update := &fsmpb.UpdatePolicies{Before: current.PolicyRevision()}
	for _, p := range missing {
		plan.Policies = append(plan.Policies, p.Selector.String())
		update.Set = append(update.Set, policies.Stored(p))
	}
	plan.mutations = append(plan.mutations, fsm.UpdatePolicies(update))
}
