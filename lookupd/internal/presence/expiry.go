package presence

import (
	"fmt"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
)

// maxRemovals is the maximum number of records that one sweep removes.
const maxRemovals = 256

// A Sweeper finds expired replication records, replica assignments and incidents. The zero value is
// ready to use.
//
// A healthy record can be unchanged for months, so it looks expired while its nsqds restart
// together. A Sweeper therefore removes only records that the previous sweep also found expired.
type Sweeper struct {
	candidates map[string]bool
}

// Sweep returns the mutations that remove expired replication records, assignments and incidents. It returns at most
// maxRemovals, and only for those that the previous sweep also found expired. A mutation has no effect if its record
// changes first.
func (s *Sweeper) Sweep(v *fsm.View, now time.Time) (removals []*fsmpb.Mutation) {
	previous := s.candidates
	candidates := make(map[string]bool)
	s.candidates = candidates
	// A key includes the version of its record, so a record that has changed needs two sweeps again.
	consider := func(key string, removal *fsmpb.Mutation) {
		candidates[key] = true
		if previous[key] && len(removals) < maxRemovals {
			removals = append(removals, removal)
		}
	}

	roster := RosterOf(v)
	missing := Missing(v, now)
	// A record stays while one of its nsqds is registered, or is absent and may therefore return. An empty id or
	// address is unknown, and the other argument then decides.
	recent := func(id, address string) bool {
		return roster.Has(id, address) ||
			slices.ContainsFunc(missing, func(a cluster.Absence) bool { return cluster.About(a, id, address) })
	}

	// A replication record may be the only evidence that messages were lost. expire then returns a mutation that
	// records an absence, instead of one that removes the record.
	lost := Unrecovered(v, now)
	for set := range v.ReplicaSets() {
		if c := stored.Load(v, set.Primary.Id); c.Expired(now, func(id string) bool { return recent(id, "") }) {
			consider(fmt.Sprint("set ", c.Primary.ID, " ", c.Epoch), expire(v, c, lost, now))
		}
	}

	// An assignment from stored data expires by the same rule: it is old, and neither its primary nor its replica is recent.
	for c := range v.Copies() {
		if now.Sub(time.Unix(0, c.Since)) > replicaset.Retention && !recent(c.Owner, c.Nsqd) && !recent("", c.Keeper) {
			consider(fmt.Sprint("copy ", c.Owner, " ", c.Index), fsm.RemoveCopy(c.Owner, c.Index))
		}
	}

	for _, i := range v.Incidents() {
		if expired(i, now) {
			consider(fmt.Sprint("incident ", i.Kind, " ", i.DataId, " ", i.Address, " ", i.Since),
				fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Remove: []*fsmpb.Incident{i}}))
		}
	}
	return removals
}

// expire returns the removal of the expired record c, unless c is the only trace of an element of lost.
// That loss may be recent, so expire then records an absence, which keeps c for the retention period.
func expire(v *fsm.View, c replicaset.Config, lost []cluster.Unrecovered, now time.Time) *fsmpb.Mutation {
	id := c.Primary.ID
	dated := slices.ContainsFunc(v.Incidents(), func(i *fsmpb.Incident) bool { return i.DataId == id }) ||
		slices.ContainsFunc(v.Strays(), func(s fsm.Stray) bool { return s.Producer.GetDataId() == id })
	if dated || !slices.ContainsFunc(lost, func(u cluster.Unrecovered) bool { return u.ID == id }) {
		return stored.Mutation(id, c.Epoch, replicaset.Config{})
	}
	absence := &fsmpb.Incident{Kind: fsmpb.Incident_ABSENCE, DataId: id, Address: c.Primary.Address, Since: now.UnixNano()}
	return fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{absence}})
}
