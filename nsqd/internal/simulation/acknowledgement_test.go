//go:build invariants

package simulation

import (
	"bytes"
	"fmt"
	"sync"
)

// This file checks each OK against the writes and fsyncs of all hosts. An early OK thus fails the run even if no
// fault follows it.

// A writeLog has the messages that a host has written to each file. It outlives a process, because a replica syncs the
// writes of its killed predecessor and then acknowledges them. The zero value is empty.
type writeLog struct {
	mu      sync.Mutex
	written map[string][]*message // by path, in the order of the writes
	synced  map[string]int        // how many of them an fsync has covered
}

func (l *writeLog) add(path string, messages []*message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.written == nil {
		l.written, l.synced = make(map[string][]*message), make(map[string]int)
	}
	l.written[path] = append(l.written[path], messages...)
}

// beginSync returns the messages that an fsync covers if it begins now. The caller calls end when it returns,
// also after a failure, because a later fsync does not repeat the failed writes.
func (l *writeLog) beginSync(path string) (messages []*message, end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	upTo := len(l.written[path])
	return l.written[path][l.synced[path]:upTo], func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if upTo > l.synced[path] {
			l.synced[path] = upTo
		}
	}
}

// noteWritten records that the host has written the data, and returns the messages that begin in it.
func (l *ledger) noteWritten(h *host, data []byte) (messages []*message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for rest := data; ; rest = rest[1:] {
		i := bytes.Index(rest, serialPrefix)
		if i < 0 {
			return messages
		}
		rest = rest[i:]
		if m := l.findLocked(rest); m != nil {
			m.writtenOn.add(h)
			messages = append(messages, m)
		}
	}
}

// noteSynced records that the host has synced the messages.
func (l *ledger) noteSynced(h *host, messages []*message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range messages {
		m.syncedOn.add(h)
	}
}

// A hostSet has one bit for each host.
type hostSet uint

func (s *hostSet) add(h *host)              { *s |= 1 << h.number }
func (s hostSet) has(h *host) bool          { return s&(1<<h.number) != 0 }
func (s hostSet) hasOtherThan(h *host) bool { return s&^(1<<h.number) != 0 }

// checkStored returns an error unless the message is as safe as the flags of its nsqd promise with an OK.
func (l *ledger) checkStored(m *message) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := m.origin
	synced, replicated := h.w.SyncEvery == 1, h.replicates && h.w.Required

	switch {
	case synced && !m.syncedOn.has(h):
		return fmt.Errorf("it has not synced %v", m)
	case replicated && !m.writtenOn.hasOtherThan(h):
		return fmt.Errorf("no replica has written %v", m)
	case replicated && synced && !m.syncedOn.hasOtherThan(h):
		return fmt.Errorf("no replica has synced %v", m)
	}
	return nil
}
