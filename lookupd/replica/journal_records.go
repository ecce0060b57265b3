package replica

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/cluster"
)

const (
	// lossRetention is how long /cluster reports that an nsqd has lost messages.
	lossRetention = 24 * time.Hour
	// takeoverTime is the time that a replica may need after a failover to move all messages into
	// its own topics and replicate them.
	takeoverTime = 10 * time.Minute
	// maxRenewed limits the audit log entries of one kind that Renewals keeps alive. It is small
	// compared with the audit log, so that renewed entries do not evict each other.
	maxRenewed = 250
)

// A journalRecord is the latest audit log entry about one nsqd, decoded as T.
type journalRecord[T any] struct {
	note  fsm.Note
	first uint64 // log index of the original entry, before any renewal
	nsqd  string
	what  T
}

// latestRecords returns the latest audit log entry about each nsqd, among the entries whose IDs start
// with prefix, in log order. read returns the nsqd of an entry and whether the entry is still
// relevant. An nsqd whose latest entry is not relevant is omitted.
func latestRecords[T any](v *fsm.View, prefix string, read func(*T) (nsqd string, matters bool)) (all []journalRecord[T]) {
	last := make(map[string]uint64) // by nsqd
	for _, n := range v.Journal() {
		m := journalRecord[T]{note: n, first: firstIndex(&n)}
		if !strings.HasPrefix(n.ID, prefix) || json.Unmarshal(n.Text, &m.what) != nil {
			continue
		}
		matters := false
		if m.nsqd, matters = read(&m.what); m.first < last[m.nsqd] {
			continue // a renewal of an entry that was already superseded
		}
		last[m.nsqd] = m.first
		all = slices.DeleteFunc(all, func(other journalRecord[T]) bool { return other.nsqd == m.nsqd })
		if matters {
			all = append(all, m)
		}
	}
	return all
}

func firstIndex(n *fsm.Note) uint64 {
	_, indexes, _ := strings.Cut(n.ID, cluster.Renewed)
	text, _, _ := strings.Cut(indexes, "/")
	if first, err := strconv.ParseUint(text, 10, 64); err == nil {
		return first
	}
	return n.Index
}

func absences(v *fsm.View, now time.Time) []journalRecord[cluster.Absence] {
	return latestRecords(v, cluster.AbsencePrefix, func(a *cluster.Absence) (string, bool) {
		return a.NSQD, !a.Over && now.Sub(a.Since) < strayRetention
	})
}

// Absences returns the latest audit log record of each nsqd that disconnected unexpectedly within
// strayRetention before now, oldest first. Some of the nsqds may have returned.
func Absences(v *fsm.View, now time.Time) []cluster.Absence { return said(absences(v, now)) }

// losses returns the nsqds that returned with messages missing within lossRetention before now.
func losses(v *fsm.View, now time.Time) []cluster.Loss { return said(lossesIn(v, now)) }

// recentFailovers returns the message failovers within strayRetention before now. It omits a
// failover if the audit log has a later replica assignment of the same primary.
func recentFailovers(v *fsm.View, now time.Time) []journalRecord[cluster.Copy] {
	return latestRecords(v, cluster.CopyPrefix, func(c *cluster.Copy) (string, bool) { return c.ID, c.Taken && now.Sub(c.Since) < strayRetention })
}

// retainedFailovers returns the message failovers within lossRetention before now. Those whose
// primary has since returned are in returned instead: the primary has a replica again, or has
// disconnected again with newer messages.
func retainedFailovers(v *fsm.View, now time.Time) (taken, returned []cluster.Copy) {
	absent := Absences(v, now)
	for _, c := range said(recentFailovers(v, now)) {
		last := v.Copy(c.ID)
		again := slices.ContainsFunc(absent, func(a cluster.Absence) bool { return a.NSQD == c.NSQD && a.Since.After(c.Since) })
		switch {
		case now.Sub(c.Since) >= lossRetention:
		case again || last.Index > 0 && !last.Taken:
			returned = append(returned, c)
		default:
			taken = append(taken, c)
		}
	}
	return taken, returned
}

// HalfTaken returns the failovers that may be incomplete, because the replica itself disappeared
// within takeoverTime and has not returned.
func HalfTaken(v *fsm.View, now time.Time) []cluster.Copy {
	absent, back := Absences(v, now), listed(v)
	return slices.DeleteFunc(said(recentFailovers(v, now)), func(c cluster.Copy) bool {
		return back[c.Keeper] || !slices.ContainsFunc(absent, func(a cluster.Absence) bool { return a.NSQD == c.Keeper && a.Since.Sub(c.Since) < takeoverTime })
	})
}

func lossesIn(v *fsm.View, now time.Time) []journalRecord[cluster.Loss] {
	return latestRecords(v, cluster.LossPrefix, func(l *cluster.Loss) (string, bool) { return l.NSQD, now.Sub(l.Since) < lossRetention })
}

func said[T any](memories []journalRecord[T]) (all []T) {
	for _, m := range memories {
		all = append(all, m.what)
	}
	return all
}

// stillAbsent returns the Absences of nsqds that have not registered since. It includes strays,
// whose disconnect was not observed because their members had failed. It omits an nsqd whose
// completed failover has been reported for lossRetention.
func stillAbsent(v *fsm.View, now time.Time) []cluster.Absence {
	absent := Absences(v, now)
	for _, s := range v.Strays() {
		address := Announced(s.Producer)
		if now.Sub(s.Since) < strayRetention && !slices.ContainsFunc(absent, func(a cluster.Absence) bool { return a.NSQD == address }) {
			absent = append(absent, cluster.Absence{NSQD: address, Since: s.Since.UTC()})
		}
	}
	if len(absent) == 0 {
		return nil
	}
	back, half := listed(v), HalfTaken(v, now)
	told := slices.DeleteFunc(said(recentFailovers(v, now)), func(c cluster.Copy) bool { return now.Sub(c.Since) < lossRetention || slices.Contains(half, c) })
	return slices.DeleteFunc(absent, func(a cluster.Absence) bool {
		return back[a.NSQD] || slices.ContainsFunc(told, func(c cluster.Copy) bool { return c.NSQD == a.NSQD && a.Since.Before(c.Since) })
	})
}

// Registered reports whether an nsqd with the given HTTP address is registered.
func Registered(v *fsm.View, address string) bool { return listed(v)[address] }

// listed returns the HTTP addresses of all nsqds that are registered.
func listed(v *fsm.View) map[string]bool {
	all := make(map[string]bool)
	for p := range v.Producers() {
		all[Announced(p.Info)] = true
	}
	return all
}

// Renewals returns mutations that record again the audit log entries that are about to be evicted
// but still matter: absent nsqds, their failovers, and message losses. All members compute the
// same mutations.
func Renewals(v *fsm.View, now time.Time) (all []*fsmpb.Mutation) {
	fading := v.JournalFading()
	if fading == 0 {
		return nil
	}
	absent, taken := nearEviction(absences(v, now), fading), nearEviction(recentFailovers(v, now), fading)
	if len(absent)+len(taken) > 0 {
		back := listed(v)
		absent = slices.DeleteFunc(absent, func(m journalRecord[cluster.Absence]) bool { return back[m.nsqd] })
		taken = slices.DeleteFunc(taken, func(m journalRecord[cluster.Copy]) bool { return back[m.what.NSQD] })
	}
	return slices.Concat(renewals(absent), renewals(taken), renewals(nearEviction(lossesIn(v, now), fading)))
}

// nearEviction returns those of the newest maxRenewed records that were recorded at or before
// index.
func nearEviction[T any](all []journalRecord[T], index uint64) []journalRecord[T] {
	all = all[max(0, len(all)-maxRenewed):]
	return slices.DeleteFunc(all, func(m journalRecord[T]) bool { return m.note.Index > index })
}

func renewals[T any](memories []journalRecord[T]) (all []*fsmpb.Mutation) {
	for _, m := range memories {
		id, _, _ := strings.Cut(m.note.ID, cluster.Renewed)
		id += cluster.Renewed + strconv.FormatUint(m.first, 10) + "/" + strconv.FormatUint(m.note.Index, 10)
		all = append(all, fsm.Record(id, m.note.Text))
	}
	return all
}
