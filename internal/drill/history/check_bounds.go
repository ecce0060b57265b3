package history

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/admin/format"
)

// minWrites is the minimum number of write attempts on surviving members during a fault for
// its write outage to be meaningful.
const minWrites = 5

// maxEndCommand limits how much of an end command's duration is added to a bound on recovery. It fits one
// SSH command for each member. Without a limit, a command that waits for the cluster would hide a slow recovery.
const maxEndCommand = 3 * time.Second

// A measuredEpisode is an episode with its measurements.
type measuredEpisode struct {
	*episode
	figure *Figure
}

// checkBounds checks the measured effects of each episode against the bounds of its drill.
func checkBounds(e *evidence) []*finding {
	episodes := e.episodes()
	figures := e.figures(episodes)
	byDrill := make(map[string][]measuredEpisode)
	for i, fig := range figures {
		byDrill[fig.Drill] = append(byDrill[fig.Drill], measuredEpisode{episodes[i], &figures[i]})
	}
	var all []*finding
	for _, drill := range slices.Sorted(maps.Keys(byDrill)) {
		all = append(all, e.drill(drill, byDrill[drill])...)
	}
	return all
}

// drill checks the bounds of the named drill in each of its episodes. It measures the writes, the
// recovery, the leader changes and the lookups even if the drill has no bound for them, because the
// report shows them all.
func (e *evidence) drill(name string, episodes []measuredEpisode) []*finding {
	b, promised := e.run.Header.BoundOf(name)
	gap := newFinding("drill/"+name+"/writes", false, "Writes continue on surviving members.")
	recovery := newFinding("drill/"+name+"/recovery", false, "Writes resume after the fault ends.")
	changes := newFinding("drill/"+name+"/leaders", false, "The leader changes no more often than the drill allows.")
	lookups := newFinding("drill/"+name+"/lookups", false, "Lookups on surviving members do not fail.")
	all := []*finding{gap, recovery, changes, lookups}

	// A fault without an effect meets every bound, so its episode is no evidence.
	var effective []measuredEpisode
	for _, ep := range episodes {
		if !ep.verified {
			for _, f := range all {
				f.markInconclusive("%s had no observable effect", ep)
			}
			continue
		}
		effective = append(effective, ep)
		if ep.figure.Writes < minWrites {
			for _, f := range []*finding{gap, recovery} {
				f.markInconclusive("%s: clients attempted only %s on surviving members", ep, numbered(ep.figure.Writes, "write"))
			}
		}
		if !e.sampled(ep.episode) {
			changes.markInconclusive("%s: no member reported its leader during the fault", ep)
		}
	}

	limitsChanges := promised && b.LeaderChanges >= 0
	e.checkWriteOutages(gap, b.WriteGap, effective)
	e.checkRecoveries(recovery, b.Recovery, effective)
	e.checkLeaderChanges(changes, limitsChanges, b.LeaderChanges, effective)
	e.checkDrillLookups(lookups, b, effective)
	for _, f := range all {
		f.setEvidence("ran %s%s", numbered(len(episodes), "time"), e.pauseNote())
	}

	e.setBound(gap, b.WriteGap > 0, bound(b.WriteGap))
	e.setBound(recovery, b.Recovery > 0, bound(b.Recovery))
	e.setBound(changes, limitsChanges, fmt.Sprintf("≤ %d", b.LeaderChanges))
	e.setBound(lookups, true, "0 failures")

	if b.Registered > 0 {
		all = append(all, e.registered(name, b.Registered, episodes))
	}
	if b.EachMember > 0 {
		all = append(all, e.eachMember(name, b.EachMember, episodes))
	}
	return all
}

// checkWriteOutages records the longest write outage of each episode in f. A limit of 0 means none.
func (e *evidence) checkWriteOutages(f *finding, limit time.Duration, episodes []measuredEpisode) {
	var outages spread
	for _, ep := range episodes {
		took := ep.figure.WriteGap
		outages.add(took)
		if limit > 0 && took > limit {
			f.exceedBound(e.starvedOutages(ep.gaps, limit), took, limit, "slow: %s: no write was acknowledged for %s", ep, seconds(took))
		}
	}
	f.seen = len(episodes)
	f.Observed = outages.String()
}

// checkRecoveries records in f how soon writes resumed after each episode. A limit of 0 means none.
func (e *evidence) checkRecoveries(f *finding, limit time.Duration, episodes []measuredEpisode) {
	var recoveries spread
	var longestCommand time.Duration
	for _, ep := range episodes {
		took := ep.figure.Recovery
		if took > 0 { // otherwise, writes had not stopped
			recoveries.add(took)
		}
		// "Fault commands" in docs/operations/live-drills.md: the time of an end command is not the cluster's.
		command := min(ep.endCommand(), maxEndCommand)
		allowed := limit + command
		longestCommand = max(longestCommand, command)
		if limit > 0 && took > allowed {
			f.exceedBound(e.starvedPast(ep.recovery, allowed), took, allowed,
				"slow: %s: writes resumed only %s after the fault ended", ep, seconds(took))
		}
	}
	if len(recoveries.values) == 0 {
		f.markInconclusive("writes did not stop long enough during the fault to measure their recovery")
	}
	f.seen = len(episodes)
	f.Observed = recoveries.String()
	if longestCommand > 0 && len(recoveries.values) > 0 {
		f.Observed += fmt.Sprintf("; the bound excludes up to %s of the end command", seconds(longestCommand))
	}
}

// checkLeaderChanges records the leader changes of each episode in f. If limited is false, it only
// measures them.
func (e *evidence) checkLeaderChanges(f *finding, limited bool, limit int, episodes []measuredEpisode) {
	var elections spread
	most, afterPauses := 0, 0
	for _, ep := range episodes {
		fig := ep.figure
		unexplained := fig.LeaderChanges - fig.Freezes // a pause of the machine can cause an election
		most = max(most, unexplained)
		afterPauses += fig.Freezes
		if fig.NewLeader > 0 {
			elections.add(fig.NewLeader)
		}
		if limited && unexplained > limit {
			// A busy machine must explain every change beyond the limit.
			starved := starvedAtLeast(len(ep.elections)-limit, ep.elections, e.starvedElection)
			f.miss(starved, "unstable: %s: %s", ep, numbered(fig.LeaderChanges, "new leader"))
		}
	}

	f.seen = len(episodes)
	f.Observed = "at most " + numbered(most, "change")
	if afterPauses > 0 {
		f.Observed += fmt.Sprintf("; not counting %s after a machine pause", numbered(afterPauses, "change"))
	}
	f.Observed += "; time to a new leader: " + elections.String()
}

// checkDrillLookups records the failed default lookups of each episode in f.
func (e *evidence) checkDrillLookups(f *finding, b Bound, episodes []measuredEpisode) {
	// A lagging member must return 503 for an unknown topic. That is no failure if the bound lets it lag.
	mayLag := b.EachMember > maxLag || b.RandomLoss
	failed, lagging, restarting := 0, 0, 0
	for _, ep := range episodes {
		fig := ep.figure
		f.seen += fig.Lookups
		restarting += fig.LookupsRestarting
		failures := slices.Concat(ep.failures, ep.lagging)
		if mayLag {
			failures = ep.failures
			lagging += fig.LookupsLagging
		}
		failed += len(failures)
		if len(failures) > 0 {
			f.miss(starvedAtLeast(len(failures), failures, e.starvedCall),
				"failed: %s: %s of %s failed, for up to %s", ep, format.Integer(len(failures)), format.Count(fig.Lookups, "lookup"),
				seconds(fig.LookupGap))
		}
	}

	f.Observed = fmt.Sprintf("%d of %d failed", failed, f.seen)
	if restarting > 0 {
		f.Observed += fmt.Sprintf(", apart from %d while the surviving member restarted", restarting)
	}
	if lagging > 0 {
		f.Observed += fmt.Sprintf("; a lagging member returned 503 for an unknown topic %s", numbered(lagging, "time"))
	}
}

// registered checks that all nsqds of a reconnect storm register within the given time. Only a
// limited number connect concurrently, so slow members show in the total time rather than in
// the time of any single nsqd.
func (e *evidence) registered(name string, within time.Duration, episodes []measuredEpisode) *finding {
	in := newFinding("drill/"+name+"/registered", false, "All connecting nsqds are registered within the time bound.")
	var took spread
	for _, ep := range episodes {
		if !ep.verified {
			in.markInconclusive("%s: not all nsqds were registered", ep)
			continue
		}
		in.seen++
		span := interval{ep.faults[0].Begin, ep.faults[0].End}
		d := e.elapsedWithoutPauses(span.from, span.to)
		took.add(d)
		if d > within {
			in.exceedBound(e.starvedPast(span, within), d, within, "slow: %s: registering all nsqds took %s", ep, seconds(d))
		}
	}
	in.Observed = took.String()
	in.setEvidence("ran %s%s", numbered(len(episodes), "time"), e.pauseNote())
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

// numbered is like format.Count, without thousands separators, which package report adds for display.
func numbered(n int, what string) string { return fmt.Sprintf("%d %s", n, format.Verb(n, what, "")) }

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
