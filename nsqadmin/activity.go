package nsqadmin

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/internal/clusterinfo"
)

// An Event is an entry of the audit log: an administrative action or an observed change.
type Event struct {
	cluster.Event

	key    string // its ID in the journal; all nsqadmins give the same observation the same key
	seq    uint64 // position in the order in which this process learned of events
	stored bool   // this is the version stored in the journal

	extra any // extra journal data for nsqlookupds, a cluster.Absence or Loss; nil: none
}

// Position returns the place of e in the order in which this process learned of events.
func (e *Event) Position() uint64 { return e.seq }

// resultJSON is the JSON form of a clusterinfo.Result.
type resultJSON = cluster.EventResult

func resultsJSON(results []clusterinfo.Result) []resultJSON {
	list := make([]resultJSON, len(results))
	for i, r := range results {
		list[i] = resultJSON{Address: r.Address, Kind: r.Kind, Outcome: outcomeOf(&r), TookMS: r.Took.Milliseconds()}
		if r.Err != nil {
			list[i].Error = Cause(r.Err)
		}
	}
	return list
}

func outcomeOf(r *clusterinfo.Result) string {
	switch {
	case r.Err == nil:
		return "done"
	case r.Unknown():
		return "unknown"
	}
	return "failed"
}

// countFailures counts the results that failed and those whose outcome is unknown.
func countFailures(results []clusterinfo.Result) (failed, unknown int) {
	for _, r := range results {
		switch outcomeOf(&r) {
		case "failed":
			failed++
		case "unknown":
			unknown++
		}
	}
	return failed, unknown
}

// Cause returns the text of err without the daemon's address, for messages that already
// include the address.
func Cause(err error) string {
	if e, ok := errors.AsType[*clusterinfo.DaemonError](err); ok {
		err = e.Err
	}
	return err.Error()
}

// MaxEvents limits the number of events, here and in the journal. The oldest are dropped first.
const MaxEvents = 2000

// An Log is the in-memory audit log. It merges the events of this process with the journal
// that the nsqlookupds store (see journal.go). Events are immutable once added.
type Log struct {
	mu        sync.RWMutex
	events    []*Event          // by id
	byKey     map[string]*Event // by key
	unwritten []*Event          // events that may be missing from the journal, oldest first
	firstID   uint64            // the first id
	next      uint64            // place of the next event
	changed   chan struct{}     // closed when the next event is added
}

// NewLog returns an empty activity. IDs start at the current Unix time in milliseconds. A
// process that starts later therefore uses higher IDs, because the event rate never stays at
// one per millisecond for long.
func NewLog(now time.Time) *Log {
	begun := uint64(now.UnixMilli())
	return &Log{byKey: make(map[string]*Event), firstID: begun, next: begun, changed: make(chan struct{})}
}

// Add takes ownership of e and assigns its ID. It drops an event whose key is already known.
func (a *Log) Add(e *Event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e.key == "" {
		e.key = rand.Text()
	}
	if a.byKey[e.key] != nil {
		return
	}
	// Keep IDs in step with the clock, so that all nsqadmins order events in the same way.
	a.next = uint64(max(int64(a.next), e.At.UnixMilli()))
	e.ID, e.seq = a.next, a.next
	a.next++
	a.insert(e)
	a.unwritten = append(a.unwritten, e)
	a.unwritten = a.unwritten[max(0, len(a.unwritten)-MaxEvents):]
	a.signal()
}

// insert adds e in ID order. If the log is full, it drops the oldest event, which may be e. The
// caller must hold mu.
func (a *Log) insert(e *Event) {
	i := len(a.events)
	for i > 0 && a.events[i-1].ID > e.ID {
		i--
	}
	if len(a.events) == MaxEvents {
		if i == 0 {
			return
		}
		delete(a.byKey, a.events[0].key)
		a.events = slices.Delete(a.events, 0, 1)
		i--
	}
	a.events = slices.Insert(a.events, i, e)
	a.byKey[e.key] = e
}

// signal wakes the goroutines that wait for an event. The caller must hold mu.
func (a *Log) signal() {
	close(a.changed)
	a.changed = make(chan struct{})
}

// Newest returns up to limit events for which keep returns true, newest first. A nil keep
// selects all events.
func (a *Log) Newest(limit int, keep func(*Event) bool) []*Event {
	a.mu.RLock()
	defer a.mu.RUnlock()
	var list []*Event
	for i := len(a.events) - 1; i >= 0 && len(list) < limit; i-- {
		if keep == nil || keep(a.events[i]) {
			list = append(list, a.events[i])
		}
	}
	return list
}

// After returns the events that follow place, ordered by place, and a channel that is closed
// when the next event is added.
func (a *Log) After(place uint64) ([]*Event, <-chan struct{}) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	if place+1 >= a.next {
		return nil, a.changed
	}
	var list []*Event
	for _, e := range a.events {
		if e.seq > place {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(a, b *Event) int { return cmp.Compare(a.seq, b.seq) })
	return list, a.changed
}

// LastPosition returns the place of the newest event. If there is none, the result is lower than the
// place of any future event.
func (a *Log) LastPosition() uint64 {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.next - 1
}

// PositionOf returns the place of the event with the given ID. For an unknown ID, such as one from
// another process, it returns a place that precedes all later events.
func (a *Log) PositionOf(id uint64) uint64 {
	a.mu.RLock()
	defer a.mu.RUnlock()
	for _, e := range a.events {
		if e.ID == id {
			return e.seq
		}
	}
	return min(id, a.next-1)
}

// A Observer compares each View with the previous one and records the changes as events.
type Observer struct {
	activity *Log

	// Owned by the goroutine that calls observe.
	nodes, lookupds map[string]clusterinfo.State // last definite state, by address
	sawNSQDs        bool
	differing       int                  // consecutive Views in which the members' registries differed
	recorded        map[string]time.Time // start time of each problem that remember has recorded, by ID
}

func NewObserver(a *Log) *Observer {
	return &Observer{activity: a, nodes: make(map[string]clusterinfo.State), lookupds: make(map[string]clusterinfo.State), recorded: make(map[string]time.Time)}
}

// Observe records the changes in v, which was seen at now: daemons that appeared, failed or
// recovered, and registries that differ. A daemon that is up in the first View causes no event.
func (w *Observer) Observe(v *clusterinfo.View, now time.Time) {
	for _, l := range v.Lookupds {
		w.observeDaemon("nsqlookupd", w.lookupds, l.Address, l.State, l.Err, now)
	}
	listed := make(map[string]bool, len(v.Nodes))
	for _, n := range v.Nodes {
		listed[n.Address] = true
		w.observeDaemon("nsqd", w.nodes, n.Address, n.State, n.Err, now)
	}
	for address := range w.nodes {
		if !listed[address] {
			delete(w.nodes, address)
			w.recordDaemonEvent(now, "nsqd", address, "gone", "nsqd "+address+" is unreachable and no longer registered with any nsqlookupd")
		}
	}
	w.observeRegistries(v, now)
	w.sawNSQDs = w.sawNSQDs || len(listed) > 0
}

// observeDaemon records a change of a daemon's state. A single slow response causes no event.
func (w *Observer) observeDaemon(kind string, states map[string]clusterinfo.State, address string, state clusterinfo.State, err error, now time.Time) {
	was, known := states[address]
	if state == clusterinfo.Unknown || state == clusterinfo.Suspect {
		return
	}
	if !known && w.lastDaemonEvent(kind, address).hasType("down") {
		was = clusterinfo.Down // since before this process started
	}
	states[address] = state
	switch {
	case !known && kind == "nsqd" && w.sawNSQDs && state == clusterinfo.Up:
		w.recordDaemonEvent(now, kind, address, "appeared", "nsqd "+address+" was discovered")
	case state == clusterinfo.Down && was != clusterinfo.Down:
		text := kind + " " + address + " is unreachable"
		if err != nil {
			text += ": " + Cause(err)
		}
		w.recordDaemonEvent(now, kind, address, "down", text)
	case was == clusterinfo.Down && state != clusterinfo.Down:
		w.recordDaemonEvent(now, kind, address, "up", kind+" "+address+" is reachable again")
	case known && state == clusterinfo.Draining && was != clusterinfo.Draining:
		w.recordDaemonEvent(now, kind, address, "draining", kind+" "+address+" is draining and rejects publishes")
	}
}

// observeRegistries records an event when the members' registries start to differ. It requires two
// consecutive Views, because a hash and its index are not always read atomically.
func (w *Observer) observeRegistries(v *clusterinfo.View, now time.Time) {
	a, b, index := DivergentMembers(v)
	if a == "" {
		w.differing = 0
		return
	}
	if w.differing++; w.differing == 2 {
		w.recordDaemonEvent(now, "registry", b, "differs", fmt.Sprintf("%s and %s hold different registries at index %d", a, b, index))
	}
}

// DivergentMembers returns two members that have different registry hashes at the same applied index.
// a and b are empty if there are none.
func DivergentMembers(v *clusterinfo.View) (a, b string, index uint64) {
	type copied struct{ id, hash string }
	first := make(map[uint64]copied) // by applied index
	check := func(id, hash string, applied uint64) bool {
		if hash == "" {
			return false
		}
		if other, ok := first[applied]; ok && other.hash != hash && other.id != id {
			a, b, index = other.id, id, applied
			return true
		}
		first[applied] = copied{id, hash}
		return false
	}
	for _, l := range v.Lookupds {
		if c := l.Cluster; c != nil && l.State == clusterinfo.Up && check(c.NodeID, c.RegistryHash, c.AppliedIndex) {
			return a, b, index
		}
	}
	if c, _ := v.Cluster(); c != nil {
		for _, m := range c.Members {
			if m.Healthy && check(m.ID, m.RegistryHash, m.AppliedIndex) {
				return a, b, index
			}
		}
	}
	return "", "", 0
}

// RecordLeader records a leader change. node is empty if there is no leader.
func (w *Observer) RecordLeader(node string, term uint64, now time.Time) {
	text := fmt.Sprintf("member %s is the leader in term %d", node, term)
	if node == "" {
		text = fmt.Sprintf("no leader (term %d): lookups are served, but changes cannot be committed", term)
	}
	w.activity.Add(&Event{Event: cluster.Event{At: now, Kind: "leader", Node: node, Text: text}, key: fmt.Sprintf("leader %s %d", node, term)})
}

// recordDaemonEvent records an event about a daemon, unless an nsqadmin has just recorded the same one. what
// is a one-word type, and text is the message. If two nsqadmins record the event
// simultaneously, they give it the same key.
func (w *Observer) recordDaemonEvent(now time.Time, kind, node, what, text string) {
	if last := w.lastDaemonEvent(kind, node); last.hasType(what) && now.Sub(last.At).Abs() < time.Minute {
		return
	}
	key := fmt.Sprintf("%s %s %s %d ", kind, node, what, now.Unix()/60)
	again := w.activity.Newest(MaxEvents, func(e *Event) bool { return strings.HasPrefix(e.key, key) })
	w.activity.Add(&Event{Event: cluster.Event{At: now, Kind: kind, Node: node, Text: text}, key: key + strconv.Itoa(len(again))})
}

// lastDaemonEvent returns the newest event that note recorded about a daemon, or nil.
func (w *Observer) lastDaemonEvent(kind, node string) *Event {
	for _, e := range w.activity.Newest(1, func(e *Event) bool { return strings.HasPrefix(e.key, kind+" "+node+" ") }) {
		return e
	}
	return nil
}

// hasType reports whether note recorded e with the type what. e may be nil.
func (e *Event) hasType(what string) bool {
	return e != nil && strings.HasPrefix(e.key, e.Kind+" "+e.Node+" "+what+" ")
}
