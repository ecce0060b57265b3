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
// message. It is synced before such a message is used, so it is correct after any crash.
type ReadMark struct {
	// Read-only.
	fs   datadir.FS
	path string
	ids  *Generator

	enabled atomic.Bool // the file is kept up to date

	writing iolock.Mutex // guards the following fields, and is held while the file is written
	exists  bool
	highest uint64 // number that the file must cover
	saved   uint64 // number in the file
	lead    uint64 // how far saved was ahead of highest, so that most reads need no write
	savedAt time.Time
}

// readMarkFile is the content of NAME.read.dat.
type readMarkFile struct {
	Format int    `json:"format"`
	Number uint64 `json:"number"`
}

// NewReadMark returns a disabled ReadMark. If its file may exist, Load must precede all other calls.
func NewReadMark(fsys datadir.FS, path string, ids *Generator) *ReadMark {
	return &ReadMark{fs: fsys, path: path, ids: ids}
}

// Enable makes Cover keep the file up to date.
func (r *ReadMark) Enable() { r.enabled.Store(true) }

// Load returns the number in the file, or 0 if there is no file. An unreadable file covers all existing
// messages. New messages get higher numbers.
func (r *ReadMark) Load() uint64 {
	text, err := datadir.ReadFile(r.fs, r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0
	}
	var file readMarkFile
	if json.Unmarshal(text, &file) != nil || file.Format != readMarkFormat || file.Number != idset.Number(file.Number) {
		file.Number = r.ids.Take(time.Now(), 1)
	}
	r.ids.SkipTo(file.Number)
	r.exists, r.saved = true, file.Number
	return file.Number
}

// Cover makes the file cover the number and those of all earlier calls, if the mark is enabled. The
// queue's mutex is not held.
func (r *ReadMark) Cover(number uint64) {
	r.writing.Lock()
	defer r.writing.Unlock()
	r.highest = max(r.highest, number)
	if r.highest <= r.saved || !r.enabled.Load() {
		return
	}
	if time.Since(r.savedAt) < markInterval {
		r.lead = max(min(2*r.lead, r.highest), secondOfIDs/1000)
	} else {
		r.lead = 0
	}
	r.save(max(r.highest, min(r.highest+r.lead, r.ids.Last()+secondOfIDs)))
}

// save writes the file. If that fails, it leaves an empty file, which needs no disk space, because
// consumers must continue on a full disk. r.writing is held.
func (r *ReadMark) save(number uint64) {
	text, _ := json.Marshal(readMarkFile{readMarkFormat, number}) // numbers always have an encoding
	if datadir.ReplaceFile(r.fs, r.path, text) != nil {
		datadir.WriteFile(r.fs, r.path, nil) // the disk queue reports a failing disk
	}
	r.exists, r.saved, r.savedAt = true, number, time.Now()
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
	}
}
