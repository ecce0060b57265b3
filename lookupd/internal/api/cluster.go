package api

import (
	"errors"
	"net/http"
	"strings"

	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/replica"
)

// clusterRoutes adds the /cluster routes, which upstream NSQ lacks.
func (s *Server) clusterRoutes(rt *httpapi.Router) {
	handle := func(method, path string, h httpapi.Handler) {
		rt.V1(method, path, s.metrics.Timed(path, method, h))
	}

	handle(http.MethodGet, "/cluster/backup", s.backup)
	rt.V1Body(http.MethodPost, "/cluster/restore", s.metrics.Timed("/cluster/restore", http.MethodPost, s.restore))

	handle(http.MethodGet, "/cluster", s.clusterStatus)
	handle(http.MethodPost, "/cluster/transfer", s.transferLeadership)
	handle(http.MethodPost, "/cluster/remove", s.removeMember)
	handle(http.MethodGet, "/cluster/dependents", s.listDependents)
	handle(http.MethodPost, "/cluster/add", s.addMember)
	handle(http.MethodPost, "/cluster/recover", s.recoverCluster)
	handle(http.MethodPost, "/cluster/snapshot", s.takeSnapshot)
}

// clusterStatus serves GET /cluster: a cluster.Status.
func (s *Server) clusterStatus(r *http.Request) (any, error) {
	st := s.member.ClusterStatus(r.Context())
	s.completeStatus(st)
	if r.URL.Query().Get("paused") == "true" { // on request: the list can be long
		st.Paused = s.reg.View().AllPaused()
	}
	return st, nil
}

// transferLeadership serves POST /cluster/transfer.
func (s *Server) transferLeadership(r *http.Request) (any, error) {
	q, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	return nil, memberError(s.member.Transfer(r.Context(), q.Get("to")), "INVALID_ARG_TO")
}

// removeMember serves POST /cluster/remove.
func (s *Server) removeMember(r *http.Request) (any, error) {
	q, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	if !q.Has("node") {
		return nil, errMissingNode
	}
	return nil, memberError(s.member.Remove(r.Context(), q.Get("node")), "INVALID_ARG_NODE")
}

// listDependents serves GET /cluster/dependents; see replica.Dependents.
func (s *Server) listDependents(r *http.Request) (any, error) {
	q, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	if !q.Has("node") {
		return nil, errMissingNode
	}
	view, err := s.reg.Readable(r.Context())
	if err != nil {
		return nil, errNodeNotReady
	}
	return map[string][]string{"producers": replica.Dependents(view, q.Get("node"))}, nil
}

// addMember serves POST /cluster/add, and returns the ID of the new member.
func (s *Server) addMember(r *http.Request) (any, error) {
	q, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	if !q.Has("address") {
		return nil, errMissingAddress
	}
	id, refusal, err := s.member.Add(r.Context(), q.Get("address"))
	if err != nil {
		return nil, memberError(err, replica.RefusedByNode+": the leader's version does not support /cluster/add; "+
			"start the new nsqlookupd with --join=HOST:PORT instead")
	}
	if refusal != "" {
		return nil, refusalError(refusal)
	}
	return map[string]string{"node": id}, nil
}

// recoverCluster serves POST /cluster/recover.
func (s *Server) recoverCluster(r *http.Request) (any, error) {
	return nil, memberError(s.member.Recover(r.Context()), "")
}

// takeSnapshot serves POST /cluster/snapshot, and returns the log index of the snapshot.
func (s *Server) takeSnapshot(r *http.Request) (any, error) {
	index, err := s.member.Snapshot(r.Context())
	switch {
	case errors.Is(err, replica.ErrSnapshotting):
		return nil, httpapi.NewError(http.StatusConflict, "SNAPSHOT_IN_PROGRESS")
	case errors.Is(err, replica.ErrUnknown):
		return nil, errUnknownOutcome
	case err != nil:
		return nil, httpapi.NewError(http.StatusInternalServerError, "SNAPSHOT_FAILED: "+err.Error())
	}
	return map[string]uint64{"snapshot_index": index}, nil
}

// refusalError converts a refusal from Member.Add to an HTTP error.
func refusalError(refusal string) error {
	code := http.StatusConflict // the request is valid, but the node's current state prevents it
	if strings.HasPrefix(refusal, replica.RefusedAddress) {
		code = http.StatusBadRequest
	}
	return httpapi.NewError(code, refusal)
}

// memberError converts the error of a membership or leadership change to an HTTP error. invalid
// is the response text for replica.ErrRejected.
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
		// The change may have been applied. GET /cluster shows the result.
		return errUnknownOutcome
	}
}
