package nsqadmin

import (
	"net/http"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/httpapi"
)

// policiesJSON is the response to GET /api/policies.
type policiesJSON struct {
	policy.Document
	Unenforced []clusterinfo.Enforcement `json:"not_enforced_by"`
	Message    string                    `json:"message"`
}

// listPolicies handles GET /api/policies. The status is 404 if the nsqlookupds do not support policies,
// and 502 if none responds.
func (h *api) listPolicies(r *http.Request) (any, error) {
	v, message, err := h.monitor.current(r)
	if err != nil {
		return nil, err
	}
	if v.Policies() != nil {
		return policiesJSON{v.Policies().Document, unenforced(v), message}, nil
	}
	if warnings, answered := daemonWarnings(v); !answered {
		return nil, upstreamError(warnings)
	}
	return nil, httpapi.NewError(http.StatusNotFound, "POLICIES_NOT_SUPPORTED: "+policiesUnavailable(v))
}
