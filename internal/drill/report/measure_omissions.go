package report

import (
	"slices"
	"time"

	"nsqraft/internal/drill/history"
)

// listingDelay is how long an nsqd has been registered before a lookup is expected to list it.
const listingDelay = time.Second

// A registrationKey is one producer's registration of a topic on one member.
type registrationKey struct{ topic, producer, node string }

// presence collects the periods in which simulated nsqds should be listed: from an acknowledged
// registration until the nsqd unregisters or leaves. An nsqd that loses its session should
// still be listed if it reconnects later. Otherwise its period ends when it noticed the loss. A
// tombstoned nsqd is not expected again, because registering does not remove a tombstone.
type presence struct {
	open      map[registrationKey]time.Duration
	lost      map[registrationKey]time.Duration // for open spots whose session was lost: when the client noticed
	ends      map[registrationKey]time.Duration // for open periods: the latest possible end; see endBy
	closed    map[registrationKey][]window
	bySession map[int64][]registrationKey
	byHost    map[[2]string][]registrationKey // producer, node
	heard     map[[2]string]time.Duration     // by producer and node: the last response in the latest lost session
	tombs     map[[2]string]bool              // topic, producer
	deleted   map[string]time.Duration        // by topic: when its last deletion returned
}

func presences(run *history.Run) *presence {
	p := &presence{
		open:      make(map[registrationKey]time.Duration),
		lost:      make(map[registrationKey]time.Duration),
		ends:      make(map[registrationKey]time.Duration),
		closed:    make(map[registrationKey][]window),
		bySession: make(map[int64][]registrationKey),
		byHost:    make(map[[2]string][]registrationKey),
		tombs:     make(map[[2]string]bool),
		deleted:   make(map[string]time.Duration),
		heard:     make(map[[2]string]time.Duration),
	}

	for i := range run.Ops {
		op := &run.Ops[i]
		p.take(op)
		if op.Kind == history.Lost && unreachable(run, op) {
			p.endBy(p.bySession[op.Session], op.Return)
		}
		if timedOutInFault(run, op) || p.graceExpired(run, op) {
			p.endBy(p.byHost[[2]string{op.Producer, op.Node}], op.Return)
		}
	}

	for s := range p.open {
		until, lost := p.lost[s]
		if !lost {
			until = run.Header.Length
		}
		p.close(s, until)
	}
	return p
}

// unreachable reports whether a fault kept clients from reaching op's member when op returned.
// An nsqd then closes its connection, whichever nsqlookupd it uses, and only if a ping falls
// within the fault. Counting the resulting omissions would make a comparison depend on chance.
func unreachable(run *history.Run, op *history.Op) bool {
	return slices.ContainsFunc(run.Faults, func(f history.Fault) bool {
		overlaps := f.Begin <= op.Return && (f.End == 0 || op.Call <= f.End)
		return f.Kind == "unreach" && overlaps && slices.Contains(f.Targets(), op.Node)
	})
}

// nsqdTimeout is how long an upstream nsqd waits for a response before it closes the connection.
const nsqdTimeout = time.Second

// unanswered reports whether op is a command of an nsqd that its member did not accept.
func unanswered(op *history.Op) bool {
	return op.Session != 0 && classOf(op) != "" && op.Outcome != history.Done && !op.Pending
}

// timedOutInFault reports whether op is a command that its nsqd gave up while the member was down,
// for example paused. As in unreachable, only the phase of the PINGs decides whether that happens.
func timedOutInFault(run *history.Run, op *history.Op) bool {
	return unanswered(op) && op.Return-op.Call >= nsqdTimeout && memberDown(run, op)
}

// graceExpired reports whether op is an nsqd's last chance to reconnect within the session grace,
// and failed because the member was down. This requires consecutive PINGs to fall within faults.
func (p *presence) graceExpired(run *history.Run, op *history.Op) bool {
	if op.Kind != history.Connect || !unanswered(op) || run.Header.Grace == 0 {
		return false
	}
	heard, lost := p.heard[[2]string{op.Producer, op.Node}]
	return lost && op.Return+nsqdTimeout >= heard+run.Header.Grace && memberDown(run, op)
}

// memberDown reports whether a fault had taken op's member down when op failed.
func memberDown(run *history.Run, op *history.Op) bool {
	return slices.ContainsFunc(run.Faults, func(f history.Fault) bool { return f.Down(op.Node, op.Return) })
}

func (p *presence) take(op *history.Op) {
	switch op.Kind {
	case history.Connect:
		for _, s := range p.byHost[[2]string{op.Producer, op.Node}] {
			if _, lost := p.lost[s]; lost {
				p.lost[s] = op.Return // a failed attempt proves no more than that the nsqd still runs
			}
			if op.Outcome == history.Done || op.Pending {
				delete(p.lost, s)
			}
		}
	case history.Register:
		if (op.Outcome != history.Done && !op.Pending) || p.tombs[[2]string{op.Topic, op.Producer}] {
			return
		}
		s := registrationKey{op.Topic, op.Producer, op.Node}
		if end, ok := p.ends[s]; ok {
			p.close(s, end)
		}
		// A PENDING registration only continues an earlier one. A concurrent deletion of the
		// topic may be applied after the registration.
		if _, ok := p.open[s]; !ok && !op.Pending && op.Call >= p.deleted[op.Topic] {
			p.open[s] = op.Return
		}

		p.bySession[op.Session] = append(p.bySession[op.Session], s)
		host := [2]string{op.Producer, op.Node}
		if !slices.Contains(p.byHost[host], s) {
			p.byHost[host] = append(p.byHost[host], s)
		}
	case history.Unregister:
		if op.Channel == "" {
			p.close(registrationKey{op.Topic, op.Producer, op.Node}, op.Call)
		}
	case history.Disconnect, history.Vanish:
		for _, s := range p.bySession[op.Session] {
			p.close(s, op.Call)
		}
	case history.Lost:
		p.heard[[2]string{op.Producer, op.Node}] = op.Call
		for _, s := range p.bySession[op.Session] {
			p.lost[s] = op.Return
		}
	case history.DeleteTopic, history.Tombstone:
		if op.Kind == history.Tombstone {
			p.tombs[[2]string{op.Topic, op.Producer}] = true
		} else {
			p.deleted[op.Topic] = max(p.deleted[op.Topic], op.Return)
		}
		for s := range p.open {
			if s.topic == op.Topic && (op.Kind == history.DeleteTopic || s.producer == op.Producer) {
				p.close(s, op.Call)
			}
		}
	}
}

// endBy lets the open periods of keys end no later than at. They stay open, because ops are taken in the
// order of their calls: a later op, such as a tombstone, can still end a period before that time.
func (p *presence) endBy(keys []registrationKey, at time.Duration) {
	for _, s := range keys {
		_, open := p.open[s]
		if end, ok := p.ends[s]; open && (!ok || at < end) {
			p.ends[s] = at
		}
	}
}

func (p *presence) close(s registrationKey, until time.Duration) {
	from, ok := p.open[s]
	if !ok {
		return
	}
	if end, ok := p.ends[s]; ok {
		until = min(until, end)
	}
	if until > from {
		p.closed[s] = append(p.closed[s], window{from, until})
	}
	delete(p.open, s)
	delete(p.ends, s)
	delete(p.lost, s)
}

// missing finds the default lookups, on members that were up, that omitted an nsqd that should
// have been listed and were not marked as stale. lacking has an entry for each op: how long all
// lookups of its topic on its member had omitted an nsqd by then, or 0 if the op omitted none.
// An upstream nsqlookupd is expected to list only the nsqds registered with it.
func missing(run *history.Run, down outages) (lacking []time.Duration, m Missing) {
	type place struct{ topic, node string }
	wanted := make(map[place]map[string][]window) // by producer
	want := func(at place, producer string, windows []window) {
		if wanted[at] == nil {
			wanted[at] = make(map[string][]window)
		}
		wanted[at][producer] = append(wanted[at][producer], windows...)
	}
	for s, windows := range presences(run).closed {
		nodes := run.Header.Nodes
		if run.Header.Against == "stock" {
			nodes = []string{s.node}
		}
		for _, node := range nodes {
			want(place{s.topic, node}, s.producer, windows)
		}
	}

	for _, producers := range wanted {
		for producer, windows := range producers {
			producers[producer] = joined(windows)
		}
	}

	lacking = make([]time.Duration, len(run.Ops))
	since := make(map[place]time.Duration)
	for i := range run.Ops {
		op := &run.Ops[i]
		defaultLookup := op.Kind == history.Lookup && !op.Consistent
		answered := op.Outcome == history.Done && op.Answer != nil
		if !defaultLookup || !answered || isStale(op) || down.during(op) {
			continue
		}
		at := place{op.Topic, op.Node}
		if !lacks(op, wanted[at]) {
			delete(since, at)
			continue
		}

		m.Lookups++
		if len(op.Answer.Producers) == 0 {
			m.Empty++
		}
		// If the member has been down in the meantime, a new streak starts.
		if begun, ok := since[at]; !ok || down.overlap(op.Node, begun, op.Call) {
			since[at] = op.Call
		}
		lacking[i] = max(op.Return-since[at], 1)
		m.Longest = max(m.Longest, sec(lacking[i]))
	}
	return lacking, m
}

// lacks reports whether the response to op omits a producer that it should list.
func lacks(op *history.Op, wanted map[string][]window) bool {
	for producer, windows := range wanted {
		if _, listed := slices.BinarySearch(op.Answer.Producers, producer); listed {
			continue
		}
		for _, w := range windows {
			if w.from+listingDelay <= op.Call && op.Return < w.to {
				return true
			}
		}
	}
	return false
}
