package api

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/policies"
)

// restorePolicies adds the policies of then whose selectors now lacks. It restores all or none, in one
// mutation, because a pattern without its exemptions could discard messages. It only reports the policies
// that now has with other settings.
//
// None is restored if the result would be invalid. A cluster that still has policies and has changed
// them since its own backup gets none either, because the missing ones were deleted.
func (l *restorePlan) restorePolicies(now, then *fsm.View, elsewhere bool, commandSet uint32) {
	current := policies.Of(now)
	var missing []policy.Policy
	for _, p := range policies.Of(then) {
		i, found := slices.BinarySearchFunc(current, p, func(a, b policy.Policy) int { return a.Compare(b.Selector) })
		if !found {
			missing = append(missing, p)
		} else if current[i] != p {
			l.DifferingPolicies = append(l.DifferingPolicies, p)
		}
	}
	if len(missing) == 0 {
		return
	}

	deleted := !elsewhere && len(current) > 0 && now.PoliciesChanged() >= then.PoliciesChanged()
	unsupported := commandSet < policies.CommandSet(missing...)
	if _, err := policy.NewSet(slices.Concat(current, missing)); err != nil || deleted || unsupported {
		l.Skipped.Policies = len(missing)
		return
	}
	update := &fsmpb.UpdatePolicies{Before: now.PolicyRevision()}
	for _, p := range missing {
		l.Policies = append(l.Policies, p.Selector.String())
		update.Set = append(update.Set, policies.Stored(p))
	}
	l.mutations = append(l.mutations, fsm.UpdatePolicies(update))
}
