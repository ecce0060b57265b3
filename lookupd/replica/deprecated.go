package replica

import (
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/presence"
)

// Absences returns the recorded absences of the 30 days before now, oldest first. Some of the nsqds
// may have returned.
func Absences(v *fsm.View, now time.Time) []cluster.Absence { return presence.Absences(v, now) }

// HalfTaken returns the failovers that are incomplete because the replica is absent too.
func HalfTaken(v *fsm.View, now time.Time) []cluster.Copy { return presence.Interrupted(v, now) }

// Registered reports whether an nsqd with the given HTTP address is registered.
func Registered(v *fsm.View, address string) bool { return presence.RosterOf(v).Has("", address) }

// Renewals returns mutations that record again the audit log entries that are about to be evicted
// but still hold state. All members compute the same mutations.
func Renewals(v *fsm.View, now time.Time) []*fsmpb.Mutation { return presence.Renewals(v, now) }
