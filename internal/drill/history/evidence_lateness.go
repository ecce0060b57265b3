package history

import "time"

// maxOverdue is how long after its deadline a change that is never observed must still be
// missing to count as lost rather than late. Write outages do not count.
const maxOverdue = 3 * time.Second

// An arrival describes when a change with a deadline became visible. It separates a missed
// time bound from a change that never happened or was reverted.
type arrival struct {
	seen time.Duration // earliest return of a lookup that reflects the change; never: there is none
	lost bool          // no lookup reflects the change, although one started maxOverdue after the deadline
}

// arrivalOf returns the arrival of a change that was due by deadline. lookups are those that
// had to reflect the change, sorted by Call.
func (e *evidence) arrivalOf(lookups []*Op, deadline time.Duration, reflects func(*Op) bool) arrival {
	a := arrival{seen: never}
	for _, l := range lookups {
		if reflects(l) {
			a.seen = min(a.seen, l.Return)
		}
	}
	a.lost = a.seen == never && len(lookups) > 0 && e.overdue(deadline, lookups[len(lookups)-1].Call)
	return a
}

// overdueAt returns the time at which maxOverdue has elapsed since deadline, not counting write outages.
// It returns never if the final lookups begin first. The workload has stopped writing by then, so the
// history cannot show a write outage.
func (e *evidence) overdueAt(deadline time.Duration) time.Duration {
	at := e.afterStalls(deadline, maxOverdue)
	if quiet := e.run.Header.Quiet; quiet > 0 && at >= quiet {
		return never
	}
	return at
}

// overdue reports whether t is after overdueAt(deadline), and machine pauses do not explain that.
func (e *evidence) overdue(deadline, t time.Duration) bool {
	return t > e.overdueAt(deadline) && e.elapsedWithoutPauses(deadline, t) > maxOverdue
}

// late reports whether lateness explains that l does not reflect the change.
func (a arrival) late(l *Op) bool { return !a.lost && l.Call <= a.seen }

// expectOnEachMember records a failure in f for each of lookups that does not reflect a change
// due by deadline. The change may arrive on each member at a different time. describe returns
// the text of a failure.
func (e *evidence) expectOnEachMember(
	f *finding, lookups []*Op, deadline time.Duration, reflects func(*Op) bool, describe func(*Op) string,
) {
	byMember := make(map[string][]*Op)
	for _, l := range lookups {
		byMember[l.Node] = append(byMember[l.Node], l)
	}
	arrivals := make(map[string]arrival)
	for member, own := range byMember {
		arrivals[member] = e.arrivalOf(own, deadline, reflects)
	}
	for _, l := range lookups {
		f.seen++
		if !reflects(l) {
			f.exceed(arrivals[l.Node].late(l), e.starvedChange(deadline, l.Call), "%s", describe(l))
		}
	}
}
