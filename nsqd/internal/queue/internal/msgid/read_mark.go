package msgid

import (
	"encoding/json"
	"errors"
	"io/fs"
	"sync/atomic"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/iolock"
)

const (
	// ReadMarkSuffix follows the name of the queue in the name of the file.
	ReadMarkSuffix = ".read.dat"
	readMarkFormat = 1

	// secondOfIDs is the approximate distance between ID numbers that were assigned a second apart.
	secondOfIDs = 1000 << idCountBits

	// markInterval is the interval that a busy queue's writes of its read mark approach.
	markInterval = 2 * time.Second
)

// A ReadMark maintains NAME.read.dat for a queue that has a size limit or a dead-letter topic. The file
// holds an ID number above which no record of the queue can belong to a delivered, finished or deleted
// message. It is durable before such a message is used, so it is correct after any crash.
type ReadMark struct {
	// Read-only.
	fs      datadir.FS
	journal datadir.Journal // fs, if it is one
	path    string
	ids     *Generator

	enabled atomic.Bool // the file is kept up to date

	writing iolock.Mutex // guards the following fields, and is held while the file is written
	exists  bool
	emptied bool   // the file is empty, which overrides the journal
	highest uint64 // number that the file must cover
	saved   uint64 // number in the file
	lead    uint64 // how far saved was ahead of highest, so that most reads need no write
	savedAt time.Time
	durable uint64                      // saved, unless that is only recorded in a journal
	await   func(datadir.Urgency) error // waits until saved is durable; nil without a journal
}

// readMarkFile is the content of NAME.read.dat.
type readMarkFile struct {
	Format int    `json:"format"`
	Number uint64 `json:"number"`
}

func encodeReadMark(number uint64) []byte {
	text, _ := json.Marshal(readMarkFile{readMarkFormat, number}) // numbers always have an encoding
	return text
}

// NewReadMark returns a disabled ReadMark. If its file may exist, Load must precede all other calls.
func NewReadMark(fsys datadir.FS, path string, ids *Generator) *ReadMark {
	journal, _ := fsys.(datadir.Journal)
	return &ReadMark{fs: fsys, journal: journal, path: path, ids: ids}
}

// Enable makes Cover keep the file up to date.
func (r *ReadMark) Enable() { r.enabled.Store(true) }

// Load returns the number in the file, or 0 if there is no file. An unreadable file covers all existing
// messages. New messages get higher numbers.
func (r *ReadMark) Load() uint64 {
	text, err := datadir.ReadLatest(r.fs, r.path)
	if info, errStat := r.fs.Stat(r.path); errStat == nil && info.Size() == 0 { // a journal may have missed that
		text = nil
		err = nil
		r.emptied = true
	}
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	var file readMarkFile
	if json.Unmarshal(text, &file) != nil || file.Format != readMarkFormat || file.Number != idset.Number(file.Number) {
		file.Number = r.ids.Take(time.Now(), 1)
	}
	r.ids.SkipTo(file.Number)
	r.exists = true
	r.saved = file.Number
	r.durable = file.Number
	return file.Number
}

// Cover raises the stored mark to at least the highest number of any call, if the mark is enabled. The
// queue's mutex is not held.
func (r *ReadMark) Cover(number uint64) {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.highest = max(r.highest, number)
	switch {
	case r.highest <= r.durable || !r.enabled.Load():
	case r.highest <= r.saved:
		r.commit(datadir.Soon) // the publish that has called Expect is about to commit
	default:
		r.advance(r.highest)
		r.commit(datadir.Now)
	}
}

// Expect precedes the write of published messages up to the number. If awaited reports that consumers will read
// them at once, the mark shares the commit of the publish. Without a journal, Expect does nothing.
func (r *ReadMark) Expect(number uint64, awaited func() bool) {
	if r.journal == nil || !r.enabled.Load() {
		return
	}
	r.writing.Lock()
	defer r.writing.Unlock()
	if number > r.saved && awaited() {
		r.advance(number)
	}
}

// advance saves the number, or a higher one if the queue is busy. r.writing is held.
func (r *ReadMark) advance(number uint64) {
	if time.Since(r.savedAt) < markInterval {
		r.lead = max(min(2*r.lead, number), secondOfIDs/1000)
	} else {
		r.lead = 0
	}
	r.save(max(number, min(number+r.lead, r.ids.Last()+secondOfIDs)))
}

// save writes the file, or records it in the journal. r.writing is held.
func (r *ReadMark) save(number uint64) {
	text := encodeReadMark(number)
	r.exists = true
	r.saved = number
	r.savedAt = time.Now()
	if r.journal != nil {
		r.await = r.journal.Record(r.path, text)
		return
	}
	r.settle(number, datadir.ReplaceFile(r.fs, r.path, text))
}

// commit waits until the journal, if there is one, has made the saved number durable. r.writing is held, but is
// released meanwhile, because the publish that will commit may need it.
func (r *ReadMark) commit(u datadir.Urgency) {
	await := r.await
	number := r.saved
	if await == nil {
		return
	}
	r.writing.Unlock()
	err := await(u)
	r.writing.Lock()
	r.settle(number, err)
}

// settle completes the write of a number. After an error, it leaves an empty file, which needs no disk space,
// because consumers must continue on a full disk. r.writing is held.
func (r *ReadMark) settle(number uint64, err error) {
	if err != nil {
		datadir.WriteFile(r.fs, r.path, nil) // the disk queue reports a failing disk
		r.emptied = true
	} else if r.emptied && r.journal != nil {
		r.emptied = r.journal.Replace(r.path, encodeReadMark(r.saved))(datadir.Now) != nil
	}
	r.durable = max(r.durable, number)
}

// Reset lowers the mark of a closed queue to the number, and removes the file if that is 0.
func (r *ReadMark) Reset(number uint64) {
	r.writing.Lock()
	defer r.writing.Unlock()
	switch {
	case number == 0 && r.exists:
		r.fs.Remove(r.path) // a remaining file only exempts some messages from the limit
	case number != r.saved:
		r.save(number)
		r.commit(datadir.Now)
	}
}
