package presence

import (
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset/stored"
)

// This file reports on nsqds of version 0.4.0 and earlier. Their replica assignments are fsm.Copy
// records, and the times of their failovers are in the audit log.

// takeoverTime is the time that an older replica may need to import and replicate the messages of
// a failover. It does not report its progress.
const takeoverTime = 10 * time.Minute

// Assignment converts a stored replica assignment.
//
// Deprecated: Only nsqds of version 0.4.0 and earlier have assignments. Use stored.Load for later ones.
func Assignment(c fsm.Copy) cluster.Copy {
	return cluster.Copy{ID: c.Owner, NSQD: c.Nsqd, Keeper: c.Keeper, Since: time.Unix(0, c.Since).UTC(), Taken: c.Taken}
}

func legacyFailovers(v *fsm.View, missing []cluster.Absence, now time.Time) (all []failover) {
	entries := decoded(failoverEntries(v, now))
	if len(entries) == 0 {
		return nil
	}
	recorded := Absences(v, now)
	for _, c := range entries {
		last := v.Copy(c.ID)
		absentAgain := slices.ContainsFunc(recorded, func(a cluster.Absence) bool {
			return cluster.About(a, c.ID, c.NSQD) && a.Since.After(c.Since)
		})
		assignedAgain := last.Index > 0 && !last.Taken
		all = append(all, failover{
			Copy:     c,
			returned: absentAgain || assignedAgain || stored.Load(v, c.ID).Started.After(c.Since),
			interrupted: slices.ContainsFunc(missing, func(a cluster.Absence) bool {
				return a.NSQD == c.Keeper && a.Since.Sub(c.Since) < takeoverTime
			}),
		})
	}
	return all
}

// legacyReplicaOf returns the latest assignment of an absent nsqd, unless that has failed over. An
// nsqd that has returned to --copies=1 is recorded as its own replica.
func legacyReplicaOf(v *fsm.View, a cluster.Absence) (_ cluster.Copy, found bool) {
	var newest fsm.Copy
	for c := range v.Copies() {
		if c.Index > newest.Index && cluster.About(a, c.Owner, c.Nsqd) {
			newest = c
		}
	}
	if newest.Index == 0 || newest.Taken || newest.Keeper == newest.Nsqd {
		return cluster.Copy{}, false
	}
	return Assignment(newest), true
}

// failoverEntries returns the failovers of older nsqds within AbsenceRetention before now. It omits
// a failover if the audit log has a later replica assignment of the same primary.
func failoverEntries(v *fsm.View, now time.Time) []journalRecord[cluster.Copy] {
	return latestRecords(v, cluster.CopyPrefix, func(c *cluster.Copy) (string, bool) {
		return c.ID, c.Taken && now.Sub(c.Since) < AbsenceRetention
	})
}
