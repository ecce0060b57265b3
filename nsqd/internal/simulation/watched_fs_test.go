//go:build invariants

package simulation

import (
	"encoding/json"
	"errors"
	"path"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A watchedFS reports the events on the disk of a process that are too brief for a poll: its writes and fsyncs,
// a lack of space, and the start of a failover.
type watchedFS struct {
	datadir.FS
	p *process
}

func (fs watchedFS) OpenFile(path string, flag int) (datadir.File, error) {
	f, err := fs.FS.OpenFile(path, flag)
	if err != nil {
		return nil, err
	}
	return &watchedFile{File: f, p: fs.p}, nil
}

type watchedFile struct {
	datadir.File
	p          *process
	beginsFile atomic.Bool
}

func (f *watchedFile) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	f.noteWritten(b[:n])
	if err == nil && strings.HasPrefix(path.Base(f.Name()), "state.json") {
		f.p.host.noteCopyState(b)
	}
	return n, f.watchSpace(err)
}

func (f *watchedFile) WriteAt(b []byte, offset int64) (int, error) {
	f.beginsFile.Store(offset == 4096)
	n, err := f.File.WriteAt(b, offset)
	f.noteWritten(b[:n])
	return n, f.watchSpace(err)
}

func (f *watchedFile) noteWritten(data []byte) {
	h := f.p.host
	h.writes.add(f.Name(), h.w.ledger.noteWritten(h, data))
}

func (f *watchedFile) Allocate(offset, n int64) error {
	return f.watchSpace(f.File.Allocate(offset, n))
}

func (f *watchedFile) watchSpace(err error) error {
	f.p.host.observeSpace()
	if errors.Is(err, syscall.ENOSPC) {
		f.p.host.noteFull()
	}
	return err
}

func (f *watchedFile) Sync() error {
	wire := f.p.host.tripwire.Load()
	if wire != nil && f.p.alive.Err() == nil && wire.matches(syncCall{f.Name(), f.beginsFile.Load(), f.p.serving.Load()}) {
		select {
		case wire.tripped <- struct{}{}:
		default:
		}
	}

	w := f.p.host.w
	covered, end := f.p.host.writes.beginSync(f.Name())

	err := f.File.Sync()

	if err == nil || f.p.alive.Err() == nil { // a kill interrupts the fsync, and leaves the writes for the next one
		end()
	}
	if err == nil || errors.Is(err, simdisk.ErrEarlierWrite) {
		w.ledger.noteSynced(f.p.host, covered)
	} else if f.p.alive.Err() == nil && w.SyncEvery > 1 && strings.Contains(f.Name(), "/replicas/") {
		w.ledger.noteFailedCopies(covered)
	}
	return err
}

func (f *watchedFile) SyncData() error { return f.Sync() }

// noteCopyState examines the state.json of a copy. A holder writes it before it takes over the first message.
func (h *host) noteCopyState(content []byte) {
	var state struct {
		Address   string `json:"address"`
		Importing bool   `json:"importing"`
	}
	if err := json.Unmarshal(content, &state); err != nil {
		h.w.fail(err)
	}
	for _, primary := range h.w.hosts {
		if state.Importing && primary.httpAddress() == state.Address {
			h.w.record("%v takes over from %v", h, primary)
			h.w.ledger.noteFailover(primary, h)
			primary.failedOver.Store(new(time.Now()))
		}
	}
}
