package history

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A target is slowed if the median duration of its calls is at least slowedFactor times, and
// slowedBy more than, the median before the first fault.
const (
	slowedFactor = 3
	slowedBy     = 10 * time.Millisecond
)

// checkCustomEffects sets the result of faults/effective for a run of custom faults. A fault
// without an effect leaves it untested, because the cluster may be expected to hide the fault.
func (e *evidence) checkCustomEffects(effective *finding) {
	var all []string
	without := 0
	for _, f := range e.customs {
		effects := e.effectsOf(f)
		if len(effects) == 0 {
			without++
		}
		all = append(all, effects...)
	}
	slices.Sort(all)
	effective.Observed = strings.Join(slices.Compact(all), ", ")

	if without == 0 {
		return
	}
	why := fmt.Sprintf("no effect was observed in %d of %s", without, numbered(len(e.customs), "custom fault"))
	if e.starvedTimeout(interval{0, e.run.Header.Length}) != nil {
		why += ", but the machine was busy enough to hide one"
	}
	effective.onlyMeasure(why)
}

// effectsOf returns the effects that were observed during f, and that starvation does not explain.
// They may contain duplicates.
func (e *evidence) effectsOf(f *Fault) (effects []string) {
	elected := func(c leaderChange) bool { return f.lasts(c.at) && e.starvedElection(c.at) == nil }
	if f.OldLeader != "" && slices.ContainsFunc(e.leaders, elected) {
		effects = append(effects, "a leader was elected")
	}

	for _, x := range e.run.Header.Exits {
		if f.hits(x.Node) && f.lasts(x.At) {
			effects = append(effects, x.Node+" exited")
		}
	}

	for _, node := range f.Targets() {
		leaderless := func(s Sample) bool {
			ofTargetDuringFault := s.Node == node && f.lasts(s.At)
			reportsNoLeader := s.Answered && s.Leader == ""
			return ofTargetDuringFault && reportsNoLeader && e.starvedElection(s.At) == nil
		}
		if e.ours && slices.ContainsFunc(e.run.Samples, leaderless) {
			effects = append(effects, node+" had no leader")
		}
		for _, kind := range []Kind{Lookup, TimedWrite, Publish} {
			if effect := e.effectOnCalls(f, node, kind); effect != "" {
				effects = append(effects, "requests to "+node+" "+effect)
			}
		}
	}
	return effects
}

// effectOnCalls returns "failed", "were slow" or "" for the calls of one kind to node during f.
func (e *evidence) effectOnCalls(f *Fault, node string, kind Kind) string {
	var before, during spread
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		switch {
		case op.Node != node || op.Kind != kind:
		case op.Return < e.customs[0].Begin:
			before.add(op.Return - op.Call)
		case op.Return < f.Begin || op.Call > f.lasted().to:
		case e.starvedCall(op) != nil:
		case op.Outcome != Done:
			return "failed"
		default:
			during.add(e.elapsedWithoutPauses(op.Call, op.Return) - e.starvationIn(interval{op.Call, op.Return}).lost)
		}
	}

	usual := before.quantile(0.5)
	if during.quantile(0.5) >= max(slowedFactor*usual, usual+slowedBy) || during.quantile(1) >= before.quantile(1)+shortestStall {
		return "were slow"
	}
	return ""
}
