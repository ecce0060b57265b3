// Package presence derives from the registry which nsqds are running or absent, which have lost messages, and what
// has become of their replicas. It performs no I/O and reads no clock.
//
// An nsqd is identified by the ID of its data directory, which holds its messages. Its address decides only if an ID
// is unknown, because an nsqd with an empty disk may reuse the address of a lost one. An nsqd is absent if it has
// disconnected and may have left messages behind. With message replication, its replica can then deliver them, which
// is a failover.
//
// A primary is an nsqd whose messages are replicated. The registry has a replication record for each primary. The
// record names the replica, and has an epoch that increases with each change. The zero record, with the epoch 0,
// stands for a missing one.
//
// In the names of fields, the owner is the primary, and the keeper is the replica.
//
// An incident (fsmpb.Incident) is an absence or a loss of messages. Absences and losses also arrive as audit log
// entries, from nsqadmin and from stored data. Import converts those entries to incidents, and every query includes
// the entries that have not been imported yet.
package presence

import "nsqraft/fsm"

// A Roster indexes the nsqds that have a session, whether or not they are responsive.
type Roster struct {
	addressOf map[string]string // by data directory ID
	idAt      map[string]string // by HTTP address; "" for an nsqd that sent no ID
}

// RosterOf returns the Roster of v.
func RosterOf(v *fsm.View) Roster {
	r := Roster{make(map[string]string), make(map[string]string)}
	for p := range v.Producers() {
		for _, id := range p.Sessions() {
			info := v.Session(id).Info
			address := Address(info)
			r.idAt[address] = info.DataId
			if info.DataId != "" {
				r.addressOf[info.DataId] = address
			}
		}
	}
	return r
}

// Has reports whether the nsqd with that data directory ID and HTTP address is registered. The
// address decides only if id is empty, or if the nsqd at that address has no ID.
func (r Roster) Has(id, address string) bool {
	other, occupied := r.idAt[address]
	addressDecides := id == "" || other == ""
	return r.addressOf[id] != "" || (occupied && addressDecides)
}

// IDAt returns the data directory ID of the nsqd at address, and whether there is an nsqd.
func (r Roster) IDAt(address string) (id string, registered bool) {
	id, registered = r.idAt[address]
	return id, registered
}
