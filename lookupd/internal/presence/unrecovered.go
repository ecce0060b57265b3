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

// Unrecovered returns cluster.Status.Unrecovered according to the committed absences.
func Unrecovered(v *fsm.View, now time.Time) []cluster.Unrecovered {
	var st cluster.Status
	Fill(&st, v, Missing(v, now), now)
	return st.Unrecovered
}

// A departure holds the registry's records of a data directory that is not registered.
type departure struct {
	cluster.Absence                   // derived from record if the registry has no absence
	record          replicaset.Config // zero without message replication
}

// unrecovered returns the unregistered data directories whose messages may be lost, oldest first. The result is
// st.Unrecovered. missing has the absences of all unregistered nsqds, including the absences that Fill omits from
// st.Absent. The fields Absent and NSQDIDs of st must be set.
//
// unrecovered reports only the two kinds of loss that st.Absent does not show:
//
//   - A new data directory has taken the address of the lost directory. A client that searches st.Absent by address
//     cannot tell the two directories apart.
//   - st.Absent has no entry for the lost directory. For example, the same fault may have ended the quorum, so that
//     no absence was committed.
func unrecovered(st *cluster.Status, v *fsm.View, roster Roster, missing []cluster.Absence, now time.Time) (all []cluster.Unrecovered) {
	for _, d := range departures(v, roster, missing) {
		// latest is the ID of the latest nsqd at the address of d, whether that nsqd is registered or not. It is
		// empty if the ID is unknown.
		latest, occupied := roster.IDAt(d.NSQD)
		if !occupied {
			latest = st.NSQDIDs[d.NSQD]
		}
		replaced := latest != "" && latest != d.ID
		listed := slices.ContainsFunc(st.Absent, func(a cluster.Absence) bool { return cluster.About(a, d.ID, d.NSQD) })
		if listed && !replaced { // st.Absent already reports d as the nsqd at its address
			continue
		}

		// cause tells why messages may be lost. It is empty if a replica has the messages, so that no loss is to be
		// reported.
		cause, replica := d.cause(v, roster, replaced)

		// The record of a failover does not expire while its replica is registered, so the report needs its own time
		// limit.
		expired := d.record.FailedOver() && now.Sub(d.Since) >= AbsenceRetention

		// silencedAsLost means that an operator has accepted the loss, by silencing its warning permanently.
		if cause == "" || expired || silencedAsLost(v, d.Absence) {
			continue
		}
		all = append(all, cluster.Unrecovered{
			NSQD: d.NSQD, ID: d.ID, Since: d.Since, Messages: cmp.Or(d.Messages, d.record.Backlog),
			Cause: cause, Replica: replica.Address, Replaced: replaced,
		})
	}
	slices.SortStableFunc(all, func(a, b cluster.Unrecovered) int { return a.Since.Compare(b.Since) })
	return all
}

// departures returns the unregistered data directories that may have held messages.
//
// An absence cannot be committed if the same fault ends the quorum. The replication record is then the
// only trace of the primary.
func departures(v *fsm.View, roster Roster, missing []cluster.Absence) (all []departure) {
	absent := make(map[string]bool)
	for _, a := range missing {
		if a.ID != "" {
			absent[a.ID] = true
			all = append(all, departure{Absence: a, record: stored.Load(v, a.ID)})
		}
	}

	for s := range v.ReplicaSets() {
		if absent[s.Primary.Id] || roster.Has(s.Primary.Id, s.Primary.Address) {
			continue
		}
		c := stored.Load(v, s.Primary.Id)
		if !replicates(c) || exitedEmpty(v, c) {
			continue
		}
		a := cluster.Absence{NSQD: c.Primary.Address, ID: c.Primary.ID, Since: c.Changed}
		if c.FailedOver() {
			a.Since = c.Failover.At
		}
		all = append(all, departure{Absence: a, record: c})
	}
	return all
}

// replicates reports whether c names a copy that is in use. Other records may be out of date, because
// a primary with --copies=1 does not maintain them.
func replicates(c replicaset.Config) bool {
	return c.State != replicaset.Single && len(c.Holders()) > 0
}

// exitedEmpty reports whether the primary of c has announced an exit without messages.
func exitedEmpty(v *fsm.View, c replicaset.Config) bool {
	return (c.Stopped && c.Backlog == 0) || v.Exited(c.Instance)
}

// cause returns why messages of d may be lost, and the replica concerned. The cause is empty if no loss is
// to be reported. replaced tells whether another data directory has taken the address of d.
func (d departure) cause(v *fsm.View, roster Roster, replaced bool) (cluster.LossCause, replicaset.Member) {
	c := d.record
	switch {
	case c.FailedOver():
		return failoverCause(v, roster, c.Failover), c.Failover.By
	case !replicates(c):
		return cluster.NoReplica, replicaset.Member{}
	}

	replica := c.Holders()[0]
	onlyFormer := c.Replica.ID == "" && c.Joining.ID == "" // as after replicaset.Missing
	switch {
	case !roster.Has(replica.ID, replica.Address):
		return cluster.ReplicaMissing, replica
	case c.State != replicaset.InSync && replaced, onlyFormer:
		return cluster.ReplicaIncomplete, replica
	}
	return "", replica // the replica reports its copy until the failover, or proposes replicaset.Missing
}

// failoverCause returns why messages may be lost despite the failover f, or "".
func failoverCause(v *fsm.View, roster Roster, f replicaset.Failover) cluster.LossCause {
	switch {
	case f.Completeness == replicaset.Incomplete:
		return cluster.ReplicaIncomplete
	case f.Completeness != replicaset.Complete:
		return cluster.ReplicaUnverified
	case f.Replicated, f.Imported && f.Messages == 0, roster.Has(f.By.ID, f.By.Address):
		return ""
	}

	// The replica had the only copy when it last reported its progress.
	heir := stored.Load(v, f.By.ID)
	retired := exitedEmpty(v, heir) || (heir.FailedOver() && heir.Failover.HandedOver)
	if f.Imported && retired {
		return ""
	}
	return cluster.ReplicaMissing
}
