package presence

import (
	"cmp"
	"slices"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
)

// A failover is the latest failover of a primary.
type failover struct {
	cluster.Copy
	returned    bool // the primary has run again since
	interrupted bool // the replica disappeared before its messages were safe
}

// Fill sets the fields of st that report on missing nsqds and their messages: Absent, Lost, Taken, Returned, Earlier,
// Kept, Disconnected, NSQDIDs and Unrecovered. missing has the absences of the nsqds that are not registered. It is
// the result of Missing, plus any absences that are not committed yet.
func Fill(st *cluster.Status, v *fsm.View, missing []cluster.Absence, now time.Time) {
	st.Absent, st.Kept = nil, nil
	st.Taken, st.Returned, st.Earlier = nil, nil, nil
	st.Lost = losses(v, now)
	roster := RosterOf(v)
	st.Disconnected = disconnected(v, roster, missing)

	all := failovers(v, roster, missing)
	fillFailovers(st, all, roster, now)
	fillAbsences(st, v, roster, missing, all, now)

	// These calls come last and in this order, because each reads the fields of st that were set before it.
	st.NSQDIDs = latestIDs(st, v, roster)
	st.Unrecovered = unrecovered(st, v, roster, missing, now)
}

// fillFailovers appends each failover in all to at most one of st.Taken, st.Returned and st.Earlier.
func fillFailovers(st *cluster.Status, all []failover, roster Roster, now time.Time) {
	for _, f := range all {
		if now.Sub(f.Since) < lossRetention { // a recent failover is always reported
			if f.returned {
				st.Returned = append(st.Returned, f.Copy)
			} else {
				st.Taken = append(st.Taken, f.Copy)
			}
			continue
		}
		// An older failover is reported only if its replica is registered and may have taken over messages. f.Messages
		// is the number of those messages, and is known only once f.Imported is set.
		mayHaveMovedMessages := f.Messages > 0 || !f.Imported
		if mayHaveMovedMessages && roster.Has(f.KeeperID, f.Keeper) {
			st.Earlier = append(st.Earlier, f.Copy)
		}
	}
}

// fillAbsences appends the absences in missing that must be reported to st.Absent. If a replica has the messages of an
// absent nsqd but does not deliver them, fillAbsences also appends that copy to st.Kept. all has the failovers.
func fillAbsences(st *cluster.Status, v *fsm.View, roster Roster, missing []cluster.Absence, all []failover, now time.Time) {
	for _, a := range missing {
		switch f := failoverOf(a, all); {
		case f == nil: // no failover has resolved the absence
			if c, ok := replicaOf(v, roster, a); ok {
				st.Kept = append(st.Kept, c)
			}
		case f.interrupted:
			// The replica is missing too, so the messages are unavailable again, however old or planned the failover is.
			st.Kept = append(st.Kept, f.Copy)
		default:
			// A failover has resolved the absence. The absence is still reported for lossRetention, unless the nsqd has
			// left on purpose.
			if f.HandedOver || now.Sub(f.Since) >= lossRetention {
				continue
			}
		}
		a.WrittenOff = silencedAsLost(v, a) // an operator has accepted the nsqd as permanently lost
		st.Absent = append(st.Absent, a)
	}
}

// Awaited returns the absent nsqds that may return; see cluster.MayReturn.
func Awaited(v *fsm.View, now time.Time) []cluster.Absence {
	missing := Missing(v, now)
	if len(missing) == 0 {
		return nil
	}
	var st cluster.Status
	Fill(&st, v, missing, now)
	return cluster.Awaited(&st)
}

// failoverOf returns the failover that resolves a, or nil.
func failoverOf(a cluster.Absence, all []failover) (latest *failover) {
	for i, f := range all {
		// A failover does not cover the messages that its primary received after it had returned.
		resolves := !f.returned && cluster.About(a, f.ID, f.NSQD)
		if resolves && (latest == nil || f.Since.After(latest.Since)) {
			latest = &all[i]
		}
	}
	return latest
}

// disconnected returns the best copy of each primary that is unregistered without a graceful stop, and
// is not among missing. An absence is reported only after a delay.
func disconnected(v *fsm.View, roster Roster, missing []cluster.Absence) (all []cluster.Copy) {
	for s := range v.ReplicaSets() {
		id, address := s.Primary.Id, s.Primary.Address
		aboutPrimary := func(a cluster.Absence) bool { return cluster.About(a, id, address) }
		if s.Stopped || roster.Has(id, address) || slices.ContainsFunc(missing, aboutPrimary) {
			continue
		}
		if c, ok := replicaOf(v, roster, cluster.Absence{ID: id, NSQD: address}); ok {
			all = append(all, c)
		}
	}
	return all
}

// failovers returns the latest failover of each primary, oldest first.
func failovers(v *fsm.View, roster Roster, missing []cluster.Absence) (all []failover) {
	for s := range v.ReplicaSets() {
		if s.GetFailover() == nil {
			continue
		}
		c := stored.Load(v, s.Primary.Id)
		f := failover{Copy: describe(c, c.Failover.By, roster), returned: c.State != replicaset.FailedOver}
		f.Taken = true
		f.Since = c.Failover.At
		f.Completeness = string(c.Failover.Completeness)
		f.Messages = c.Failover.Messages
		f.Imported = c.Failover.Imported
		f.Replicated = c.Failover.Replicated
		f.HandedOver = c.Failover.HandedOver
		aboutReplica := func(a cluster.Absence) bool { return cluster.About(a, f.KeeperID, f.Keeper) }
		f.interrupted = !f.returned && !f.Replicated && slices.ContainsFunc(missing, aboutReplica)
		all = append(all, f)
	}
	slices.SortStableFunc(all, func(a, b failover) int { return a.Since.Compare(b.Since) })
	return all
}

// replicaOf describes the nsqd that has the best copy of the messages of the absent nsqd a. found is false if no copy
// awaits a failover. The copy is complete only if the replica was in sync.
func replicaOf(v *fsm.View, roster Roster, a cluster.Absence) (_ cluster.Copy, found bool) {
	c := stored.Load(v, a.ID) // the zero record, with the epoch 0, if there is none
	if a.ID == "" {
		// The absence comes from the audit log, which has only the address. Of the unregistered primaries that had this
		// address, the absence concerns the one that started last. The epoch of c is 0 until one of them is chosen.
		for s := range v.ReplicaSets() {
			candidate := s.Primary.Address == a.NSQD && !roster.Has(s.Primary.Id, "")
			if candidate && (c.Epoch == 0 || s.GetStarted() > c.Started.UnixNano()) {
				c = stored.Load(v, s.Primary.Id)
			}
		}
	}
	holders := c.Holders() // the nsqds that have a copy, beginning with the current replica
	// If the primary has stopped replicating, any copies are obsolete. After a failover, they are already delivered.
	if c.State == replicaset.Single || c.State == replicaset.FailedOver || len(holders) == 0 {
		return cluster.Copy{}, false
	}
	kept := describe(c, holders[0], roster)
	kept.Since = c.Changed
	kept.Completeness = string(replicaset.Incomplete)
	if c.State == replicaset.InSync {
		kept.Completeness = string(replicaset.Complete)
	}
	return kept, true
}

// describe returns the fields that a copy has both before and after a failover.
func describe(c replicaset.Config, holder replicaset.Member, roster Roster) cluster.Copy {
	return cluster.Copy{
		ID: c.Primary.ID, NSQD: c.Primary.Address, Keeper: cmp.Or(roster.addressOf[holder.ID], holder.Address), KeeperID: holder.ID,
		Backlog: c.Backlog, Stopped: c.Stopped, TakeoverAfter: c.TakeoverAfter,
	}
}
