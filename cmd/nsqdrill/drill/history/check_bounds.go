package history

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
)

// minWrites is the minimum number of write attempts on surviving members during a fault for
// its write outage to be meaningful.
const minWrites = 5

// checkBounds checks the measured effects of each episode against the bounds of its drill.
func checkBounds(e *evidence) []*finding {
	episodes := e.episodes()
	figures := e.figures(episodes)
	var drills []string
	byDrill := make(map[string][]int)
	for i, fig := range figures {
		if byDrill[fig.Drill] == nil {
			drills = append(drills, fig.Drill)
		}
		byDrill[fig.Drill] = append(byDrill[fig.Drill], i)
	}
	slices.Sort(drills)
	var all []*finding
	for _, drill := range drills {
		all = append(all, e.drill(drill, byDrill[drill], episodes, figures)...)
	}
	return all
}

// drill checks the bounds of one drill. times contains the indexes of its episodes in episodes
// and figures.
func (e *evidence) drill(name string, times []int, episodes []*episode, figures []Figure) []*finding {
	b, promised := e.run.Header.BoundOf(name)
	gap := newFinding("drill/"+name+"/writes", false, "Writes continue on surviving members.")
	recovery := newFinding("drill/"+name+"/recovery", false, "Writes resume after the fault ends.")
	changes := newFinding("drill/"+name+"/leaders", false, "The leader changes no more often than the drill allows.")
	lookups := newFinding("drill/"+name+"/lookups", false, "Lookups on surviving members do not fail.")

	var gaps, leaders, recoveries spread
	mostChanges, afterPauses, failed, lagging, restarting, made := 0, 0, 0, 0, 0, 0
	for _, i := range times {
		what, fig := episodes[i], &figures[i]
		if !what.verified {
			for _, claim := range []*finding{gap, recovery, changes, lookups} {
				claim.markInconclusive("%s had no observable effect", what)
			}
			continue
		}

		gap.seen++
		gaps.add(fig.WriteGap)
		if fig.Writes < minWrites {
			gap.markInconclusive("%s: clients attempted only %s on surviving members", what, numbered(fig.Writes, "write"))
		}
		if b.WriteGap > 0 && fig.WriteGap > b.WriteGap {
			gap.exceedBound(e.starvedOutages(what.gaps, b.WriteGap), fig.WriteGap, b.WriteGap,
				"slow: %s: no write was acknowledged for %s", what, seconds(fig.WriteGap))
		}

		recovery.seen++
		if fig.Writes < minWrites {
			recovery.markInconclusive("%s: clients attempted only %s on surviving members", what, numbered(fig.Writes, "write"))
		}
		if fig.Recovery > 0 {
			recoveries.add(fig.Recovery)
		}
		if b.Recovery > 0 && fig.Recovery > b.Recovery {
			recovery.exceedBound(e.starvedPast(what.recovery, b.Recovery), fig.Recovery, b.Recovery,
				"slow: %s: writes resumed only %s after the fault ended", what, seconds(fig.Recovery))
		}

		changes.seen++
		if !e.sampled(what) {
			changes.markInconclusive("%s: no member reported its leader during the fault", what)
		}
		mostChanges = max(mostChanges, fig.LeaderChanges-fig.Freezes)
		afterPauses += fig.Freezes
		if fig.NewLeader > 0 {
			leaders.add(fig.NewLeader)
		}
		if promised && b.LeaderChanges >= 0 && fig.LeaderChanges > b.LeaderChanges+fig.Freezes {
			starved := starvedAtLeast(len(what.elections)-b.LeaderChanges, what.elections, e.starvedElection)
			changes.miss(starved, "unstable: %s: %s", what, numbered(fig.LeaderChanges, "new leader"))
		}

		made += fig.Lookups
		failures := slices.Concat(what.failures, what.lagging)
		restarting += fig.LookupsRestarting
		if b.EachMember > maxLag || b.RandomLoss { // the bound allows a member to lag
			failures = what.failures
			lagging += fig.LookupsLagging
		}
		failed += len(failures)
		if len(failures) > 0 {
			lookups.miss(starvedAtLeast(len(failures), failures, e.starvedCall),
				"failed: %s: %s of %s failed, for up to %s", what, format.Integer(len(failures)), format.Count(fig.Lookups, "lookup"),
				seconds(fig.LookupGap))
		}
	}

	if len(recoveries.values) == 0 {
		recovery.markInconclusive("writes did not stop long enough during the fault to measure their recovery")
	}
	lookups.seen = made
	gap.Observed, recovery.Observed = gaps.String(), recoveries.String()
	changes.Observed = "at most " + numbered(mostChanges, "change")
	if afterPauses > 0 {
		changes.Observed += fmt.Sprintf("; not counting %s after a machine pause", numbered(afterPauses, "change"))
	}
	changes.Observed += "; time to a new leader: " + leaders.String()
	lookups.Observed = fmt.Sprintf("%d of %d failed", failed, made)
	if restarting > 0 {
		lookups.Observed += fmt.Sprintf(", apart from %d while the surviving member restarted", restarting)
	}
	if lagging > 0 {
		lookups.Observed += fmt.Sprintf("; a lagging member returned 503 for an unknown topic %s", numbered(lagging, "time"))
	}
	for _, claim := range []*finding{gap, recovery, changes, lookups} {
		claim.setEvidence("ran %s%s", numbered(len(times), "time"), e.pauseNote())
	}

	e.setBound(gap, b.WriteGap > 0, bound(b.WriteGap))
	e.setBound(recovery, b.Recovery > 0, bound(b.Recovery))
	e.setBound(changes, promised && b.LeaderChanges >= 0, fmt.Sprintf("≤ %d", b.LeaderChanges))
	e.setBound(lookups, true, "0 failures")

	all := []*finding{gap, recovery, changes, lookups}
	if b.Registered > 0 {
		all = append(all, e.registered(name, b.Registered, times, episodes))
	}
	if b.EachMember > 0 {
		all = append(all, e.eachMember(name, b.EachMember, times, episodes))
	}
	return all
}

// registered checks that all nsqds of a reconnect storm register within the given time. Only a
// limited number connect concurrently, so slow members show in the total time rather than in
// the time of any single nsqd.
func (e *evidence) registered(name string, within time.Duration, times []int, episodes []*episode) *finding {
	in := newFinding("drill/"+name+"/registered", false, "All connecting nsqds are registered within the time bound.")
	var took spread
	for _, i := range times {
		what := episodes[i]
		if !what.verified {
			in.markInconclusive("%s: not all nsqds were registered", what)
			continue
		}
		in.seen++
		span := interval{what.faults[0].Begin, what.faults[0].End}
		d := e.elapsedWithoutPauses(span.from, span.to)
		took.add(d)
		if d > within {
			in.exceedBound(e.starvedPast(span, within), d, within, "slow: %s: registering all nsqds took %s", what, seconds(d))
		}
	}
	in.Observed = took.String()
	in.setEvidence("ran %s%s", numbered(len(times), "time"), e.pauseNote())
	e.setBound(in, true, bound(within))
	return in
}

// maxNarrowExcess limits a narrow miss of a long time bound.
const maxNarrowExcess = time.Second

// exceedBound records that a drill took longer than its bound. s is as in miss.
func (f *finding) exceedBound(s *starvation, took, bound time.Duration, format string, args ...any) {
	f.miss(s, format, args...)
	if s == nil {
		f.Narrow = f.violations == 1 && took-bound <= min(bound, maxNarrowExcess)
	}
}

// sampled reports whether any member responded to a status sample during ep.
func (e *evidence) sampled(ep *episode) bool {
	return slices.ContainsFunc(e.run.Samples, func(s Sample) bool { return s.Answered && ep.begin <= s.At && s.At <= ep.over })
}

// numbered formats a count with its noun: "1 time", "2 times", "2 deliveries".
func numbered(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	if stem, ok := strings.CutSuffix(what, "ry"); ok {
		what = stem + "rie"
	}
	return fmt.Sprintf("%d %ss", n, what)
}

func bound(d time.Duration) string { return "≤ " + seconds(d) }

// setBound sets the bound of f. If promised is false, or the run is against upstream NSQ, it
// marks f as not tested instead and keeps the measurements. For upstream NSQ it also discards
// the violations.
func (e *evidence) setBound(f *finding, promised bool, bound string) {
	switch {
	case !e.ours:
		f.onlyMeasure("upstream NSQ does not guarantee this; the measurements are for comparison")
	case !promised:
		f.untested = "this drill has no bound for this measurement"
	default:
		f.Bound = bound
	}
}
