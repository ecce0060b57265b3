package clusterinfo

import (
	"time"

	"nsqraft/internal/api/cluster"
)

// absenceDelay exceeds the time that the registry allows for a restart before it records an absence.
const absenceDelay = 10 * time.Second

// LatestAbsence returns the most recent absence that c records for the nsqd address. Earlier ones concern
// nsqds that have since been replaced at that address. c may be nil.
func LatestAbsence(c *Cluster, address string) (latest cluster.Absence, found bool) {
	if c == nil {
		return latest, false
	}
	for _, a := range c.Absent {
		if a.NSQD == address && !a.Since.Before(latest.Since) {
			latest, found = a, true
		}
	}
	return latest, found
}

// retired reports whether the registry expects no more messages from n: it exited without any, handed them
// over, or is absent and no longer awaited; see cluster.MayReturn.
func (v *View) retired(n *Node) bool {
	c, _ := v.Cluster()
	if c == nil || !n.Stale() || n.GoneSince.IsZero() {
		return false
	}
	if a, absent := LatestAbsence(c, n.Address); absent {
		return !cluster.MayReturn(c, a)
	}
	return v.At.Sub(n.GoneSince) > absenceDelay || v.FailedOver(n)
}
