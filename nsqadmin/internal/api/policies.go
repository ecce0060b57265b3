package api

import (
	"net/http"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/backend"
)

// policiesJSON is the response to GET /api/policies.
type policiesJSON struct {
	policy.Document
	Unenforced []clusterinfo.Enforcement `json:"not_enforced_by"`
	Message    string                    `json:"message"`
}

// listPolicies handles GET /api/policies. The status is 404 if the nsqlookupds do not support policies,
// and 502 if none responds.
func (a *API) listPolicies(r *http.Request) (any, error) {
	v, message, err := a.backend.Current(r)
	if err != nil {
		return nil, err
	}
	if v.Policies() != nil {
		return policiesJSON{v.Policies().Document, backend.Unenforced(v), message}, nil
	}
	if warnings, answered := backend.DaemonWarnings(v); !answered {
		return nil, backend.UpstreamError(warnings)
	}
	return nil, httpapi.NewError(http.StatusNotFound, "POLICIES_NOT_SUPPORTED: "+backend.PoliciesUnavailable(v))
}
