package deferral

import (
	"cmp"
	"slices"
	"time"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/protocol"
)

// A Deadline is the time before which a message must not be delivered.
type Deadline struct {
	ID    protocol.MessageID
	Until int64 // 0 keeps the message's present deadline, if it has one
}

// Append writes the deadlines, and then calls put, which appends one record for each of them to the queue, or
// none if it fails. A crash therefore leaves no record without its deadline. Append modifies the slice.
func (t *Table) Append(deadlines []Deadline, put func() error) (err error) {
	if len(deadlines) == 0 {
		return put()
	}
	t.appending.RLock()
	defer t.appending.RUnlock()

	counted, entries := t.beginAppend(deadlines)
	defer func() { t.endAppend(counted, err == nil) }()

	if len(entries) > 0 {
		t.writing.Lock()
		err = t.write(entries)
		t.writing.Unlock()
	}
	if err != nil {
		return err
	}
	return put()
}

// beginAppend counts the records that have a deadline. It returns them, and the entries for the file.
func (t *Table) beginAppend(deadlines []Deadline) (counted []Deadline, entries []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.appends++

	counted = deadlines[:0]
	for _, d := range deadlines {
		e := t.updateLocked(idset.Key(d.ID), func(e entry) entry {
			e.until = cmp.Or(d.Until, e.until)
			e.unread++
			return e
		})
		if e.until != 0 {
			counted = append(counted, d)
		}
		if d.Until != 0 {
			entries = appendEntry(entries, d.ID, d.Until)
		}
	}
	return counted, entries
}

func (t *Table) endAppend(counted []Deadline, written bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.appends--
	if written {
		return
	}
	for _, d := range counted {
		t.updateLocked(idset.Key(d.ID), func(e entry) entry {
			e.unread = max(0, e.unread-1)
			return e
		})
	}
}

// write adds entries to the file, whose deadlines the table already has. t.writing is held.
func (t *Table) write(entries []byte) error {
	return t.spend(int64(len(entries)), func() error {
		if t.file.appendable(t.needed()) {
			return t.file.append(entries)
		}
		all, _ := t.encode()
		return t.file.restart(all)
	})
}

// ResumeFile lets Append continue the present file instead of rewriting it, which requires an fsync. It is the
// last resort of a shutdown on a failing disk, because those deadlines may reach only the page cache.
func (t *Table) ResumeFile() error {
	t.writing.Lock()
	defer t.writing.Unlock()
	return t.file.resume()
}

// BeginSync precedes a sync of the queue's finishes. A crash can undo a finish until then, so the file keeps the
// deadline of such a record. The caller calls durable if the sync has succeeded, before the next BeginSync.
func (t *Table) BeginSync() (durable func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.syncing, t.ended = append(t.syncing, t.ended...), nil
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.syncing = nil
	}
}

// needed returns the number of entries that the file must have.
func (t *Table) needed() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entries.len() + (len(t.syncing)+len(t.ended))/EntrySize
}

// encode returns the entries that the file must have, and the latest deadline.
func (t *Table) encode() (entries []byte, latest int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entries = make([]byte, 0, t.entries.len()*EntrySize+len(t.syncing)+len(t.ended))
	entries = append(append(entries, t.syncing...), t.ended...)
	for key, e := range t.entries.all() {
		entries = appendEntry(entries, idset.ID(key), e.until)
		latest = max(latest, e.until)
	}
	return entries, latest
}

// Flush durably stores the changes of Hurry. After an error, the next call tries again.
func (t *Table) Flush() error {
	t.writing.Lock()
	defer t.writing.Unlock()

	t.mu.Lock()
	var entries []byte
	for _, key := range t.unsaved {
		entries = appendEntry(entries, idset.ID(key), t.entries.get(key).until)
	}
	t.mu.Unlock()
	if entries == nil {
		return nil
	}

	if err := t.write(entries); err != nil {
		return err
	}
	if err := t.file.sync(); err != nil {
		return err
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.unsaved = slices.Clone(t.unsaved[len(entries)/EntrySize:])
	return nil
}

// Empty calls drop, which removes all records from the queue. An error of drop means that a crash may bring them
// back, so the file then stays.
func (t *Table) Empty(drop func() error) error {
	t.appending.Lock()
	defer t.appending.Unlock()
	err := drop() // before t.writing is taken, because it may wait for a caller of Flush

	t.writing.Lock()
	defer t.writing.Unlock()
	t.mu.Lock()
	t.entries, t.unread = entries{}, 0
	t.recounting = false
	t.storedAs, t.unsaved = nil, nil
	t.ended, t.syncing = nil, nil
	clear(t.due)
	t.mu.Unlock()

	if err == nil {
		t.file.replace(nil) // the next start would drop the entries of a remaining file
	}
	return err
}

// Close rewrites and closes the file. final has the current deadlines of messages that keep their records.
func (t *Table) Close(final []Deadline) error {
	t.Append(final, func() error { return nil }) // saves them if the disk has no space for a second file

	t.writing.Lock()
	defer t.writing.Unlock()
	t.mu.Lock()
	t.unsaved = nil
	mayReturn := len(t.syncing)+len(t.ended) > 0 // see BeginSync
	t.mu.Unlock()

	entries, latest := t.encode()
	if latest > time.Now().UnixNano() {
		return t.spend(int64(len(entries)), func() error { return t.file.replace(entries) })
	}

	// Past deadlines affect only the reported delay, so a full disk may lose them. The old file stays if the next
	// start may find records whose finishes were not stored.
	if t.file.replace(entries) == nil || mayReturn {
		return nil
	}
	return t.file.replace(nil)
}

// CheckFile returns an error if the file cannot be found. It exists throughout a recount.
func (t *Table) CheckFile() error {
	_, err := t.file.fs.Stat(t.file.path)
	return err
}
