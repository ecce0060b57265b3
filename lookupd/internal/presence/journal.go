package presence

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
)

// nsqadmin reports absences and losses as audit log entries, which Import converts to incidents. The latest entry
// about an nsqd is the valid one.

// History is the ID suffix of a restored audit log entry whose state the backup's incidents
// supersede. Such an entry is only an event.
const History = cluster.Renewed + "history"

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
		m := journalRecord[T]{note: n, first: FirstIndex(n)}
		if !strings.HasPrefix(n.ID, prefix) || strings.HasSuffix(n.ID, History) || json.Unmarshal(n.Text, &m.what) != nil {
			continue
		}
		matters := false
		m.nsqd, matters = read(&m.what)
		if m.first < last[m.nsqd] {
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

// FirstIndex returns the log index at which n, or the entry that n renews, was recorded.
func FirstIndex(n fsm.Note) uint64 {
	_, indexes, _ := strings.Cut(n.ID, cluster.Renewed)
	text, _, _ := strings.Cut(indexes, "/")
	if first, err := strconv.ParseUint(text, 10, 64); err == nil {
		return first
	}
	return n.Index
}

// notImported removes the records that the incidents already reflect.
func notImported[T any](v *fsm.View, all []journalRecord[T]) []journalRecord[T] {
	return slices.DeleteFunc(all, func(m journalRecord[T]) bool { return m.first <= v.ImportedThrough() })
}

func newAbsenceEntries(v *fsm.View) []journalRecord[cluster.Absence] {
	return notImported(v, latestRecords(v, cluster.AbsencePrefix, func(a *cluster.Absence) (string, bool) { return a.NSQD, true }))
}

func newLossEntries(v *fsm.View) []journalRecord[cluster.Loss] {
	return notImported(v, latestRecords(v, cluster.LossPrefix, func(l *cluster.Loss) (string, bool) { return l.NSQD, true }))
}

// decoded returns the decoded entry of each record.
func decoded[T any](records []journalRecord[T]) (all []T) {
	for _, m := range records {
		all = append(all, m.what)
	}
	return all
}
