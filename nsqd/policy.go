package nsqd

import "nsqraft/internal/policy"

// applyPolicies makes the set apply to all present and future queues. Calls must not overlap.
func (tt *topicTable) applyPolicies(set *policy.Set) {
	tt.env.policies.Store(set)
}
