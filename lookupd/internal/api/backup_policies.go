package api

import (
	"encoding/json"
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/lookupd/internal/policies"
)

// restorePolicies adds the policies of backup whose selectors current, the registry, lacks. sameHistory is true if
// the backup is from this cluster, or from one that a forced recovery has replaced with it.
//
// It restores all missing policies or none, in one mutation. A policy for a pattern could otherwise discard the
// messages of a queue that a more specific policy exempts. A policy that current has with other settings is reported,
// and not changed.
func (plan *restorePlan) restorePolicies(current, backup *fsm.View, sameHistory bool) {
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

	// A restore must not undo an operator's deletion of a policy. A registry with the backup's history that has reached
	// the backup's last policy change once had the missing policies, so an operator has deleted them. In any other
	// registry, only the audit log shows a deletion.
	deleted := (sameHistory && current.PoliciesChanged() >= backup.PoliciesChanged()) || deletedSince(current, backup, missing)
	// Two valid sets can be invalid together, for example if they form a dead-letter cycle.
	_, invalid := policy.NewSet(slices.Concat(existing, missing))
	if invalid != nil || deleted {
		plan.Skipped.Policies, plan.SkippedPolicies = len(missing), missing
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

// deletedSince reports whether the audit log of current has a deletion of one of the missing policies, and that of
// backup does not have that entry.
func deletedSince(current, backup *fsm.View, missing []policy.Policy) bool {
	older := journalIDs(backup)
	deleted := make(map[policy.Selector]bool)
	for _, n := range current.Journal() {
		var e cluster.Event
		if !older[n.ID] && json.Unmarshal(n.Text, &e) == nil && e.Action == actionDeletePolicy {
			deleted[policy.Selector{Topic: e.Topic, Channel: e.Channel}] = true
		}
	}
	return slices.ContainsFunc(missing, func(p policy.Policy) bool { return deleted[p.Selector] })
}
