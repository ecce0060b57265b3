package presence

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
)

// latestIDs returns the data directory ID of the latest nsqd at each address that st reports as absent, failed over
// or disconnected. The result is cluster.Status.NSQDIDs.
//
// A rebuilt host has the address of its predecessor and a new ID. Readers use the result to tell which records
// concern only that predecessor.
func latestIDs(st *cluster.Status, v *fsm.View, roster Roster) map[string]string {
	type occupant struct {
		id   string // empty until an nsqd with an ID is found
		seen int64  // when that nsqd had the address, in Unix nanoseconds
	}
	latest := make(map[string]occupant) // by address; its keys are the wanted addresses
	for _, c := range slices.Concat(st.Taken, st.Kept, st.Disconnected) {
		latest[c.NSQD] = occupant{}
	}
	for _, a := range st.Absent {
		latest[a.NSQD] = occupant{}
	}
	if len(latest) == 0 {
		return nil
	}

	// A replication record shows when its primary started. Of the primaries at one address, the one that started last
	// is the latest. While o.id is empty, there is no other primary to compare with.
	primaries := make(map[string]bool)
	for s := range v.ReplicaSets() {
		primaries[s.Primary.Id] = true
		if o, wanted := latest[s.Primary.Address]; wanted && (o.id == "" || s.GetStarted() > o.seen) {
			latest[s.Primary.Address] = occupant{s.Primary.Id, s.GetStarted()}
		}
	}

	// For an nsqd without a replication record, the only known time is that of its disconnect. An absence without an
	// ID is ignored.
	for _, a := range st.Absent {
		if a.ID != "" && !primaries[a.ID] && a.Since.UnixNano() > latest[a.NSQD].seen {
			latest[a.NSQD] = occupant{a.ID, a.Since.UnixNano()}
		}
	}

	ids := make(map[string]string, len(latest))
	for address, o := range latest {
		// An nsqd that is registered at the address now is the latest, whatever the records say.
		if id, registered := roster.IDAt(address); registered {
			o.id = id
		}
		if o.id != "" { // upstream nsqds have no ID
			ids[address] = o.id
		}
	}
	return ids
}
