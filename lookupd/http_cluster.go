package lookupd

import (
	"errors"
	"net/http"
	"strings"

	"nsqraft/internal/cluster"
	"nsqraft/internal/httpapi"
	"nsqraft/lookupd/replica"
)

// clusterRoutes adds what only a replicated lookupd has. Handlers of handleBody read the body
// of the request. complete adds what the member does not know itself.
func clusterRoutes(n *replica.Member, complete func(*cluster.Status), handle, handleBody handleFunc) {
	handle(http.MethodGet, "/cluster/backup", func(req *http.Request) (any, error) { return backup(n, req) })
	handleBody(http.MethodPost, "/cluster/restore", func(req *http.Request) (any, error) { return restore(n, req) })
	handle(http.MethodGet, "/cluster", func(req *http.Request) (any, error) {
		st := n.ClusterStatus(req.Context())
		complete(st)
		if req.URL.Query().Get("paused") == "true" { // on request: the list can be long
			st.Paused = n.View().AllPaused()
		}
		return st, nil
	})
	handle(http.MethodPost, "/cluster/transfer", func(req *http.Request) (any, error) {
		q, err := httpapi.Query(req)
		if err != nil {
			return nil, err
		}
		return nil, memberError(n.Transfer(req.Context(), q.Get("to")), "INVALID_ARG_TO")
	})
	handle(http.MethodPost, "/cluster/remove", func(req *http.Request) (any, error) {
		q, err := httpapi.Query(req)
		if err != nil {
			return nil, err
		}
		if !q.Has("node") {
			return nil, errMissingNode
		}
		return nil, memberError(n.Remove(req.Context(), q.Get("node")), "INVALID_ARG_NODE")
	})
	handle(http.MethodGet, "/cluster/dependents", func(req *http.Request) (any, error) {
		q, err := httpapi.Query(req)
		if err != nil {
			return nil, err
		}
		if !q.Has("node") {
			return nil, errMissingNode
		}
		view, err := n.Readable(req.Context())
		if err != nil {
			return nil, errNodeNotReady
		}
		return map[string][]string{"producers": replica.Dependents(view, q.Get("node"))}, nil
	})
	handle(http.MethodPost, "/cluster/add", func(req *http.Request) (any, error) {
		q, err := httpapi.Query(req)
		if err != nil {
			return nil, err
		}
		if !q.Has("address") {
			return nil, errMissingAddress
		}
		id, refusal, err := n.Add(req.Context(), q.Get("address"))
		if err != nil {
			return nil, memberError(err, replica.RefusedByNode+": the leader's version does not support /cluster/add; start the new nsqlookupd with --join=HOST:PORT instead")
		}
		if refusal != "" {
			return nil, refusalError(refusal)
		}
		return map[string]string{"node": id}, nil
	})
	handle(http.MethodPost, "/cluster/recover", func(req *http.Request) (any, error) {
		return nil, memberError(n.Recover(req.Context()), "")
	})
	handle(http.MethodPost, "/cluster/snapshot", func(req *http.Request) (any, error) {
		index, err := n.Snapshot(req.Context())
		switch {
		case errors.Is(err, replica.ErrSnapshotting):
			return nil, httpapi.NewError(http.StatusConflict, "SNAPSHOT_IN_PROGRESS")
		case errors.Is(err, replica.ErrUnknown):
			return nil, errUnknownOutcome
		case err != nil:
			return nil, httpapi.NewError(http.StatusInternalServerError, "SNAPSHOT_FAILED: "+err.Error())
		}
		return map[string]uint64{"snapshot_index": index}, nil
	})
}

// refusalError is what a client sees of an nsqlookupd that is not taken in.
func refusalError(refusal string) error {
	code := http.StatusConflict // another nsqlookupd, or this one later, would do
	if strings.HasPrefix(refusal, replica.RefusedAddress) {
		code = http.StatusBadRequest
	}
	return httpapi.NewError(code, refusal)
}

// memberError is what a client sees of a change of members that failed;
// invalid is the text for a member that cannot be meant.
func memberError(err error, invalid string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, replica.ErrRejected):
		return httpapi.NewError(http.StatusBadRequest, invalid)
	case errors.Is(err, replica.ErrNotLeader):
		return errNoLeader
	case errors.As(err, new(replica.Conflict)):
		return httpapi.NewError(http.StatusConflict, err.Error())
	default:
		// It may have happened: /cluster tells.
		return errUnknownOutcome
	}
}
