package audit

import (
	"cmp"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
)

// An Event is an entry of the audit log: an administrative action or an observed change.
type Event struct {
	cluster.Event

	key    string // its ID in the journal; all nsqadmins give the same observation the same key
	seq    uint64 // position in the order in which this process learned of events
	stored bool   // this is the version stored in the journal

	extra any // extra journal data for nsqlookupds, a cluster.Absence or Loss; nil: none
}

// Position returns the position of e in the order in which this process learned of events.
func (e *Event) Position() uint64 { return e.seq }

// MaxEvents limits the number of events, here and in the journal. The oldest are dropped first.
const MaxEvents = 2000

// A Log is the in-memory audit log. It merges the events of this process with the journal
// that the nsqlookupds store (see journal.go). Events are immutable once added.
type Log struct {
	mu        sync.RWMutex
	events    []*Event          // by id
	byKey     map[string]*Event // by key
	unwritten []*Event          // events that may be missing from the journal, oldest first
	firstID   uint64            // the first id
	next      uint64            // position of the next event
	changed   chan struct{}     // closed when the next event is added
}

// NewLog returns an empty Log. IDs start at the current Unix time in milliseconds. A
// process that starts later therefore uses higher IDs, because the event rate never stays at
// one per millisecond for long.
func NewLog(now time.Time) *Log {
	started := uint64(now.UnixMilli())
	return &Log{byKey: make(map[string]*Event), firstID: started, next: started, changed: make(chan struct{})}
}

// Add takes ownership of e and assigns its ID. It drops an event whose key is already known.
func (l *Log) Add(e *Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.key == "" {
		e.key = rand.Text()
	}
	if l.byKey[e.key] != nil {
		return
	}
	// Keep IDs in step with the clock, so that all nsqadmins order events in the same way.
	l.next = uint64(max(int64(l.next), e.At.UnixMilli()))
	e.ID, e.seq = l.next, l.next
	l.next++
	l.insert(e)
	l.unwritten = append(l.unwritten, e)
	l.unwritten = l.unwritten[max(0, len(l.unwritten)-MaxEvents):]
	l.signal()
}

// insert adds e in ID order. If the log is full, it drops the oldest event, which may be e. The
// caller must hold mu.
func (l *Log) insert(e *Event) {
	i := len(l.events)
	for i > 0 && l.events[i-1].ID > e.ID {
		i--
	}
	if len(l.events) == MaxEvents {
		if i == 0 {
			return
		}
		delete(l.byKey, l.events[0].key)
		l.events = slices.Delete(l.events, 0, 1)
		i--
	}
	l.events = slices.Insert(l.events, i, e)
	l.byKey[e.key] = e
}

// signal wakes the goroutines that wait for an event. The caller must hold mu.
func (l *Log) signal() {
	close(l.changed)
	l.changed = make(chan struct{})
}

// Newest returns up to limit events for which keep returns true, newest first. A nil keep
// selects all events.
func (l *Log) Newest(limit int, keep func(*Event) bool) []*Event {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var list []*Event
	for i := len(l.events) - 1; i >= 0 && len(list) < limit; i-- {
		if keep == nil || keep(l.events[i]) {
			list = append(list, l.events[i])
		}
	}
	return list
}

// After returns the events that follow position, ordered by position, and a channel that is closed
// when the next event is added.
func (l *Log) After(position uint64) ([]*Event, <-chan struct{}) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if position+1 >= l.next {
		return nil, l.changed
	}
	var list []*Event
	for _, e := range l.events {
		if e.seq > position {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(a, b *Event) int { return cmp.Compare(a.seq, b.seq) })
	return list, l.changed
}

// LastPosition returns the position of the newest event. If there is none, the result is lower
// than the position of any future event.
func (l *Log) LastPosition() uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.next - 1
}

// PositionOf returns the position of the event with the given ID. For an unknown ID, such as one
// from another process, it returns a position that precedes all later events.
func (l *Log) PositionOf(id uint64) uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, e := range l.events {
		if e.ID == id {
			return e.seq
		}
	}
	return min(id, l.next-1)
}
