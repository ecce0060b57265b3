package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// A Figure holds the measured effects of an episode on clients of the surviving members. These
// are the members that none of its faults targeted, or all members if all were targeted.
//
// An episode is a group of overlapping faults of one drill. A drill that isolates every member,
// or cuts a link repeatedly, injects several faults, but clients experience them as one.
type Figure struct {
	Fault         int           `json:"fault"`  // ID of the first
	Faults        []int         `json:"faults"` // all IDs
	Drill         string        `json:"drill"`
	Writes        int           `json:"writes"`         // attempts on surviving members
	WriteGap      time.Duration `json:"write_gap"`      // longest time with a write in progress and none acknowledged, excluding machine pauses
	NewLeader     time.Duration `json:"new_leader"`     // from the start until another member became leader; 0: none did
	LeaderChanges int           `json:"leader_changes"` // new terms with a leader
	Freezes       int           `json:"freezes"`        // leader changes that closely followed a machine pause
	Recovery      time.Duration `json:"recovery"`       // from the end, or the return of a quorum, to the first acknowledged write; 0: writes had not stopped
	Lookups       int           `json:"lookups"`        // default lookups on surviving members
	LookupsFailed int           `json:"lookups_failed"`
	LookupGap     time.Duration `json:"lookup_gap"`    // longest time for which a surviving member's default lookups failed
	SessionsLost  int           `json:"sessions_lost"` // on surviving members, as counted by deadline/sessions

	// LookupsLagging counts those of LookupsFailed that a lagging member had to answer with 503,
	// because it did not know the topic.
	LookupsLagging int `json:"lookups_lagging"`
	// LookupsRestarting counts those of LookupsFailed that were made while nsqctl cluster recover
	// restarted the surviving member.
	LookupsRestarting int `json:"lookups_restarting"`
}

// Figures returns the measurements of each episode of run, sorted by start time.
func Figures(run *Run) []Figure {
	e := readRun(run)
	return e.figures(e.episodes())
}

// An episode is a group of overlapping faults of one drill.
type episode struct {
	faults    []*Fault
	begin     time.Duration
	end       time.Duration // when a quorum was possible again, or the last fault was undone; 0: never
	healed    time.Duration // never if it did not heal
	over      time.Duration // end of the Aftermath, or next if that is earlier
	next      time.Duration // start of the next episode, which is measured separately; never: there is none
	oldLeader string
	verified  bool // every fault had an observable effect

	// The observations behind the episode's Figure; set by figures.
	gaps      []interval      // the times without an acknowledged write
	recovery  interval        // from end until writes resumed
	elections []time.Duration // the leader changes that no machine pause explains
	failures  []*Op           // the failed lookups that no restart or lag explains
	lagging   []*Op           // the failed lookups that lag explains
}

// episodes groups the faults into episodes, sorted by start time.
func (e *evidence) episodes() []*episode {
	var all []*episode
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		var ep *episode
		for _, other := range slices.Backward(all) {
			if other.faults[0].Drill == f.Drill && f.Begin <= other.healed {
				ep = other
				break
			}
		}
		if ep == nil {
			ep = &episode{begin: f.Begin, verified: true}
			all = append(all, ep)
		}

		ep.faults = append(ep.faults, f)
		ep.healed = max(ep.healed, f.lasted().to)
		ep.verified = ep.verified && f.Verified
		if ep.oldLeader == "" {
			ep.oldLeader = f.OldLeader
		}
	}

	for i, ep := range all {
		ep.end = e.episodeEnd(ep)
		ep.over = ep.healed
		if ep.over < never {
			ep.over += Aftermath
		}
		ep.next = never
		if i+1 < len(all) {
			ep.next = all[i+1].begin
		}
		ep.over = min(ep.over, ep.next)
	}
	return all
}

// episodeEnd returns when a quorum was possible again if ep removed the quorum, and otherwise when
// its last fault was undone. It returns 0 if a fault was never undone.
func (e *evidence) episodeEnd(ep *episode) time.Duration {
	out := make(map[string][]interval)
	last := time.Duration(0)
	for _, f := range ep.faults {
		if f.End == 0 {
			return 0
		}
		last = max(last, f.End)
		if f.stopsPart() {
			for _, node := range e.cutOff(f) {
				out[node] = append(out[node], interval{f.Begin, f.End})
			}
		}
	}
	if none := e.withoutQuorum(out); len(none) > 0 {
		return none[len(none)-1].to
	}
	return last
}

// endCommand returns the duration of the command that began at ep.end, or 0.
func (ep *episode) endCommand() time.Duration {
	i := slices.IndexFunc(ep.faults, func(f *Fault) bool { return f.End == ep.end })
	if i < 0 {
		return 0
	}
	return ep.faults[i].EndCommand
}

// String names the episode.
func (ep *episode) String() string {
	f := ep.faults[0]
	s := fmt.Sprintf("fault %d, %s of %s at %s", f.ID, f.Kind, f.Target, seconds(f.Begin))
	if n := len(ep.faults); n > 1 {
		s += fmt.Sprintf(", and %d more", n-1)
	}
	return s
}

// Aftermath is how long after an episode has healed its effects are still counted. A lost
// session or a new leader may be observed only then.
const Aftermath = time.Second

// calls holds the operations that figures measures. Each list is sorted by Call.
type calls struct {
	writes, lookups, lost []*Op
	lag                   *lagEvidence
	elected               map[Sample]time.Duration
}

func (e *evidence) figures(episodes []*episode) []Figure {
	run := e.run
	c := calls{lag: newLagEvidence(run), elected: ElectionTimes(run)}
	for i := range run.Ops {
		op := &run.Ops[i]
		switch {
		case op.Writes():
			if slices.Contains(run.Header.Nodes, op.Node) {
				c.writes = append(c.writes, op)
			}
		case op.Kind == Lookup:
			if !op.Consistent {
				c.lookups = append(c.lookups, op)
			}
		case op.Kind == Lost:
			c.lost = append(c.lost, op)
		}
	}
	figures := make([]Figure, len(episodes))
	for i, ep := range episodes {
		figures[i] = c.figure(e, ep)
	}
	return figures
}

// within returns the operations that started from a to b. ops must be sorted by Call.
func within(ops []*Op, a, b time.Duration) []*Op {
	find := func(t time.Duration) int {
		i, _ := slices.BinarySearchFunc(ops, t, func(op *Op, t time.Duration) int { return cmp.Compare(op.Call, t) })
		return i
	}
	from := find(a)
	if b == never {
		return ops[from:]
	}
	return ops[from:max(from, find(b+1))]
}

func (c *calls) figure(e *evidence, ep *episode) Figure {
	fig := Figure{Fault: ep.faults[0].ID, Drill: ep.faults[0].Drill}
	for _, f := range ep.faults {
		fig.Faults = append(fig.Faults, f.ID)
	}

	over := ep.over
	survives := e.survivors(ep)
	for _, l := range e.leaders {
		if l.at < ep.begin || l.at > over {
			continue
		}
		fig.LeaderChanges++
		if e.elections(l.at-electedWithin, l.at) > 0 {
			fig.Freezes++
		} else {
			ep.elections = append(ep.elections, l.at)
		}
		if fig.NewLeader == 0 && l.node != ep.oldLeader {
			fig.NewLeader = l.at - ep.begin
			if c.elected[l.sample] > ep.begin {
				fig.NewLeader = c.elected[l.sample] - ep.begin
			}
		}
	}

	var failing lookupStreaks
	for _, op := range within(c.lookups, ep.begin, over) {
		restarting := e.forcing.overlap(op.Call, op.Return)
		if !survives[op.Node] || (!restarting && !e.reachable(op.Node, op.Call, op.Return)) {
			continue
		}
		fig.Lookups++
		if op.Outcome == Done {
			failing.addSuccess(op)
		} else {
			fig.LookupsFailed++
			failing.addFailure(op)
			switch {
			case restarting:
				fig.LookupsRestarting++
			case c.lag.explains(op):
				fig.LookupsLagging++
				ep.lagging = append(ep.lagging, op)
			default:
				ep.failures = append(ep.failures, op)
			}
		}
	}
	fig.LookupGap = failing.gap

	for _, op := range c.lost {
		if survives[op.Node] && ep.begin <= op.Return && op.Return <= over && !e.sessionLossTolerated(e.sessions[op.Session], op.Return) {
			fig.SessionsLost++
		}
	}

	c.writeGap(e, &fig, ep, survives)
	return fig
}

// survivors returns the members that no fault of ep targets, or all members if all are
// targeted.
func (e *evidence) survivors(ep *episode) map[string]bool {
	left, all := make(map[string]bool), make(map[string]bool)
	for _, node := range e.run.Header.Nodes {
		all[node] = true
		if !slices.ContainsFunc(ep.faults, func(f *Fault) bool { return f.hits(node) }) {
			left[node] = true
		}
	}
	if len(left) == 0 {
		return all
	}
	return left
}

// LongestCall is an upper bound on the duration of any client call.
const LongestCall = 15 * time.Second

// writeGap sets the Writes, WriteGap and Recovery of fig. WriteGap is the longest time in which
// a write was in progress on a surviving member and none was acknowledged. Recovery is how long
// such an outage continued after ep ended.
func (c *calls) writeGap(e *evidence, fig *Figure, ep *episode, survives map[string]bool) {
	over := ep.over
	later := over
	if later < never {
		later += time.Minute // for the write that ends the gap
	}

	var tried, done []*Op
	for _, op := range within(c.writes, max(0, ep.begin-LongestCall), later) {
		if !survives[op.Node] {
			continue
		}
		tried = append(tried, op)
		if op.Call >= ep.begin && op.Call <= over {
			fig.Writes++
		}
		if op.Outcome == Done {
			done = append(done, op)
		}
	}
	slices.SortStableFunc(done, func(a, b *Op) int { return cmp.Compare(a.Return, b.Return) })

	last := time.Duration(0) // when a write was last acknowledged
	for i := 0; i <= len(done); i++ {
		next := never
		if i < len(done) {
			next = done[i].Return
		}
		if since := tryingSince(tried, last, next); since < never && next >= ep.begin && max(last, since) <= over {
			until := next
			if until == never {
				until = tried[len(tried)-1].Return // the history ends here
			}
			ep.gaps = append(ep.gaps, interval{max(since, ep.begin), min(until, ep.next)})
			if ep.end > 0 && since < ep.end && until > ep.end && ep.end-since > time.Second {
				ep.recovery = interval{ep.end, until}
				fig.Recovery = e.elapsedWithoutPauses(ep.end, until)
			}
		}
		last = next
	}
	fig.WriteGap = e.longest(ep.gaps)
}

// tryingSince returns the earliest time between the acknowledgements at from and to at which a
// write was in progress, or never. tried must be sorted by Call.
func tryingSince(tried []*Op, from, to time.Duration) time.Duration {
	i, _ := slices.BinarySearchFunc(tried, from-LongestCall, func(op *Op, t time.Duration) int { return cmp.Compare(op.Call, t) })
	since := never
	for _, op := range tried[i:] {
		switch {
		case op.Call >= to || (since < never && op.Call > since):
			return since
		case op.Return > from:
			since = min(since, max(op.Call, from))
		}
	}
	return since
}
