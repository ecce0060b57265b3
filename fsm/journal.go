package fsm

import (
	"fmt"
	"slices"

	"nsqraft/fsm/fsmpb"
)

// The journal is the audit log of administrative actions and cluster events. A notice is a
// silence: it marks a problem as acknowledged. The registry stores both as opaque bytes.

// Maximum lengths of the parts of a note, in bytes. Decode rejects longer values.
const (
	MaxNoteID = 512     // the ID of an entry or a notice
	MaxEntry  = 4 << 10 // the text of an entry
	MaxNotice = 1 << 10 // the text of a notice
)

// The registry keeps the newest entries and notices within these bounds.
const (
	maxJournalEntries = 2000
	maxJournalBytes   = 2 << 20 // total size of the entries' IDs and texts
	maxNotices        = 1000
)

// A Note is an audit log entry or a notice.
type Note struct {
	Index uint64 // index of the log entry that wrote the note
	ID    string // chosen by the author; for a notice, the ID of the problem
	Text  []byte // never empty
}

// Journal returns the audit log entries, oldest first.
func (v *View) Journal() []Note { return v.journal }

// JournalChanged returns the index of the newest audit log entry, or 0 if there is none.
func (v *View) JournalChanged() uint64 {
	if len(v.journal) == 0 {
		return 0
	}
	return v.journal[len(v.journal)-1].Index
}

// Notices returns the notice of each acknowledged problem, oldest first.
func (v *View) Notices() []Note { return v.notices }

// NoticesChanged returns the index at which the notices last changed. After a Restore it
// is that of the snapshot.
func (v *View) NoticesChanged() uint64 { return v.noticesChanged }

func (r *Registry) record(rec *fsmpb.Record) Result {
	if noteIndex(r.journal, rec.GetId()) >= 0 {
		return ResultOK
	}
	r.journal = r.appendNote(r.journal, entryNote, rec.GetId(), rec.GetEntry())
	r.journalBytes += r.journal[len(r.journal)-1].size()
	for len(r.journal) > maxJournalEntries || r.journalBytes > maxJournalBytes {
		r.journalBytes -= r.journal[0].size()
		r.journal = r.evictOldestNote(r.journal, entryNote)
	}
	return ResultOK
}

func (r *Registry) acknowledge(a *fsmpb.Acknowledge) Result {
	if i := noteIndex(r.notices, a.GetProblem()); i >= 0 {
		r.facts -= r.notices[i].fact(noticeNote)
		r.notices = slices.Delete(slices.Clone(r.notices), i, i+1)
		r.noticesChanged = r.index
	}
	if len(a.GetNotice()) == 0 {
		return ResultOK
	}
	r.notices = r.appendNote(r.notices, noticeNote, a.GetProblem(), a.GetNotice())
	r.noticesChanged = r.index
	if len(r.notices) > maxNotices {
		r.notices = r.evictOldestNote(r.notices, noticeNote)
	}
	return ResultOK
}

// The kinds of notes, which distinguish their facts in the hash.
const (
	entryNote  = 'j'
	noticeNote = 'n'
)

// appendNote appends a note and updates the hash. Appending in place is safe, because published
// Views have a shorter slice.
func (r *Registry) appendNote(notes []Note, kind byte, id string, text []byte) []Note {
	n := Note{r.index, id, text}
	r.facts += n.fact(kind)
	return append(notes, n)
}

func (r *Registry) evictOldestNote(notes []Note, kind byte) []Note {
	r.facts -= notes[0].fact(kind)
	return notes[1:]
}

// noteIndex returns the position of the note with that ID, or -1.
func noteIndex(notes []Note, id string) int {
	return slices.IndexFunc(notes, func(n Note) bool { return n.ID == id })
}

func (n *Note) size() int { return len(n.ID) + len(n.Text) }

// checkNote validates the length of id, and that text has at most maxText bytes.
func checkNote(id string, text []byte, maxText int) error {
	switch {
	case id == "" || len(id) > MaxNoteID:
		return fmt.Errorf("note ID has an invalid length (%d bytes)", len(id))
	case len(text) > maxText:
		return fmt.Errorf("note %q has %d bytes, more than %d", id, len(text), maxText)
	}
	return nil
}

func noteRecords(notes []Note) []*fsmpb.SnapshotNote {
	var records []*fsmpb.SnapshotNote
	for _, n := range notes {
		records = append(records, &fsmpb.SnapshotNote{Index: n.Index, Id: n.ID, Text: n.Text})
	}
	return records
}

// addNotes fills the journal and the notices.
func (r *restorer) addNotes(rec *fsmpb.SnapshotTrailer) (err error) {
	if r.journal, err = r.notesOf(rec.GetJournal(), entryNote, maxJournalEntries, MaxEntry); err != nil {
		return fmt.Errorf("audit log: %w", err)
	}
	for _, n := range r.journal {
		r.journalBytes += n.size()
	}
	if r.journalBytes > maxJournalBytes {
		return fmt.Errorf("audit log: %d bytes, more than %d", r.journalBytes, maxJournalBytes)
	}
	if r.notices, err = r.notesOf(rec.GetNotices(), noticeNote, maxNotices, MaxNotice); err != nil {
		return fmt.Errorf("silences: %w", err)
	}
	r.noticesChanged = r.index
	return nil
}

// notesOf converts the records of the audit log or of the notices, and adds them to the hash as notes of
// the given kind. It rejects a list that the registry cannot have written: there are at most maxCount
// notes, oldest first, each with a unique ID and 1 to maxText bytes of text.
func (r *restorer) notesOf(records []*fsmpb.SnapshotNote, kind byte, maxCount, maxText int) ([]Note, error) {
	// Snapshots have had notes since version 3.
	if len(records) > maxCount || (len(records) > 0 && r.version < 3) {
		return nil, fmt.Errorf("too many notes (%d) for a snapshot of version %d", len(records), r.version)
	}
	var notes []Note
	seen := make(map[string]bool, len(records))
	last := uint64(0)
	for _, rec := range records {
		n := Note{rec.GetIndex(), rec.GetId(), rec.GetText()}
		if err := checkNote(n.ID, n.Text, maxText); err != nil {
			return nil, err
		}
		validIndex := last <= n.Index && n.Index <= r.index // one log entry can write several notes
		if seen[n.ID] || len(n.Text) == 0 || !validIndex {
			return nil, fmt.Errorf("note %q at index %d is duplicated, empty, out of order or newer than the snapshot", n.ID, n.Index)
		}
		seen[n.ID] = true
		last = n.Index
		notes = append(notes, n)
		r.facts += n.fact(kind)
	}
	return notes, nil
}
