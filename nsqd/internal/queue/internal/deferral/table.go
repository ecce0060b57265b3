package deferral

import (
	"sync"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/protocol"
)

// A Table holds the deadlines of one disk queue. It is safe for concurrent use. Only Append, Empty, Flush,
// ResumeFile, CheckFile and Close do I/O or wait for it.
type Table struct {
	spend Spender // read-only

	// The locks are acquired in the order of their declaration.
	appending iolock.RWMutex // read-locked by Append, so that Empty drops a record with its deadline or not at all
	writing   iolock.Mutex   // guards file
	file      file

	mu         sync.Mutex
	entries    entries
	unread     int64             // records of all entries
	due        map[int64]int64   // unread records by the Unix second of their deadline; past seconds may be missing
	appends    int               // calls of Append whose records are counted, but may not be in the queue yet
	recounting bool              // the queue may have uncounted records
	storedAs   map[uint64]uint64 // the key in the held record of a renamed message
	ended      []byte            // the entries of future deadlines that have ended; see BeginSync
	syncing    []byte            // the same from before the last BeginSync
	unsaved    []uint64          // keys of the deadlines that Flush must write
}

// A Spender calls write, which needs about size bytes. It may free disk space and call write again.
type Spender func(size int64, write func() error) error

// Open loads the file at path, which need not exist. If it has deadlines, a recount begins.
func Open(fsys datadir.FS, path string, spend Spender) (*Table, error) {
	t := &Table{spend: spend, file: file{fs: fsys, path: path}, due: make(map[int64]int64)}
	err := t.file.load(func(key uint64, until int64) {
		t.updateLocked(key, func(entry) entry { return entry{until, records{unread: 1, presumed: true}} })
	})
	if err != nil {
		return nil, err
	}
	t.recounting = t.entries.len() > 0
	return t, nil
}

// updateLocked changes the entry of a key, and returns the new one. It is the only function that ends the
// deadline of a single message.
func (t *Table) updateLocked(key uint64, change func(entry) entry) entry {
	old := t.entries.get(key)
	e := change(old)
	if e.until == 0 || (e.unread+e.held == 0 && !t.recounting) {
		e = entry{}
	}
	if e != old {
		t.entries.set(key, e)
		t.countLocked(e.until, int64(e.unread))
		t.countLocked(old.until, -int64(old.unread))
	}
	return e
}

func (t *Table) update(id protocol.MessageID, change func(entry) entry) entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.updateLocked(idset.Key(id), change)
}

// updateAllLocked is update for all entries. It may call change twice for one entry.
func (t *Table) updateAllLocked(change func(entry) entry) {
	var keys []uint64
	for key, e := range t.entries.all() {
		if change(e) != e || e.unread+e.held == 0 {
			keys = append(keys, key)
		}
	}
	for _, key := range keys {
		t.updateLocked(key, change)
	}
}

// countLocked adds n unread records with the given deadline to the totals.
func (t *Table) countLocked(until, n int64) {
	if n == 0 {
		return
	}
	t.unread += n
	if second := until / 1e9; t.due[second]+n > 0 {
		t.due[second] += n
	} else {
		delete(t.due, second)
	}
}

// Read reports that a record was read from the queue, and returns the deadline of its message. Unless that is 0,
// the record is now held, and the caller must call Release when it is finished.
func (t *Table) Read(id protocol.MessageID) (until int64) {
	return t.update(id, func(e entry) entry {
		e.unread = max(0, e.unread-1) // the record may be older than the deadline
		e.presumed = false
		e.held++
		return e
	}).until
}

// Release reports that a held record is finished, replaced or damaged.
func (t *Table) Release(id protocol.MessageID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.releaseLocked(idset.Key(id))
}

func (t *Table) releaseLocked(key uint64) {
	var until int64
	left := t.updateLocked(key, func(e entry) entry {
		until = e.until
		e.held = max(0, e.held-1) // the queue may have been emptied
		return e
	})
	if left.unread+left.held == 0 && until > time.Now().UnixNano() {
		t.ended = appendEntry(t.ended, idset.ID(key), until)
	}

	if stored, renamed := t.storedAs[key]; renamed {
		delete(t.storedAs, key)
		t.releaseLocked(stored)
	}
}

// Rename reports that the message of a held record has received an unused ID. The record keeps the old ID, so
// both have the deadline until Release is called with the new one.
func (t *Table) Rename(from, to protocol.MessageID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	until := t.entries.get(idset.Key(from)).until
	t.updateLocked(idset.Key(to), func(entry) entry { return entry{until, records{held: 1}} })
	if t.storedAs == nil {
		t.storedAs = make(map[uint64]uint64)
	}
	t.storedAs[idset.Key(to)] = idset.Key(from)
}

// Park sets the deadline of a message whose record was read, and marks it as parked. held states whether the
// record is already held; afterwards it is. The file receives the deadline when it is next rewritten.
func (t *Table) Park(id protocol.MessageID, until int64, held bool) {
	t.update(id, func(e entry) entry {
		e.until = until
		e.parked = true
		if !held {
			e.held++
		}
		return e
	})
}

// Unpark removes the mark of Park, and returns the deadline. The record stays held.
func (t *Table) Unpark(id protocol.MessageID) (until int64) {
	return t.update(id, func(e entry) entry {
		e.parked = false
		return e
	}).until
}

// Hurry moves a later deadline to now. Flush stores the change.
func (t *Table) Hurry(id protocol.MessageID, now int64) {
	t.update(id, func(e entry) entry {
		if e.until > now {
			e.until = now
			t.unsaved = append(t.unsaved, idset.Key(id))
		}
		return e
	})
}

// Recounting reports whether the recount that Open has begun is incomplete. No deadline ends until then.
func (t *Table) Recounting() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.recounting
}

// Found reports an unread record that is older than the Table. Each is reported once, unless it is read first.
func (t *Table) Found(id protocol.MessageID) {
	t.update(id, func(e entry) entry {
		if t.recounting && !e.presumed {
			e.unread++
		}
		e.presumed = false
		return e
	})
}

// EndRecount reports that all records that are older than the Table were passed to Found or Read.
func (t *Table) EndRecount() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.recounting = false
	t.updateAllLocked(func(e entry) entry {
		if e.presumed {
			e.unread, e.presumed = e.unread-1, false
		}
		return e
	})
}

// ForgetSkipped stops counting the unread records if depth returns 0, because the queue has then skipped them as
// damaged. depth must not block. All records that the queue has returned must have been passed to Read.
func (t *Table) ForgetSkipped(depth func() int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.unread == 0 || t.appends > 0 || depth() > 0 {
		return
	}
	t.updateAllLocked(func(e entry) entry {
		e.unread, e.presumed = 0, false
		return e
	})
}

// Len returns the number of deadlines.
func (t *Table) Len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entries.len()
}

func (t *Table) get(id protocol.MessageID) entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.entries.get(idset.Key(id))
}

// Of returns the deadline of a message, which may have passed, or 0 if it has none.
func (t *Table) Of(id protocol.MessageID) int64 { return t.get(id).until }

// IsParked reports whether the message has the mark of Park.
func (t *Table) IsParked(id protocol.MessageID) bool { return t.get(id).parked }

// UnreadAfter returns how many unread records are deferred beyond now, with a resolution of one second.
func (t *Table) UnreadAfter(now int64) (n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for second, records := range t.due {
		if second <= now/1e9 {
			delete(t.due, second)
			continue
		}
		n += records
	}
	return n
}

// Held returns the number of held records, and of the parked ones among them. It visits all deadlines.
func (t *Table) Held() (held, parked int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range t.entries.all() {
		held += int(e.held)
		if e.parked {
			parked++
		}
	}
	return held - len(t.storedAs), parked
}
