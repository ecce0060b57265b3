package queue

import (
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/queue/internal/keymap"
)

// deadlines stores the deferral deadlines of the messages in a disk queue, whose format has no
// field for them. Upstream nsqd ignores this file and delivers deferred messages immediately after
// a restart.
//
// Each record in the file holds a message ID and a time (int64, Unix nanoseconds). A message
// without a record is not deferred. A record without a message is harmless, and is dropped when the
// file is rewritten.
type deadlines struct {
	// Read-only.
	fs      datadir.FS
	path    string
	reserve *reserve // may be nil

	mu     sync.Mutex
	byID   keymap.Map      // deadlines in Unix nanoseconds; negated while the message is parked
	unread map[int64]int64 // number of unread messages that are due in each Unix second

	// writing is held while the file is written, and is acquired before mu. Lookups do not need it.
	writing iolock.Mutex
	file    datadir.File // opened for the first record
	records int          // in file
}

// deadlinesSuffix follows the name of the queue in the name of the file.
const deadlinesSuffix = ".deferred.dat"

const deadlineSize = len(MessageID{}) + 8

// maxObsoleteDeadlines is the number of obsolete records that the file may hold before it is rewritten.
const maxObsoleteDeadlines = 4096

// loadDeadlines is the number of records that openDeadlines reads at a time.
const loadDeadlines = 2048

func openDeadlines(fsys datadir.FS, path string) (*deadlines, error) {
	d := &deadlines{fs: fsys, path: path, unread: make(map[int64]int64)}
	f, err := fsys.OpenFile(path, os.O_RDONLY)
	if errors.Is(err, fs.ErrNotExist) {
		return d, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	for buffer := make([]byte, loadDeadlines*deadlineSize); err == nil; {
		var n int
		n, err = io.ReadFull(f, buffer)
		d.load(buffer[:n])
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	d.countUnread()
	return d, nil
}

// load adds records of the file. A partial record at the end was left by a crash, and its message was not
// acknowledged. d is not in use yet.
func (d *deadlines) load(records []byte) {
	for ; len(records) >= deadlineSize; records = records[deadlineSize:] {
		if key, ok := idset.Parse((*[16]byte)(records)); ok { // otherwise no message has this ID
			d.byID.Set(key, max(0, int64(binary.BigEndian.Uint64(records[len(MessageID{}):]))))
		}
	}
}

// countUnread counts all messages as unread. d is not in use yet.
func (d *deadlines) countUnread() {
	var second, run int64 // neighbours are mostly due in the same second, and then share one update of the map
	for _, until := range d.byID.All() {
		if until/1e9 != second && run > 0 {
			d.unread[second] += run
			run = 0
		}
		second, run = until/1e9, run+1
	}
	if run > 0 {
		d.unread[second] += run
	}
}

// add records the deadlines of the batch's deferred messages, in memory and in the file.
func (d *deadlines) add(batch []chunk) error {
	var records []byte
	for _, p := range batch {
		if m := p.single; m != nil && m.notBefore != 0 {
			records = appendDeadline(records, m.ID, m.notBefore)
		}
	}
	if records == nil {
		return nil
	}
	d.mu.Lock()
	for _, p := range batch {
		if m := p.single; m != nil && m.notBefore != 0 {
			if key := idset.Key(m.ID); d.byID.Get(key) < 0 {
				d.byID.Set(key, -m.notBefore)
			} else {
				d.byID.Set(key, m.notBefore)
			}
			d.unread[m.notBefore/1e9]++
		}
	}
	d.mu.Unlock()
	d.writing.Lock()
	defer d.writing.Unlock()
	return d.reserve.spend(int64(len(records)), func() error { return d.append(records) })
}

// replace is like add, but also drops the deadlines of those messages that are no longer deferred.
func (d *deadlines) replace(messages []*Message) error {
	for _, m := range messages {
		if m.notBefore == 0 {
			d.take(m.ID)
		}
	}
	return d.add(singles(messages))
}

func appendDeadline(b []byte, id MessageID, until int64) []byte {
	return binary.BigEndian.AppendUint64(append(b, id[:]...), uint64(until))
}

// append appends records to the file, or rewrites the file if it is not open or has too many
// obsolete records. d.writing is held.
func (d *deadlines) append(records []byte) error {
	if d.file == nil || d.records > 2*d.len()+maxObsoleteDeadlines {
		if err := d.rewrite(); err != nil { // includes these records, which are already in byID
			return err
		}
		f, err := d.fs.OpenFile(d.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE)
		if err != nil {
			return err
		}
		d.file = f
		return d.fs.SyncDir(filepath.Dir(d.path))
	}
	if _, err := d.file.Write(records); err != nil {
		// A partial record would make all later ones unreadable. Closing the file makes the next
		// append rewrite it.
		d.file.Close()
		d.file = nil
		return err
	}
	d.records += len(records) / deadlineSize
	return nil
}

// rewrite replaces the file with one that holds only the current deadlines, or removes it if there
// are none. d.writing is held.
func (d *deadlines) rewrite() error {
	if d.file != nil {
		d.file.Close() // an error does not matter, because the content is rewritten
		d.file = nil
	}
	d.mu.Lock()
	records := make([]byte, 0, d.byID.Len()*deadlineSize)
	for key, until := range d.byID.All() {
		records = appendDeadline(records, idset.ID(key), max(until, -until))
	}
	d.mu.Unlock()
	d.records = len(records) / deadlineSize
	if len(records) > 0 {
		return datadir.ReplaceFile(d.fs, d.path, records)
	}
	if err := d.fs.Remove(d.path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (d *deadlines) len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.byID.Len()
}

// of returns the deadline of a message in Unix nanoseconds, or 0 if it is not deferred.
func (d *deadlines) of(id MessageID) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.getLocked(id)
}

// getLocked is of with mu held.
func (d *deadlines) getLocked(id MessageID) int64 {
	until := d.byID.Get(idset.Key(id))
	return max(until, -until)
}

// park sets the deadline of a message, and marks the message as parked. The file receives the deadline
// when it is next rewritten.
func (d *deadlines) park(id MessageID, until int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.byID.Set(idset.Key(id), -until)
}

// unpark is like of, but also removes the mark that park has set.
func (d *deadlines) unpark(id MessageID) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	until := d.getLocked(id)
	d.byID.Set(idset.Key(id), until)
	return until
}

// isParked reports whether the message has the mark that park sets.
func (d *deadlines) isParked(id MessageID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.byID.Get(idset.Key(id)) < 0
}

// read is like of, but also stops counting the message as unread. It is called for a message that
// was read from the disk queue or could not be written to it.
func (d *deadlines) read(id MessageID) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	until := d.getLocked(id)
	if second := until / 1e9; d.unread[second] > 1 {
		d.unread[second]--
	} else if until != 0 {
		delete(d.unread, second)
	}
	return until
}

// countAfter returns how many unread messages are deferred beyond now, in Unix nanoseconds, with a
// resolution of one second.
func (d *deadlines) countAfter(now int64) (n int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for second, messages := range d.unread {
		if second <= now/1e9 || messages == 0 {
			delete(d.unread, second)
			continue
		}
		n += messages
	}
	return n
}

// take removes and returns the deadline of a message, or 0 if it is not deferred.
func (d *deadlines) take(id MessageID) int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	until := d.getLocked(id)
	d.byID.Set(idset.Key(id), 0)
	return until
}

// dropUnlessParked removes the deadline of an unwritten message, unless it belongs to a parked one with the same ID.
func (d *deadlines) dropUnlessParked(id MessageID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if key := idset.Key(id); d.byID.Get(key) > 0 {
		d.byID.Set(key, 0)
	}
}

// clear drops all deadlines from memory.
func (d *deadlines) clear() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.byID = keymap.Map{}
	clear(d.unread)
}

// close writes the current deadlines and closes the file.
func (d *deadlines) close() error {
	d.writing.Lock()
	defer d.writing.Unlock()
	return d.reserve.spend(int64(d.len()*deadlineSize), d.rewrite)
}
