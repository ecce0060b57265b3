package api

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/commandset"
	"nsqraft/lookupd/internal/presence"
)

// restoreReplicaSets adds the replication records of then that now lacks. It replaces a record only
// with a later epoch of the same record. A record that was created separately belongs to a process
// that the restore must not fence.
func (l *restorePlan) restoreReplicaSets(now, then *fsm.View, commandSet uint32) {
	for s := range then.ReplicaSets() {
		current := now.ReplicaSet(s.Primary.Id)
		switch {
		case current.GetEpoch() >= s.Epoch:
		case commandSet < commandset.Replication, current != nil && current.GetCreated() != s.GetCreated():
			l.Skipped.ReplicaSets++
		default:
			l.ReplicaSets++
			l.mutations = append(l.mutations, fsm.SetReplicaSet(s.Primary.Id, current.GetEpoch(), s))
		}
	}
}

// restoreIncidents adds the absences and losses of then, unless now has news of the same nsqd. A
// cluster that has continued from its own backup gets none, because the missing ones have ended.
func (l *restorePlan) restoreIncidents(now, then *fsm.View, elsewhere bool, commandSet uint32) {
	roster := presence.RosterOf(now)
	for _, i := range then.Incidents() {
		nsqd := func(other *fsmpb.Incident) bool {
			return other.Kind == i.Kind &&
				(i.DataId != "" && other.DataId == i.DataId || (i.DataId == "" || other.DataId == "") && other.Address == i.Address)
		}
		switch {
		case slices.ContainsFunc(now.Incidents(), nsqd), i.Kind == fsmpb.Incident_ABSENCE && roster.Has(i.DataId, i.Address):
		case commandSet < commandset.Replication, !elsewhere && now.Index() >= then.Index():
			l.Skipped.Incidents++
		default:
			l.Incidents++
			l.mutations = append(l.mutations, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{i}}))
		}
	}
}
