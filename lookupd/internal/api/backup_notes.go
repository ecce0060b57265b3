package api

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/lookupd/internal/presence"
)

// Most audit log entries are events, which readers order by their timestamps. Absences and
// losses are state: the last entry about a subject is the valid one. A restore
// can only append, so it must not put old state behind newer state.

// stateSubject returns a key that is equal for entries that supersede each other, or "" for
// an event.
func stateSubject(n fsm.Note) string {
	if strings.HasSuffix(n.ID, presence.History) {
		return ""
	}
	var state struct {
		NSQD string `json:"nsqd"`
	}
	for _, prefix := range []string{cluster.AbsencePrefix, cluster.LossPrefix} {
		if strings.HasPrefix(n.ID, prefix) && json.Unmarshal(n.Text, &state) == nil {
			return prefix + state.NSQD
		}
	}
	return ""
}

// restoredID returns the ID under which an entry is restored. A renewed entry loses the log
// indexes in its ID, which would rank it above newer entries of a younger cluster.
func restoredID(id string) string {
	if strings.HasSuffix(id, presence.History) {
		return id
	}
	base, _, renewed := strings.Cut(id, cluster.Renewed)
	if renewed {
		return base + cluster.Renewed
	}
	return id
}

// restorableJournal returns the audit log of backup. It marks the absences and losses that backup has
// imported as history, so that they do not revive an incident, and omits them if current has them.
func restorableJournal(current, backup *fsm.View) (entries []fsm.Note) {
	base := func(id string) string {
		id, _, _ = strings.Cut(id, cluster.Renewed)
		return id
	}
	present := make(map[string]bool)
	for _, n := range current.Journal() {
		present[base(n.ID)] = true
	}
	for _, n := range backup.Journal() {
		incident := strings.HasPrefix(n.ID, cluster.AbsencePrefix) || strings.HasPrefix(n.ID, cluster.LossPrefix)
		if incident && presence.FirstIndex(n) <= backup.ImportedThrough() {
			if present[base(n.ID)] || len(base(n.ID)+presence.History) > fsm.MaxNoteID {
				continue
			}
			n.ID = base(n.ID) + presence.History
		}
		entries = append(entries, n)
	}
	return entries
}

// journalIDs returns the IDs of the audit log entries of v.
func journalIDs(v *fsm.View) map[string]bool {
	ids := make(map[string]bool)
	for _, n := range v.Journal() {
		ids[n.ID] = true
	}
	return ids
}

// unpausedSince returns the topics ("topic") and channels ("topic/channel") whose last pause or unpause
// in the audit log of current is an unpause that backup does not have.
func unpausedSince(current, backup *fsm.View) map[string]bool {
	older := journalIDs(backup)
	unpaused := make(map[string]bool)
	last := make(map[string]time.Time)
	for _, n := range current.Journal() {
		var e cluster.Event
		if json.Unmarshal(n.Text, &e) != nil {
			continue
		}
		queue := strings.TrimSuffix(e.Topic+"/"+e.Channel, "/")
		verb, _, _ := strings.Cut(e.Action, "_")
		if (verb == "pause" || verb == "unpause") && !e.At.Before(last[queue]) {
			last[queue] = e.At
			unpaused[queue] = verb == "unpause" && !older[n.ID]
		}
	}
	return unpaused
}

// mergeJournal returns the entries of backup to append to the audit log of current, and the
// number of other entries that current lacks. Those are superseded or do not fit.
func mergeJournal(current *fsm.View, backup []fsm.Note) (entries []fsm.Note, skipped int) {
	position := make(map[string]int, len(backup))
	for i, n := range slices.Backward(backup) {
		position[restoredID(n.ID)] = i
	}

	present := make(map[string]bool)
	latest := make(map[string]int) // by subject: the position in backup of current's last entry
	for _, n := range current.Journal() {
		id := restoredID(n.ID)
		i, ok := position[id]
		if !ok {
			// An entry that the backup lacks counts as newer than all of the backup.
			i = len(backup)
		}
		present[id] = true
		latest[stateSubject(n)] = i
	}

	newest := make(map[string]uint64) // by subject: the highest FirstIndex so far
	for i, n := range backup {
		id := restoredID(n.ID)
		subject := stateSubject(n)
		first := presence.FirstIndex(n)
		switch {
		case present[id]:
		case subject != "" && (i < latest[subject] || first < newest[subject]): // newer state would be overridden
			skipped++
		default:
			present[id] = true
			entries = append(entries, fsm.Note{ID: id, Text: n.Text})
		}
		newest[subject] = max(newest[subject], first)
	}

	fitting := fitJournal(current, entries)
	return fitting, skipped + len(entries) - len(fitting)
}

// fitJournal returns the entries that can be appended without evicting any, in their order.
// It prefers state to events, and newer entries to older ones.
func fitJournal(current *fsm.View, entries []fsm.Note) []fsm.Note {
	count, bytes := current.JournalCapacity()
	fits := make(map[string]bool)
	for _, state := range []bool{true, false} {
		for _, n := range slices.Backward(entries) {
			if (stateSubject(n) != "") == state {
				count, bytes = count-1, bytes-len(n.ID)-len(n.Text)
				fits[n.ID] = count >= 0 && bytes >= 0
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(entries), func(n fsm.Note) bool { return !fits[n.ID] })
}

// mergeNotices returns the notices of backup to add to current, and the number of other notices
// that current lacks. A cluster that still has notices gets none from its own backup, because
// the missing ones were withdrawn.
func mergeNotices(current *fsm.View, backup []fsm.Note, otherCluster bool) (notices []fsm.Note, skipped int) {
	present := make(map[string]bool)
	for _, n := range current.Notices() {
		present[n.ID] = true
	}
	notices = slices.DeleteFunc(slices.Clone(backup), func(n fsm.Note) bool { return present[n.ID] })
	if !otherCluster && len(present) > 0 {
		return nil, len(notices)
	}
	skipped = max(0, len(notices)-current.NoticeCapacity())
	return notices[skipped:], skipped
}
