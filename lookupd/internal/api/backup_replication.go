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

// restoreIncidents adds the absences and losses of backup, unless current has news of the same nsqd. A
// cluster that has continued from its own backup gets none, because the missing ones have ended.
func (plan *restorePlan) restoreIncidents(current, backup *fsm.View, elsewhere bool, commandSet uint32) {
	roster := presence.RosterOf(current)
	for _, i := range backup.Incidents() {
		nsqd := func(other *fsmpb.Incident) bool {
			return other.Kind == i.Kind &&
				(i.DataId != "" && other.DataId == i.DataId || (i.DataId == "" || other.DataId == "") && other.Address == i.Address)
		}
		switch {
		case slices.ContainsFunc(current.Incidents(), nsqd), i.Kind == fsmpb.Incident_ABSENCE && roster.Has(i.DataId, i.Address):
		case commandSet < commandset.Replication, !elsewhere && current.Index() >= backup.Index():
			plan.Skipped.Incidents++
		default:
			plan.Incidents++
			plan.mutations = append(plan.mutations, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{i}}))
		}
	}
}
