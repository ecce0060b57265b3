package api

import (
	"encoding/json"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
)

// This file converts queue policies between their stored and their public forms.

func storedPolicy(p policy.Policy) *fsmpb.Policy {
	return &fsmpb.Policy{
		Topic: p.Topic, Channel: p.Channel, MaxAttempts: uint32(p.MaxAttempts), DeadLetterTopic: p.DeadLetterTopic,
		MaxDepth: p.MaxDepth, MaxBytes: p.MaxBytes, Overflow: string(p.Overflow), MaxAge: int64(p.MaxAge), Exempt: p.Exempt,
	}
}

// policiesOf returns the policies of v, sorted by selector. The result is never nil.
func policiesOf(v *fsm.View) []policy.Policy {
	all := make([]policy.Policy, len(v.Policies()))
	for i, p := range v.Policies() {
		all[i] = policy.Policy{
			Selector: policy.Selector{Topic: p.Topic, Channel: p.Channel}, MaxAttempts: int(p.MaxAttempts), DeadLetterTopic: p.DeadLetterTopic,
			MaxDepth: p.MaxDepth, MaxBytes: p.MaxBytes, Overflow: policy.Overflow(p.Overflow), MaxAge: policy.Duration(p.MaxAge), Exempt: p.Exempt,
		}
	}
	return all
}

// encodedPolicies returns the policy.Document of v. It is encoded once per revision and shared by all
// subscribers and readers, which must not modify it.
func (a *Server) encodedPolicies(v *fsm.View) *wire.Policies {
	if cached := a.policyCache.Load(); a.describesPolicies(cached, v) {
		return cached
	}
	list, _ := json.Marshal(policiesOf(v)) // plain data
	encoded := &wire.Policies{Cluster: a.member.ClusterID(), Revision: v.PolicyRevision(), Changed: v.PoliciesChanged(), List: list}
	a.policyCache.Store(encoded)
	return encoded
}

// describesPolicies reports whether p, which may be nil, is the result of encodedPolicies for v.
func (a *Server) describesPolicies(p *wire.Policies, v *fsm.View) bool {
	return p != nil && p.Revision == v.PolicyRevision() && p.Changed == v.PoliciesChanged() && p.Cluster == a.member.ClusterID()
}
