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

// An event is an entry of the activity: what a person did, or what was seen to happen.
type event struct {
	cluster.Event

	key   string // its id in the journal: that of what all nsqadmins see is the same in each
	place uint64 // in the order in which this process heard of events
	kept  bool   // it is as the journal has it

	about any // what nsqlookupds read in the journal beside it, a cluster.Absence or Loss; nil: nothing
}

// resultJSON is a clusterinfo.Result for people and programs.
type resultJSON = cluster.EventResult

func resultsJSON(results []clusterinfo.Result) []resultJSON {
	list := make([]resultJSON, len(results))
	for i, r := range results {
		list[i] = resultJSON{Address: r.Address, Kind: r.Kind, Outcome: outcomeOf(&r), TookMS: r.Took.Milliseconds()}
		if r.Err != nil {
			list[i].Error = reason(r.Err)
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

// tally counts results: those that were not done, and those of which that is not known.
func tally(results []clusterinfo.Result) (failed, unknown int) {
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

// reason returns what went wrong with a daemon, for where its address stands already.
func reason(err error) string {
	if e, ok := errors.AsType[*clusterinfo.DaemonError](err); ok {
		err = e.Err
	}
	return err.Error()
}

// maxEvents bounds what is kept, here as in the journal; the oldest fall out first.
const maxEvents = 2000

// An activity is what happened lately: what this process did and saw, and what is in the
// journal that the nsqlookupds keep (see journal.go). Events are never changed once they
// are in it.
type activity struct {
	mu        sync.RWMutex
	events    []*event          // by id
	known     map[string]*event // by key
	unwritten []*event          // that the journal may not have, oldest first
	begun     uint64            // the first id
	next      uint64            // place of the next event
	changed   chan struct{}     // closed with the next event
}

// newActivity returns an empty activity. Ids begin with the time in milliseconds. So the
// ids of a process that starts later are greater, because there is never one event a
// millisecond for long.
func newActivity(now time.Time) *activity {
	begun := uint64(now.UnixMilli())
	return &activity{known: make(map[string]*event), begun: begun, next: begun, changed: make(chan struct{})}
}

// add takes e over, and sets its id. One whose key is known already is dropped.
func (a *activity) add(e *event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if e.key == "" {
		e.key = rand.Text()
	}
	if a.known[e.key] != nil {
		return
	}
	// Not behind the clock, so that all nsqadmins have their events in one order.
	a.next = uint64(max(int64(a.next), e.At.UnixMilli()))
	e.ID, e.place = a.next, a.next
	a.next++
	a.insert(e)
	a.unwritten = append(a.unwritten, e)
	a.unwritten = a.unwritten[max(0, len(a.unwritten)-maxEvents):]
	a.signal()
}

// insert puts e in its place, if it is not older than all that are kept. The caller holds mu.
func (a *activity) insert(e *event) {
	i := len(a.events)
	for i > 0 && a.events[i-1].ID > e.ID {
		i--
	}
	if len(a.events) == maxEvents {
		if i == 0 {
			return
		}
		delete(a.known, a.events[0].key)
		a.events = slices.Delete(a.events, 0, 1)
		i--
	}
	a.events = slices.Insert(a.events, i, e)
	a.known[e.key] = e
}

// signal wakes who waits for an event. The caller holds mu.
func (a *activity) signal() {
	close(a.changed)
	a.changed = make(chan struct{})
}

// newest returns the newest limit events, newest first, that keep says to keep (nil: all).
func (a *activity) newest(limit int, keep func(*event) bool) []*event {
	a.mu.RLock()
	defer a.mu.RUnlock()
	var list []*event
	for i := len(a.events) - 1; i >= 0 && len(list) < limit; i-- {
		if keep == nil || keep(a.events[i]) {
			list = append(list, a.events[i])
		}
	}
	return list
}

// after returns the events after that place, in the order of their places, and a channel
// that is closed with the next one.
func (a *activity) after(place uint64) ([]*event, <-chan struct{}) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	if place+1 >= a.next {
		return nil, a.changed
	}
	var list []*event
	for _, e := range a.events {
		if e.place > place {
			list = append(list, e)
		}
	}
	slices.SortStableFunc(list, func(a, b *event) int { return cmp.Compare(a.place, b.place) })
	return list, a.changed
}

// last returns the place of the newest event, or one that is less than that of the first.
func (a *activity) last() uint64 {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.next - 1
}

// placeOf returns the place of the event with that id. For an id of another process, it is
// one after which is all that happened since.
func (a *activity) placeOf(id uint64) uint64 {
	a.mu.RLock()
	defer a.mu.RUnlock()
	for _, e := range a.events {
		if e.ID == id {
			return e.place
		}
	}
	return min(id, a.next-1)
}

// A watchman compares each View with the one before and notes what happened.
type watchman struct {
	activity *activity

	// Owned by the goroutine that calls observe.
	nodes, lookupds map[string]clusterinfo.State // by address; of nodes that were seen up or down
	begun           bool
	differing       int                  // Views in a row in which copies of the registry differed
	remembered      map[string]time.Time // see remember: when a problem began that was, by ID
}

func newWatchman(a *activity) *watchman {
	return &watchman{activity: a, nodes: make(map[string]clusterinfo.State), lookupds: make(map[string]clusterinfo.State), remembered: make(map[string]time.Time)}
}

// observe notes what v, seen at now, tells: daemons that went and came, and copies of
// the registry that differ. That a daemon is up in the first View is no event.
func (w *watchman) observe(v *clusterinfo.View, now time.Time) {
	for _, l := range v.Lookupds {
		w.daemon("nsqlookupd", w.lookupds, l.Address, l.State, l.Err, now)
	}
	listed := make(map[string]bool, len(v.Nodes))
	for _, n := range v.Nodes {
		listed[n.Address] = true
		w.daemon("nsqd", w.nodes, n.Address, n.State, n.Err, now)
	}
	for address := range w.nodes {
		if !listed[address] {
			delete(w.nodes, address)
			w.note(now, "nsqd", address, "gone", "nsqd "+address+" is unreachable and no longer registered with any nsqlookupd")
		}
	}
	w.registry(v, now)
	w.begun = w.begun || len(listed) > 0
}

// daemon notes what changed between two states of a daemon. One that is slow once is
// no event.
func (w *watchman) daemon(kind string, states map[string]clusterinfo.State, address string, state clusterinfo.State, err error, now time.Time) {
	was, known := states[address]
	if state == clusterinfo.Unknown || state == clusterinfo.Suspect {
		return
	}
	if !known && w.last(kind, address).tells("down") {
		was = clusterinfo.Down // since before this process began
	}
	states[address] = state
	switch {
	case !known && kind == "nsqd" && w.begun && state == clusterinfo.Up:
		w.note(now, kind, address, "appeared", "nsqd "+address+" was discovered")
	case state == clusterinfo.Down && was != clusterinfo.Down:
		text := kind + " " + address + " is unreachable"
		if err != nil {
			text += ": " + reason(err)
		}
		w.note(now, kind, address, "down", text)
	case was == clusterinfo.Down && state != clusterinfo.Down:
		w.note(now, kind, address, "up", kind+" "+address+" is reachable again")
	case known && state == clusterinfo.Draining && was != clusterinfo.Draining:
		w.note(now, kind, address, "draining", kind+" "+address+" is draining and rejects publishes")
	}
}

// registry notes when copies of the registry begin to differ. Two Views in a row must
// say so: a hash and its index are not read together everywhere.
func (w *watchman) registry(v *clusterinfo.View, now time.Time) {
	a, b, index := differing(v)
	if a == "" {
		w.differing = 0
		return
	}
	if w.differing++; w.differing == 2 {
		w.note(now, "registry", b, "differs", fmt.Sprintf("%s and %s hold different registries at index %d", a, b, index))
	}
}

// differing returns two members whose registries differ though they have applied the
// same; empty if there are none.
func differing(v *clusterinfo.View) (a, b string, index uint64) {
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

// leads notes the beginning of a reign.
func (w *watchman) leads(r *reign, now time.Time) {
	text := fmt.Sprintf("member %s is the leader in term %d", r.node, r.term)
	if r.node == "" {
		text = fmt.Sprintf("no leader (term %d): lookups are served, but changes cannot be committed", r.term)
	}
	w.activity.add(&event{Event: cluster.Event{At: now, Kind: "leader", Node: r.node, Text: text}, key: fmt.Sprintf("leader %s %d", r.node, r.term)})
}

// note adds what happened to a daemon, in a word and in a sentence, unless another nsqadmin
// has just told it. If both tell it at the same time, they give it the same key.
func (w *watchman) note(now time.Time, kind, node, what, text string) {
	if last := w.last(kind, node); last.tells(what) && now.Sub(last.At).Abs() < time.Minute {
		return
	}
	key := fmt.Sprintf("%s %s %s %d ", kind, node, what, now.Unix()/60)
	again := w.activity.newest(maxEvents, func(e *event) bool { return strings.HasPrefix(e.key, key) })
	w.activity.add(&event{Event: cluster.Event{At: now, Kind: kind, Node: node, Text: text}, key: key + strconv.Itoa(len(again))})
}

// last returns the newest event that was noted about a daemon, nil if there is none.
func (w *watchman) last(kind, node string) *event {
	for _, e := range w.activity.newest(1, func(e *event) bool { return strings.HasPrefix(e.key, kind+" "+node+" ") }) {
		return e
	}
	return nil
}

// tells says whether e was noted with that word.
func (e *event) tells(what string) bool {
	return e != nil && strings.HasPrefix(e.key, e.Kind+" "+e.Node+" "+what+" ")
}
