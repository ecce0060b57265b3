package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// minForeignShare is the share of the CPUs that other programs must use to delay the cluster. A
// smaller share may be the kernel's work for the cluster's own disks.
const minForeignShare = 0.25

// A machine is saturated if saturatedShare of the time is lost, from saturationMargin before a miss
// until saturationMargin after it. The workload then queues up, so that a delay can be any multiple
// of the time that was lost during it.
const (
	saturatedShare   = 2.0 / 3
	saturationMargin = 5 * time.Second
)

// A starvation is time that the cluster and its clients lost to other programs on the machine. See
// "Busy machines" in docs/operations/fault-injection.md.
type starvation struct {
	span  interval
	lost  time.Duration
	share float64 // of the CPUs, used by other programs
	drill string  // the drill that ran at the end of span; "": the run has no drill
}

func (s *starvation) String() string {
	return fmt.Sprintf("other programs used %.0f %% of the CPUs, and delayed the cluster by %s within %s",
		100*s.share, seconds(s.lost), seconds(s.span.to-s.span.from))
}

// starvationIn returns the time lost in span: the wait for a CPU, multiplied by the share of other
// programs. A blocked daemon does not wait for a CPU, and a spinning daemon lowers that share.
// Machine pauses do not count, because measured times already exclude them.
func (e *evidence) starvationIn(span interval) starvation {
	all := e.run.Contention
	first, _ := slices.BinarySearchFunc(all, span.from+1, func(c Contention, t time.Duration) int { return cmp.Compare(c.To, t) })
	var waited, foreign, covered time.Duration
	for _, c := range all[first:] {
		if c.From >= span.to {
			break
		}
		begin := max(span.from, min(c.From, c.To-c.Waited))
		waited += min(c.Waited, min(c.To, span.to)-begin)
		foreign += c.Foreign
		covered += c.To - c.From
	}

	s := starvation{span: span, share: min(1, float64(foreign)/float64(max(1, covered)))}
	if s.share >= minForeignShare {
		waited = min(waited, span.to-span.from) - e.frozen.during(span.from, span.to).sum()
		s.lost = time.Duration(s.share * float64(max(0, waited)))
		s.drill = e.drillAt(span.to)
	}
	return s
}

// drillAt returns the last drill that started before t, or the first drill.
func (e *evidence) drillAt(t time.Duration) string {
	starts := e.run.Header.Starts
	if len(starts) == 0 {
		return ""
	}
	next, _ := slices.BinarySearchFunc(starts, t, func(s Start, t time.Duration) int { return cmp.Compare(s.At, t) })
	return starts[max(0, next-1)].Drill
}

// saturated returns the starvation around span if the machine was saturated, and otherwise nil.
func (e *evidence) saturated(span interval) *starvation {
	around := interval{max(0, span.from-saturationMargin), min(e.run.Header.Length, span.to+saturationMargin)}
	s := e.starvationIn(around)
	paused := s.share * float64(e.frozen.during(around.from, around.to).sum()) // the workload also queues up in a pause
	if s.lost == 0 || float64(s.lost)+paused < saturatedShare*float64(around.to-around.from) {
		return nil
	}
	s.drill = e.drillAt(span.to)
	return &s
}

// saturatedLive is like saturated, but returns nil if nsqdrill has started the cluster as local processes. A
// saturated host can make any call to a live cluster fail, so the failure proves nothing about that cluster.
func (e *evidence) saturatedLive(span interval) *starvation {
	if !e.isLive() {
		return nil
	}
	return e.saturated(span)
}

// attributeTo makes the saturation s the cause of all failures of f, unless they violate safety.
func (f *finding) attributeTo(s *starvation) {
	failures := slices.Concat(f.Violations, f.late)
	violatesSafety := f.Safety && f.violations > f.missed
	if violatesSafety || len(failures) == 0 {
		return
	}
	if rest, ofDrill := strings.CutPrefix(f.ID, "drill/"); ofDrill { // s names the last drill of the run
		s = new(*s)
		s.drill, _, _ = strings.Cut(rest, "/")
	}
	count := f.violations
	f.violations, f.missed, f.Violations, f.late, f.Narrow = 0, 0, nil, nil, false
	for i := range count {
		f.miss(s, "%s", failures[min(i, len(failures)-1)])
	}
}

// Saturated reports whether other programs saturated the machine during the run as a whole.
func (r *Run) Saturated() bool {
	e := &evidence{run: r, frozen: freezes(r)}
	return e.saturated(interval{0, r.Header.Length}) != nil
}

// overloadFactor is the mean number of runnable threads per core above which a machine is overloaded.
const overloadFactor = 2

// Overloaded returns the share of the CPUs that other programs used during the run, and whether they overloaded
// the machine. The number of runnable threads alone does not show that, because it includes the cluster and the workload.
func (r *Run) Overloaded() (share float64, overloaded bool) {
	h := &r.Header
	s := (&evidence{run: r}).starvationIn(interval{0, h.Length})
	queues := h.Cores > 0 && h.Runnable > float64(overloadFactor*h.Cores)
	return s.share, queues && s.share >= minForeignShare
}

// overloadedLive returns the starvation of a whole live drill if its host was overloaded or saturated, and otherwise nil.
// The cluster may share that host, and the waits of its daemons are not measured.
func (e *evidence) overloadedLive() *starvation {
	whole := interval{0, e.run.Header.Length}
	if _, overloaded := e.run.Overloaded(); overloaded && e.isLive() {
		return new(e.starvationIn(whole))
	}
	return e.saturatedLive(whole)
}

// isLive reports whether the daemons are not processes of nsqdrill.
func (e *evidence) isLive() bool { return e.run.Header.Env == "hooks" || e.run.Header.Env == "compose" }

// RecoveryTimeout is how long nsqdrill waits for a healthy cluster after a fault has ended.
const RecoveryTimeout = time.Minute

// starvedRecovery returns the starvation that explains why the wait for the recovery from f timed out, or nil.
func (e *evidence) starvedRecovery(f *Fault) *starvation {
	if !strings.HasPrefix(f.Note, NotWell) {
		return nil
	}
	s := e.saturated(interval{f.End, f.End + RecoveryTimeout})
	if s == nil || s.drill == "" {
		return nil
	}
	return s
}

// starvedFor returns the starvation in span if it lasted at least excess or the machine was
// saturated, and otherwise nil.
func (e *evidence) starvedFor(span interval, excess time.Duration) *starvation {
	s := e.starvationIn(span)
	if s.lost == 0 || s.lost < excess {
		return e.saturated(span)
	}
	return &s
}

// starvedPast returns the starvation without which span would have been within bound, or nil.
func (e *evidence) starvedPast(span interval, bound time.Duration) *starvation {
	return e.starvedFor(span, e.elapsedWithoutPauses(span.from, span.to)-bound)
}

// starvedTimeout returns the starvation that explains a wait without a result, or nil. The time
// that the wait would have needed is unknown, so half of it must have been lost.
func (e *evidence) starvedTimeout(span interval) *starvation {
	return e.starvedFor(span, e.elapsedWithoutPauses(span.from, span.to)/2)
}

// starvedCall returns the starvation that explains why op failed, or nil.
func (e *evidence) starvedCall(op *Op) *starvation {
	if op.failedFast() {
		return e.saturated(interval{op.Call, op.Return})
	}
	return e.starvedTimeout(interval{op.Call, op.Return})
}

// starvedSession returns the starvation that explains the loss of s at t, or nil.
func (e *evidence) starvedSession(s *session, t time.Duration) *starvation {
	if s.waited < closesAfter {
		return e.saturated(interval{t, t})
	}
	return e.starvedTimeout(interval{t - s.waited, t})
}

// starvedChange returns the starvation that explains why a change due by deadline was still missing
// at t, or nil.
func (e *evidence) starvedChange(deadline, t time.Duration) *starvation {
	return e.starvedFor(interval{deadline - sessionEndDeadline, t}, t-deadline)
}

// starvedElection returns a starvation that can have cost the lease of the leader that was replaced
// at t, or nil.
func (e *evidence) starvedElection(t time.Duration) *starvation {
	for end := t; end >= t-electedWithin; end -= electionBy / 3 {
		if s := e.starvedFor(interval{end - 2*electionBy, end}, electionBy); s != nil {
			return s
		}
	}
	return nil
}

// starvedAtLeast returns the first starvation of failures if at least n of them have one, and
// otherwise nil.
func starvedAtLeast[T interval | time.Duration | *Op](n int, failures []T, explain func(T) *starvation) *starvation {
	var first *starvation
	for _, failure := range failures {
		if s := explain(failure); s != nil {
			first = cmp.Or(first, s)
			n--
		}
	}
	if n > 0 {
		return nil
	}
	return first
}

// starvedOutages returns the starvation of the longest of outages if starvation explains all that
// exceed bound, and otherwise nil.
func (e *evidence) starvedOutages(outages []interval, bound time.Duration) *starvation {
	long := slices.DeleteFunc(slices.Clone(outages), func(i interval) bool { return e.elapsedWithoutPauses(i.from, i.to) <= bound })
	slices.SortFunc(long, func(a, b interval) int { return cmp.Compare(b.to-b.from, a.to-a.from) })
	return starvedAtLeast(len(long), long, func(i interval) *starvation { return e.starvedPast(i, bound) })
}
