package session

import (
	"context"
	"encoding/json"
	"slices"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/replica"
)

// Members of version 0.4.0 and earlier lack commandset.Replication. While one of them is in the cluster,
// an absence is an audit log entry, which identifies the nsqd by its address.

// legacyAbsenceID returns the ID of an absence in the audit log. It is the same on all members, so
// there is only one entry.
func legacyAbsenceID(nsqd, instance string) string {
	return cluster.AbsencePrefix + nsqd + "/" + instance
}

// hasLegacyAbsence reports whether the audit log has the absence of the process instance.
func hasLegacyAbsence(view *fsm.View, nsqd, instance string) bool {
	id := legacyAbsenceID(nsqd, instance)
	return slices.ContainsFunc(view.Journal(), func(n fsm.Note) bool { return n.ID == id })
}

func (srv *Server) submitLegacyAbsence(ctx context.Context, instance string, a cluster.Absence) *replica.Proposal {
	text, _ := json.Marshal(a) // cannot fail: only strings and a time
	id := legacyAbsenceID(a.NSQD, instance)
	if a.Over {
		id += "/over"
	}
	return srv.reg.Submit(ctx, fsm.Record(id, text))
}
