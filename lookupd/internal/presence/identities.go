package presence

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
)

// latestIDs returns cluster.Status.NSQDIDs for the other fields of st. A registered nsqd is the latest at its
// address. Otherwise it is the one that started or, without a replication record, disappeared last.
func latestIDs(st *cluster.Status, v *fsm.View, roster Roster) map[string]string {
	type occupant struct {
		id   string
		seen int64 // Unix nanoseconds
	}
	latest := make(map[string]occupant)
	for _, c := range slices.Concat(st.Taken, st.Kept, st.Disconnected) {
		latest[c.NSQD] = occupant{}
	}
	for _, a := range st.Absent {
		latest[a.NSQD] = occupant{}
	}
	if len(latest) == 0 {
		return nil
	}

	primaries := make(map[string]bool)
	for s := range v.ReplicaSets() {
		primaries[s.Primary.Id] = true
		if o, wanted := latest[s.Primary.Address]; wanted && (o.id == "" || s.GetStarted() > o.seen) {
			latest[s.Primary.Address] = occupant{s.Primary.Id, s.GetStarted()}
		}
	}
	for _, a := range st.Absent {
		if a.ID != "" && !primaries[a.ID] && a.Since.UnixNano() > latest[a.NSQD].seen {
			latest[a.NSQD] = occupant{a.ID, a.Since.UnixNano()}
		}
	}

	ids := make(map[string]string, len(latest))
	for address, o := range latest {
		if id, registered := roster.IDAt(address); registered {
			o.id = id
		}
		if o.id != "" {
			ids[address] = o.id
		}
	}
	return ids
}
