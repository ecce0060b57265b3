package fsm

import (
	"fmt"
	"slices"

	"nsqraft/fsm/fsmpb"
)

// The journal is what people did to the cluster and what was seen to happen in it. A
// notice says of a problem that somebody knows of it. The registry keeps both for those
// who write and read them, and understands neither.

// What a note may be long at most, in bytes. Decode refuses longer ones.
const (
	MaxNoteID = 512     // of entries and of notices
	MaxEntry  = 4 << 10 // the text of an entry
	MaxNotice = 1 << 10 // the text of a notice
)

// The registry keeps the newest entries and notices within these bounds.
const (
	mostEntries    = 2000
	mostEntryBytes = 2 << 20 // of their ids and texts together
	mostNotices    = 1000
)

// A Note is an entry of the journal, or a notice.
type Note struct {
	Index uint64 // of the entry of the log that wrote it
	ID    string // chosen by the author; of a notice it is the problem's
	Text  []byte // never empty
}

// Journal returns its entries, the oldest first.
func (v *View) Journal() []Note { return v.journal }

// JournalChanged returns the index at which the last entry was recorded; 0: there is none.
func (v *View) JournalChanged() uint64 {
	if len(v.journal) == 0 {
		return 0
	}
	return v.journal[len(v.journal)-1].Index
}

// JournalFading returns the index of the last entry that falls out of the journal once half of what
// it can hold is written; 0: there is none.
func (v *View) JournalFading() uint64 {
	count, size := 0, 0
	for _, n := range slices.Backward(v.journal) {
		if count, size = count+1, size+n.size(); count > mostEntries/2 || size > mostEntryBytes/2 {
			return n.Index
		}
	}
	return 0
}

// Notices returns one for each acknowledged problem, the one written first first.
func (v *View) Notices() []Note { return v.notices }

// NoticesChanged returns the index at which the notices last changed. After a Restore it
// is that of the snapshot.
func (v *View) NoticesChanged() uint64 { return v.noticesChanged }

func (r *Registry) record(rec *fsmpb.Record) Result {
	if noteOf(r.journal, rec.GetId()) >= 0 {
		return ResultOK
	}
	r.journal = r.write(r.journal, entryNote, rec.GetId(), rec.GetEntry())
	r.journalBytes += r.journal[len(r.journal)-1].size()
	for len(r.journal) > mostEntries || r.journalBytes > mostEntryBytes {
		r.journalBytes -= r.journal[0].size()
		r.journal = r.dropFirst(r.journal, entryNote)
	}
	return ResultOK
}

func (r *Registry) acknowledge(a *fsmpb.Acknowledge) Result {
	if i := noteOf(r.notices, a.GetProblem()); i >= 0 {
		r.facts -= r.notices[i].fact(noticeNote)
		r.notices = slices.Delete(slices.Clone(r.notices), i, i+1)
		r.noticesChanged = r.index
	}
	if len(a.GetNotice()) == 0 {
		return ResultOK
	}
	r.notices = r.write(r.notices, noticeNote, a.GetProblem(), a.GetNotice())
	r.noticesChanged = r.index
	if len(r.notices) > mostNotices {
		r.notices = r.dropFirst(r.notices, noticeNote)
	}
	return ResultOK
}

// The kinds of notes, as the hash tells them apart.
const (
	entryNote  = 'j'
	noticeNote = 'n'
)

// write returns notes with one more, which is behind what Views see.
func (r *Registry) write(notes []Note, kind byte, id string, text []byte) []Note {
	n := Note{r.index, id, text}
	r.facts += n.fact(kind)
	return append(notes, n)
}

func (r *Registry) dropFirst(notes []Note, kind byte) []Note {
	r.facts -= notes[0].fact(kind)
	return notes[1:]
}

// noteOf returns the place of the note with that id, -1 if there is none.
func noteOf(notes []Note, id string) int {
	return slices.IndexFunc(notes, func(n Note) bool { return n.ID == id })
}

func (n *Note) size() int { return len(n.ID) + len(n.Text) }

// checkNote returns what is wrong with a note whose text may have that many bytes.
func checkNote(id string, text []byte, longest int) error {
	switch {
	case id == "" || len(id) > MaxNoteID:
		return fmt.Errorf("note ID has an invalid length (%d bytes)", len(id))
	case len(text) > longest:
		return fmt.Errorf("note %q has %d bytes, more than %d", id, len(text), longest)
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
func (b *restorer) addNotes(rec *fsmpb.SnapshotTrailer) (err error) {
	if b.journal, err = b.notesOf(rec.GetJournal(), entryNote, mostEntries, MaxEntry); err != nil {
		return fmt.Errorf("audit log: %w", err)
	}
	for _, n := range b.journal {
		b.journalBytes += n.size()
	}
	if b.journalBytes > mostEntryBytes {
		return fmt.Errorf("audit log: %d bytes, more than %d", b.journalBytes, mostEntryBytes)
	}
	if b.notices, err = b.notesOf(rec.GetNotices(), noticeNote, mostNotices, MaxNotice); err != nil {
		return fmt.Errorf("silences: %w", err)
	}
	b.noticesChanged = b.index
	return nil
}

func (b *restorer) notesOf(records []*fsmpb.SnapshotNote, kind byte, most, longest int) ([]Note, error) {
	if len(records) > most || len(records) > 0 && b.version < 3 {
		return nil, fmt.Errorf("too many notes (%d) for a snapshot of version %d", len(records), b.version)
	}
	var notes []Note
	known := make(map[string]bool, len(records))
	last := uint64(0)
	for _, rec := range records {
		n := Note{rec.GetIndex(), rec.GetId(), rec.GetText()}
		if err := checkNote(n.ID, n.Text, longest); err != nil {
			return nil, err
		}
		if known[n.ID] || len(n.Text) == 0 || n.Index < last || n.Index > b.index {
			return nil, fmt.Errorf("note %q at index %d is duplicated, empty, out of order or newer than the snapshot", n.ID, n.Index)
		}
		known[n.ID], last = true, n.Index
		notes = append(notes, n)
		b.facts += n.fact(kind)
	}
	return notes, nil
}
