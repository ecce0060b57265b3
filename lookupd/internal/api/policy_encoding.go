package api

import (
	"encoding/json"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/policies"
)

// encodedPolicies returns the policy.Document of v. It is encoded once per revision and shared by all
// subscribers and readers, which must not modify it.
func (s *Server) encodedPolicies(v *fsm.View) *wire.Policies {
	if cached := s.policyCache.Load(); s.describesPolicies(cached, v) {
		return cached
	}
	list, _ := json.Marshal(policies.Of(v)) // plain data
	encoded := &wire.Policies{Cluster: s.member.ClusterID(), Revision: v.PolicyRevision(), Changed: v.PoliciesChanged(), List: list}
	s.policyCache.Store(encoded)
	return encoded
}

// describesPolicies reports whether p, which may be nil, is the result of encodedPolicies for v.
func (s *Server) describesPolicies(p *wire.Policies, v *fsm.View) bool {
	return p != nil && p.Revision == v.PolicyRevision() && p.Changed == v.PoliciesChanged() && p.Cluster == s.member.ClusterID()
}
