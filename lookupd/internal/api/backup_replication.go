package api

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/presence"
)

// restoreReplicaSets adds the replication records of backup that current lacks. It replaces a record only
// with a later epoch of the same record. A record that was created separately belongs to a process
// that the restore must not fence.
func (plan *restorePlan) restoreReplicaSets(current, backup *fsm.View) {
	for s := range backup.ReplicaSets() {
		existing := current.ReplicaSet(s.Primary.Id)
		switch {
		case existing.GetEpoch() >= s.Epoch:
		case existing != nil && existing.GetCreated() != s.GetCreated():
			plan.Skipped.ReplicaSets++
		default:
			plan.ReplicaSets++
			plan.mutations = append(plan.mutations, fsm.SetReplicaSet(s.Primary.Id, existing.GetEpoch(), s))
		}
	}
}

// restoreIncidents adds the incidents of backup, unless current, the registry, has its own information about the
// nsqd. An incident records that an nsqd is absent, or that it has lost messages. otherCluster is true if the backup
// is from another cluster.
func (plan *restorePlan) restoreIncidents(current, backup *fsm.View, otherCluster bool) {
	roster := presence.RosterOf(current) // the registered nsqds
	// The backup's own cluster has had all these incidents if its log has reached the backup's index. An incident
	// that such a cluster lacks has ended, and must not return.
	continued := !otherCluster && current.Index() >= backup.Index()
	for _, i := range backup.Incidents() {
		sameKindAndNSQD := func(other *fsmpb.Incident) bool {
			if other.Kind != i.Kind {
				return false
			}
			// The ID of the data directory decides, because a new directory may have taken over the address. The
			// address decides only if an ID is unknown.
			if i.DataId != "" && other.DataId != "" {
				return other.DataId == i.DataId
			}
			return other.Address == i.Address
		}
		// The cases in which the registry lacks nothing come first, so that they are not counted as skipped.
		switch {
		case slices.ContainsFunc(current.Incidents(), sameKindAndNSQD): // the registry keeps its own incident
		case i.Kind == fsmpb.Incident_ABSENCE && roster.Has(i.DataId, i.Address): // the nsqd has returned
		case continued: // the incident has ended
			plan.Skipped.Incidents++
		default:
			plan.Incidents++
			plan.mutations = append(plan.mutations, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{i}}))
		}
	}
}
