package clusterinfo

import "nsqraft/internal/api/cluster"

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
