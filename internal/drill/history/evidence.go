package history

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"
)

// never is a time after all others.
const never = time.Duration(math.MaxInt64)

// evidence is a run indexed for the checkers. It is immutable after construction, so concurrent
// reads are safe.
type evidence struct {
	run    *Run
	limits Limits
	ours   bool // the run is against nsqraft, which has consistent reads and an index

	// lateCommits is set in a copy that is used to repeat failed linearizability searches without
	// the deadline of PENDING commands.
	lateCommits bool
	// starvedCommits is set in a copy that extends this deadline by the starvation before it.
	starvedCommits bool

	topics    []*topic // sorted by name; excludes the topics of real nsqds
	sessions  map[int64]*session
	nsqds     map[string][]*session      // by producer
	down      map[string]intervals       // by node: when it was stopped or unreachable for clients
	hit       map[string]intervals       // by node: when it was the target of any fault
	deaths    map[string][]time.Duration // by node: when its process ended, in order
	out       map[string]intervals       // by node: when it could not take part in the cluster
	hampered  map[string]intervals       // by node: when its packets were dropped or delayed, or its disk was slow
	hidden    map[string]intervals       // by node: when it may have missed the closing of a connection
	current   map[string]intervals       // by node: when it was known to be ready and not lagging
	aged      map[string][]*Op           // by node: the default lookups with a known data age
	leaders   []leaderChange
	rollbacks []rollback
	customs   []*Fault
	loses     intervals            // when the leader's packets were dropped
	slowed    intervals            // when the leader's disk had just become slow
	apart     map[string]intervals // by node: when its link to the leader was cut
	noQuorum  intervals
	forcing   intervals // when the surviving member restarted to force a new cluster
	frozen    intervals // machine pauses; see freezes
	// standstill covers the write outages (see stalls) and the times without a quorum.
	standstill intervals
}

// A topic holds the writes and lookups of one topic.
type topic struct {
	name       string
	ops        []*Op // writes that were not refused, including session ends
	consistent []*Op // successful consistent lookups
	local      []*Op
	present    map[string]presences // by producer
	refused    map[string]bool      // producers of refused registrations
	tombstoned bool
}

// A session is one connection of an nsqd.
type session struct {
	id         int64
	node       string
	producer   string
	topics     map[string]bool
	first      time.Duration // start of the first call
	lastDone   time.Duration // start of the last accepted call
	end        *Op           // Disconnect, Vanish or Lost; nil: it stayed open
	late       bool          // the last answer came after an upstream nsqd's deadline
	seemedLate bool          // the member may have thought so
	waited     time.Duration // longest wait of an unanswered command; 0: there was none
	timedOut   *Op           // a call without a response by an upstream nsqd's deadline; nil: there was none

	uncommitted []*Op         // the PENDING registrations since the last one with OK
	rejected    time.Duration // see rejectedFrom
}

// An interval is a time span that includes both endpoints.
type interval struct{ from, to time.Duration }

// intervals are sorted and disjoint.
type intervals []interval

// merge returns the union of all as intervals. It sorts all in place.
func merge(all []interval) intervals {
	slices.SortFunc(all, func(a, b interval) int { return cmp.Compare(a.from, b.from) })
	var merged intervals
	for _, i := range all {
		if n := len(merged); n > 0 && i.from <= merged[n-1].to {
			merged[n-1].to = max(merged[n-1].to, i.to)
			continue
		}
		merged = append(merged, i)
	}
	return merged
}

func mergeEach(all map[string][]interval) map[string]intervals {
	merged := make(map[string]intervals)
	for node, of := range all {
		merged[node] = merge(of)
	}
	return merged
}

// first returns the first interval of s that overlaps [from, to].
func (s intervals) first(from, to time.Duration) (interval, bool) {
	i, _ := slices.BinarySearchFunc(s, from, func(i interval, t time.Duration) int { return cmp.Compare(i.to, t) })
	if i < len(s) && s[i].from <= to {
		return s[i], true
	}
	return interval{}, false
}

func (s intervals) overlap(from, to time.Duration) bool {
	_, ok := s.first(from, to)
	return ok
}

// lasted returns the interval from the start of f until it healed.
func (f *Fault) lasted() interval {
	if f.Healed == 0 {
		return interval{f.Begin, never}
	}
	return interval{f.Begin, f.Healed}
}

func newEvidence(run *Run, l Limits) *evidence {
	e := readRun(run)
	e.limits = l
	for _, t := range e.topics {
		t.present = e.presences(t)
	}
	return e
}

// readRun indexes run, except for the presences of producers, which newEvidence adds.
func readRun(run *Run) *evidence {
	e := &evidence{
		run: run, ours: run.Header.Against != "stock", frozen: freezes(run), rollbacks: rollbacksOf(run), customs: customFaults(run),
		sessions: make(map[int64]*session), nsqds: make(map[string][]*session), aged: make(map[string][]*Op),
	}
	e.leaders = leaderChanges(run.Samples, e.rollbacks)
	e.readFaults()
	e.readOps()
	e.standstill = merge(slices.Concat(stalls(run), e.noQuorum))
	e.loses, e.slowed = e.leaderHampered()
	e.apart = e.cutFromLeader()
	e.current = currentMembers(run)
	return e
}

// cutsOff contains the fault kinds that exclude a running member from the cluster: it cannot
// receive from its peers, send to them, or write its log.
var cutsOff = map[string]bool{
	"isolate": true, "deaf": true, "mute": true, "split": true,
	"inbound": true, "black_hole": true, "disk_hang": true, "disk_full": true,
}

// hides contains the fault kinds that can keep a member from noticing a closed connection.
var hides = map[string]bool{"unreach": true, "loss": true}

// stopsPart reports whether f keeps its targets, or the targets that exited because of it, from
// taking part in the cluster.
func (f *Fault) stopsPart() bool {
	return (takesDown[f.Kind] && f.Kind != "unreach") || cutsOff[f.Kind] || f.Ended != ""
}

// storm is the kind of a reconnect storm, in which many clients connect at once. It is recorded
// as a fault, but does not count as a failure of any node.
const storm = "storm"

// poison is the kind of a consumer that always requeues one message. Like storm, it does not
// count as a failure of any node.
const poison = "poison"

// readFaults computes the intervals in which faults affected each node.
func (e *evidence) readFaults() {
	hidden := make(map[string][]interval)
	down := make(map[string][]interval)
	hit := make(map[string][]interval)
	out := make(map[string][]interval)
	hampered := make(map[string][]interval)
	e.deaths = make(map[string][]time.Duration)
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		if f.Kind == storm || f.Kind == poison {
			continue
		}

		for _, node := range f.Targets() {
			hit[node] = append(hit[node], f.lasted())
			if f.kills(node) {
				e.deaths[node] = append(e.deaths[node], f.Begin) // faults are by Begin
			}
			if f.takesDown(node) {
				down[node] = append(down[node], f.lasted())
			}
			if hides[f.Kind] {
				hidden[node] = append(hidden[node], f.lasted())
			}
			if f.Kind == "loss" || f.Kind == "delay" || f.Kind == "thin" || f.Kind == "slow_fsync" {
				hampered[node] = append(hampered[node], f.lasted())
			}
		}

		if f.Kind == "recover" { // the survivor restarts to force a new cluster
			e.forcing = append(e.forcing, interval{f.Begin, max(f.Begin, f.Began)})
			for _, node := range e.run.Header.Nodes {
				if !f.hits(node) {
					down[node] = append(down[node], interval{f.Begin, max(f.Begin, f.Began)})
				}
			}
		}
		if f.stopsPart() {
			for _, node := range e.cutOff(f) {
				out[node] = append(out[node], f.lasted())
			}
		}
	}

	e.down = mergeEach(down)
	e.hit = mergeEach(hit)
	e.out = mergeEach(out)
	e.hampered = mergeEach(hampered)
	e.hidden = mergeEach(hidden)
	e.noQuorum = e.withoutQuorum(out)
}

// cutOff returns the nodes that f excludes from the cluster. For a split, this is the smaller
// side.
func (e *evidence) cutOff(f *Fault) []string {
	targets := f.Targets()
	if !takesDown[f.Kind] && !cutsOff[f.Kind] {
		targets = strings.Split(f.Ended, ",")
	}
	nodes := e.run.Header.Nodes
	if f.Kind != "split" || len(targets) <= len(nodes)/2 {
		return targets
	}
	var rest []string
	for _, n := range nodes {
		if !slices.Contains(targets, n) {
			rest = append(rest, n)
		}
	}
	return rest
}

// withoutQuorum returns the intervals without a quorum, given when each member was out of the cluster.
func (e *evidence) withoutQuorum(out map[string][]interval) intervals {
	type edge struct {
		at   time.Duration
		more int
	}
	var edges []edge
	nodes := 0
	for _, node := range e.run.Header.Nodes {
		nodes++
		for _, i := range merge(out[node]) {
			edges = append(edges, edge{i.from, 1})
			if i.to < never {
				edges = append(edges, edge{i.to, -1})
			}
		}
	}
	slices.SortStableFunc(edges, func(a, b edge) int { return cmp.Compare(a.at, b.at) })

	majority := nodes/2 + 1
	var found []interval
	gone := 0
	for i, x := range edges {
		gone += x.more
		until := never
		if i+1 < len(edges) {
			until = edges[i+1].at
		}
		if nodes-gone < majority {
			found = append(found, interval{x.at, until})
		}
	}
	return merge(found)
}

func byCall(a, b *Op) int { return cmp.Compare(a.Call, b.Call) }

// readOps groups the operations by topic and by session.
func (e *evidence) readOps() {
	topics := make(map[string]*topic)
	real := make(map[string]bool)
	of := func(name string) *topic {
		t := topics[name]
		if t == nil {
			t = &topic{name: name, refused: make(map[string]bool)}
			topics[name] = t
		}
		return t
	}

	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		switch op.Kind {
		case Publish:
			real[op.Topic] = true
		case Lookup:
			e.readLookup(of(op.Topic), op)
		case Connect, Ping, Register, Unregister, Disconnect, Vanish, Lost:
			e.readSession(op, of)
		case CreateTopic, CreateChannel, DeleteTopic, DeleteChannel, Tombstone:
			if slices.Contains(e.run.Header.NSQDs, op.Node) {
				real[op.Topic] = true
				continue
			}
			if op.Outcome != Refused {
				t := of(op.Topic)
				t.ops = append(t.ops, op)
				t.tombstoned = t.tombstoned || op.Kind == Tombstone
			}
		}
	}

	for _, s := range e.sessions {
		e.nsqds[s.producer] = append(e.nsqds[s.producer], s)
		for _, op := range s.uncommitted {
			s.rejected = min(s.rejected, e.rejectedFrom(of(op.Topic), op))
		}
		for name := range s.topics {
			if s.end != nil {
				of(name).ops = append(of(name).ops, s.end)
			}
		}
	}

	for name, t := range topics {
		if real[name] {
			continue
		}
		slices.SortStableFunc(t.ops, byCall)
		e.topics = append(e.topics, t)
	}
	slices.SortFunc(e.topics, func(a, b *topic) int { return strings.Compare(a.name, b.name) })
}

func (e *evidence) readLookup(t *topic, op *Op) {
	switch {
	case op.Outcome != Done || op.Answer == nil:
	case op.Consistent:
		t.consistent = append(t.consistent, op)
	default:
		t.local = append(t.local, op)
		if op.Answer.StaleMS >= 0 {
			e.aged[op.Node] = append(e.aged[op.Node], op)
		}
	}
}

// readSession adds op to its session, which it creates at the session's first call. It also adds a
// registration or its removal to its topic, which topicOf returns or creates.
func (e *evidence) readSession(op *Op, topicOf func(string) *topic) {
	s := e.sessions[op.Session]
	if s == nil {
		s = &session{id: op.Session, node: op.Node, producer: op.Producer, topics: make(map[string]bool), first: op.Call, rejected: never}
		e.sessions[op.Session] = s
	}

	switch op.Kind {
	case Disconnect, Vanish, Lost:
		if s.end == nil { // operations are sorted by Call, so this is the earliest end
			s.end = op
		}
		return
	case Register, Unregister:
		t := topicOf(op.Topic)
		if op.Outcome == Refused { // it had no effect, so it is no write of the topic
			if op.Kind == Register {
				t.refused[op.Producer] = true
			}
			return
		}
		t.ops = append(t.ops, op)
		s.topics[op.Topic] = true
		if op.Outcome == Done { // an OK also acknowledges the session's earlier PENDING commands
			s.uncommitted = nil
		} else if op.Kind == Register && op.Pending {
			s.uncommitted = append(s.uncommitted, op)
		}
	}

	if s.producer == "" {
		s.producer = op.Producer
	}

	// Record what can explain a later loss of the session; see lossCause and sessionLossTolerated.
	switch {
	case op.accepted():
		s.lastDone = max(s.lastDone, op.Call)
		s.late = op.Return-op.Call >= deadline
		s.seemedLate = e.pausedWhileAnswering(op)
	case op.Outcome == Unknown:
		s.waited = max(s.waited, op.Return-op.Call)
		if op.Return-op.Call >= deadline {
			s.timedOut = op
		}
	}
}

// shows reports whether the answer lists producer.
func (a *Answer) shows(producer string) bool {
	_, ok := slices.BinarySearch(a.Producers, producer)
	return ok
}

// leadershipTransferTime is the time within which a leader with a slow disk transfers leadership and the
// delayed commands complete.
const leadershipTransferTime = 2 * time.Second

// leaderHampered returns the intervals in which the leader's packets were dropped or its links had
// just broken, and those in which its disk had just become slow.
func (e *evidence) leaderHampered() (loses, slowed intervals) {
	var dropped, slow []interval
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		if !slices.ContainsFunc(f.Targets(), func(n string) bool { return e.led(n, f.lasted()) }) {
			continue
		}
		switch {
		case f.Kind == "loss":
			dropped = append(dropped, f.lasted())
		case breaksLinks[f.Kind] && f.stopsPart():
			dropped = append(dropped, interval{f.Begin, min(f.lasted().to, f.Begin+ConnectedWithin)})
		case f.Kind == "slow_fsync":
			slow = append(slow, interval{f.Begin, min(f.lasted().to, max(f.Begin, f.Began)+leadershipTransferTime)})
		}
	}
	return merge(dropped), merge(slow)
}

// led reports whether node was the leader at any time in span.
func (e *evidence) led(node string, span interval) bool {
	for i, c := range e.leaders {
		until := never
		if i+1 < len(e.leaders) {
			until = e.leaders[i+1].at
		}
		if c.node == node && c.at <= span.to && until >= span.from {
			return true
		}
	}
	return false
}

// cutFromLeader returns, for each member, the intervals in which its link to the leader was
// cut.
func (e *evidence) cutFromLeader() map[string]intervals {
	apart := make(map[string][]interval)
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		if ends := f.Targets(); (f.Kind == "cut" || f.Kind == "one_way") && len(ends) == 2 {
			for k, node := range ends {
				if e.led(ends[1-k], f.lasted()) {
					apart[node] = append(apart[node], f.lasted())
				}
			}
		}
	}
	return mergeEach(apart)
}

// A leaderChange is the first observation of a leader in a term.
type leaderChange struct {
	at     time.Duration // time of the sample
	node   string
	sample Sample
}

func leaderChanges(samples []Sample, turns []rollback) []leaderChange {
	var changes []leaderChange
	seen := make(map[epochNumber]bool)
	for _, s := range samples {
		if now := asOf(turns, s.At, s.Term); s.Answered && s.Role == "leader" && !seen[now] {
			seen[now] = true
			changes = append(changes, leaderChange{s.At, s.Node, s})
		}
	}
	for _, s := range samples { // a short-lived or slow leader may be known only from its followers
		now := asOf(turns, s.At, s.Term)
		if s.Answered && s.Role == "follower" && s.Leader != "" && !seen[now] {
			seen[now] = true
			changes = append(changes, leaderChange{s.At, s.Leader, s})
		}
	}
	slices.SortStableFunc(changes, func(a, b leaderChange) int { return cmp.Compare(a.at, b.at) })
	return changes
}
