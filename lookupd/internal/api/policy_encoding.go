package api

import (
	"encoding/json"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/policies"
)

// encodedPolicies returns the policy.Document of v. It is encoded once per revision and shared by all
// subscribers and readers, which must not modify it.
func (a *Server) encodedPolicies(v *fsm.View) *wire.Policies {
	if cached := a.policyCache.Load(); a.describesPolicies(cached, v) {
		return cached
	}
	list, _ := json.Marshal(policies.Of(v)) // plain data
	encoded := &wire.Policies{Cluster: a.member.ClusterID(), Revision: v.PolicyRevision(), Changed: v.PoliciesChanged(), List: list}
	a.policyCache.Store(encoded)
	return encoded
}

// describesPolicies reports whether p, which may be nil, is the result of encodedPolicies for v.
func (a *Server) describesPolicies(p *wire.Policies, v *fsm.View) bool {
	return p != nil && p.Revision == v.PolicyRevision() && p.Changed == v.PoliciesChanged() && p.Cluster == a.member.ClusterID()
}
