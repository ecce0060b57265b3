package audit

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

// An Observer compares each View with the previous one and records the changes as events.
type Observer struct {
	activity *Log

	// Owned by the goroutine that calls Observe.
	nodes, lookupds map[string]clusterinfo.State // last definite state, by address
	sawNSQDs        bool
	differing       int                  // consecutive Views in which the members' registries differed
	recorded        map[string]time.Time // start time of each problem that RecordProblems has recorded, by ID
}

// NewObserver returns an Observer that adds events to a. It is not safe for concurrent use.
func NewObserver(a *Log) *Observer {
	return &Observer{
		activity: a,
		nodes:    make(map[string]clusterinfo.State),
		lookupds: make(map[string]clusterinfo.State),
		recorded: make(map[string]time.Time),
	}
}

// Observe records the changes in v, which was seen at now: daemons that appeared, failed or
// recovered, and registries that differ. A daemon that is up in the first View causes no event.
func (o *Observer) Observe(v *clusterinfo.View, now time.Time) {
	for _, l := range v.Lookupds {
		o.observeDaemon("nsqlookupd", o.lookupds, l.Address, l.State, l.Err, now)
	}
	listed := make(map[string]bool, len(v.Nodes))
	for _, n := range v.Nodes {
		listed[n.Address] = true
		o.observeDaemon("nsqd", o.nodes, n.Address, n.State, n.Err, now)
	}
	for address := range o.nodes {
		if !listed[address] {
			delete(o.nodes, address)
			o.recordDaemonEvent(now, "nsqd", address, "gone",
				"nsqd "+address+" is unreachable and no longer registered with any nsqlookupd")
		}
	}
	o.observeRegistries(v, now)
	o.observeFailovers(v)
	o.sawNSQDs = o.sawNSQDs || len(listed) > 0
}

// observeDaemon records a change of a daemon's state. A single slow response causes no event.
func (o *Observer) observeDaemon(
	kind string, states map[string]clusterinfo.State, address string, state clusterinfo.State, err error, now time.Time,
) {
	was, known := states[address]
	if state == clusterinfo.Unknown || state == clusterinfo.Suspect {
		return
	}
	if !known && o.lastDaemonEvent(kind, address).hasType("down") {
		was = clusterinfo.Down // since before this process started
	}
	states[address] = state

	switch {
	case !known && kind == "nsqd" && o.sawNSQDs && state == clusterinfo.Up:
		o.recordDaemonEvent(now, kind, address, "appeared", "nsqd "+address+" was discovered")
	case state == clusterinfo.Down && was != clusterinfo.Down:
		text := kind + " " + address + " is unreachable"
		if err != nil {
			text += ": " + clusterinfo.Cause(err)
		}
		o.recordDaemonEvent(now, kind, address, "down", text)
	case was == clusterinfo.Down && state != clusterinfo.Down:
		o.recordDaemonEvent(now, kind, address, "up", kind+" "+address+" is reachable again")
	case known && state == clusterinfo.Draining && was != clusterinfo.Draining:
		o.recordDaemonEvent(now, kind, address, "draining", kind+" "+address+" is draining and rejects publishes")
	}
}

// observeRegistries records an event when the members' registries start to differ. It requires two
// consecutive Views, because a hash and its index are not always read atomically.
func (o *Observer) observeRegistries(v *clusterinfo.View, now time.Time) {
	a, b, index := DivergentMembers(v)
	if a == "" {
		o.differing = 0
		return
	}
	o.differing++
	if o.differing == 2 {
		o.recordDaemonEvent(now, "registry", b, "differs", fmt.Sprintf("%s and %s hold different registries at index %d", a, b, index))
	}
}

// DivergentMembers returns two members that have different registry hashes at the same applied
// index. a and b are empty if there are none.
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
func (o *Observer) RecordLeader(node string, term uint64, now time.Time) {
	text := fmt.Sprintf("member %s is the leader in term %d", node, term)
	if node == "" {
		text = fmt.Sprintf("no leader (term %d): lookups are served, but changes cannot be committed", term)
	}
	o.activity.Add(&Event{
		Event: cluster.Event{At: now, Kind: "leader", Node: node, Text: text},
		key:   fmt.Sprintf("leader %s %d", node, term),
	})
}

// recordDaemonEvent records an event about a daemon, unless an nsqadmin has just recorded the
// same one. what is a one-word type, and text is the message. If two nsqadmins record the event
// simultaneously, they give it the same key.
func (o *Observer) recordDaemonEvent(now time.Time, kind, node, what, text string) {
	if last := o.lastDaemonEvent(kind, node); last.hasType(what) && now.Sub(last.At).Abs() < time.Minute {
		return
	}
	key := fmt.Sprintf("%s %s %s %d ", kind, node, what, now.Unix()/60)
	again := o.activity.Newest(MaxEvents, func(e *Event) bool { return strings.HasPrefix(e.key, key) })
	o.activity.Add(&Event{Event: cluster.Event{At: now, Kind: kind, Node: node, Text: text}, key: key + strconv.Itoa(len(again))})
}

// lastDaemonEvent returns the newest event that recordDaemonEvent recorded about a daemon, or nil.
func (o *Observer) lastDaemonEvent(kind, node string) *Event {
	for _, e := range o.activity.Newest(1, func(e *Event) bool { return strings.HasPrefix(e.key, kind+" "+node+" ") }) {
		return e
	}
	return nil
}

// hasType reports whether recordDaemonEvent recorded e with the type what. e may be nil.
func (e *Event) hasType(what string) bool {
	return e != nil && strings.HasPrefix(e.key, e.Kind+" "+e.Node+" "+what+" ")
}
