package api

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/commandset"
	"nsqraft/lookupd/internal/presence"
)

// restoreReplicaSets adds the replication records of backup that current lacks. It replaces a record only
// with a later epoch of the same record. A record that was created separately belongs to a process
// that the restore must not fence.
func (plan *restorePlan) restoreReplicaSets(current, backup *fsm.View, commandSet uint32) {
	for s := range backup.ReplicaSets() {
		existing := current.ReplicaSet(s.Primary.Id)
		switch {
		case existing.GetEpoch() >= s.Epoch:
		case commandSet < commandset.Replication, existing != nil && existing.GetCreated() != s.GetCreated():
			plan.Skipped.ReplicaSets++
		default:
			plan.ReplicaSets++
			plan.mutations = append(plan.mutations, fsm.SetReplicaSet(s.Primary.Id, existing.GetEpoch(), s))
		}
	}
}

// restoreIncidents adds the absences and losses of backup, unless current has its own information about the nsqd.
func (plan *restorePlan) restoreIncidents(current, backup *fsm.View, otherCluster bool, commandSet uint32) {
	roster := presence.RosterOf(current)
	// A cluster that has continued from the state in its own backup lacks only the incidents that have ended.
	continued := !otherCluster && current.Index() >= backup.Index()
	for _, i := range backup.Incidents() {
		sameKindAndNSQD := func(other *fsmpb.Incident) bool {
			if other.Kind != i.Kind {
				return false
			}
			if i.DataId != "" && other.DataId != "" { // a new data directory may have taken over the address
				return other.DataId == i.DataId
			}
			return other.Address == i.Address
		}
		switch {
		case slices.ContainsFunc(current.Incidents(), sameKindAndNSQD): // the backup must not replace that incident
		case i.Kind == fsmpb.Incident_ABSENCE && roster.Has(i.DataId, i.Address): // the nsqd has returned
		case commandSet < commandset.Replication, continued:
			plan.Skipped.Incidents++
		default:
			plan.Incidents++
			plan.mutations = append(plan.mutations, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{i}}))
		}
	}
}
