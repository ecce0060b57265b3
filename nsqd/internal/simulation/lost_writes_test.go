//go:build invariants

package simulation

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"time"
)

// This file loses writes before the redo log commits them, and limits the allowance lostUncommitted to those writes.

// tearPublishes loses random blocks of several large publishes. A single message follows each of them.
func (w *world) tearPublishes(h *host, rng *rand.Rand) {
	const batch = 20 // the checksums of fewer messages can stay in nsqd's buffer
	defer w.begin(h.damage(), "writebacks fail partly on %v", h)()
	w.disturb()
	h.set(&h.failedDisk, true)
	for range 3 {
		var publisher sync.WaitGroup
		publisher.Go(func() { w.publishOrders(h, batch, hugeBody/batch) })
		if w.awaitSyncs(h, 1, func(s syncCall) bool { return isSegment(s.path) && strings.Contains(s.path, "/orders:") }) {
			h.currentDisk().FailWritebackPartly()
			h.evict()
		}
		if rng.IntN(6) == 0 { // before, during or after the repair
			time.Sleep(between(rng, time.Millisecond, 200*time.Millisecond))
			w.do(pick(rng, "restart", "kill", "power failure"), h, rng)
		}
		publisher.Wait()

		for range 4 { // each file can report its failure to another commit
			if w.publishOrders(h, 1, w.LargestBody) {
				break
			}
		}
	}
	w.last(rng)
}

// publishOrders sends one publish on a new connection, and reports whether it was acknowledged.
func (w *world) publishOrders(h *host, count, size int) bool {
	p := h.serving()
	if p == nil || !p.prepared.Load() {
		return false
	}
	conn, err := w.connect(p)
	if err != nil {
		return false
	}
	defer conn.Close()
	_, err = w.publishTo(conn, ordersA.topic, count, 0, func() int { return size })
	return err == nil
}

// evict empties the page cache after a failed writeback.
func (h *host) evict() {
	h.currentDisk().Evict()
	h.appends.expose()
}

// A fileAppend is one write of messages.
type fileAppend struct {
	name     string // of the file
	offset   int64
	record   []byte // identifies the write in a frame of the redo log
	messages int
	exposed  bool // a fault may have lost it
}

// An appendLog follows each write of a host with --sync-every=1 until the redo log or its own file has synced it.
// The zero value is empty.
type appendLog struct {
	mu      sync.Mutex
	pending []*fileAppend
	lost    []*fileAppend
}

// add records a write of data that contains the given number of messages. It ignores other kinds of files.
func (l *appendLog) add(file string, data []byte, offset int64, messages int) {
	if !isSegment(file) || !strings.HasSuffix(file, ".dat") {
		return
	}
	a := &fileAppend{name: path.Base(file), offset: offset, messages: messages}
	a.record = binary.AppendUvarint(binary.AppendUvarint([]byte(a.name), uint64(offset)), uint64(len(data)))

	l.mu.Lock()
	defer l.mu.Unlock()
	for _, earlier := range l.pending {
		if earlier.name == a.name && earlier.exposed {
			if offset <= earlier.offset { // a repair, which also repeats committed writes
				return
			}
			a.exposed = true // it may share a page with the lost write
		}
	}
	l.pending = append(l.pending, a)
}

// expose records that a fault may have lost the pending writes.
func (l *appendLog) expose() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range l.pending {
		a.exposed = true
	}
}

// beginSync determines which pending writes an fsync of the file is about to cover. For a redo log, frame is the
// frame that was written last. For any other file, frame is nil. The caller calls succeeded if the fsync succeeds.
func (l *appendLog) beginSync(file string, frame []byte) (succeeded func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	covered := make(map[*fileAppend]bool)
	for _, a := range l.pending {
		covered[a] = a.name == path.Base(file) || bytes.Contains(frame, a.record)
	}

	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.pending = slices.DeleteFunc(l.pending, func(a *fileAppend) bool {
			if covered[a] && a.exposed && frame == nil {
				l.lost = append(l.lost, a)
			}
			return covered[a]
		})
	}
}

// affected returns the writes that a fault may have lost, and that the redo log cannot restore.
func (l *appendLog) affected() []*fileAppend {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Concat(l.lost, l.pending), func(a *fileAppend) bool { return !a.exposed })
}

// explainsBadFile reports whether the named file preserves a segment with an affected write.
func (l *appendLog) explainsBadFile(name string) bool {
	return slices.ContainsFunc(l.affected(), func(a *fileAppend) bool { return a.name+".bad" == name })
}

// affectedMessages returns the number of messages in the affected writes.
func (l *appendLog) affectedMessages() (n int) {
	for _, a := range l.affected() {
		n += a.messages
	}
	return n
}

// reset forgets all writes.
func (l *appendLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending, l.lost = nil, nil
}
