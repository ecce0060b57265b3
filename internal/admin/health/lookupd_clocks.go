package health

import (
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
)

// ClockOffsets returns how far the clock of each reachable member is ahead of the median of those clocks,
// by member ID. Member.ClockSkewMS is relative to the queried member instead, whose own clock may be wrong.
func ClockOffsets(c *clusterinfo.Cluster) map[string]time.Duration {
	offsets := make(map[string]time.Duration)
	var skews []time.Duration
	for _, m := range c.Members {
		if m.Role != "unreachable" {
			offsets[m.ID] = time.Duration(m.ClockSkewMS) * time.Millisecond
			skews = append(skews, offsets[m.ID])
		}
	}

	slices.Sort(skews)
	for id := range offsets {
		offsets[id] -= skews[(len(skews)-1)/2]
	}
	return offsets
}

// clocks reports the members whose clocks differ from those of most reachable members. Without such a
// majority, as with two members, it reports the difference and blames no member.
func (e *evaluation) clocks(c *clusterinfo.Cluster) {
	const (
		effect = "A member uses its clock to check certificates and to record when an nsqd went missing."
		advice = "Synchronize the clocks with NTP."
	)

	offsets := ClockOffsets(c)
	var reachable, wrong []string
	var earliest, latest time.Duration
	for _, m := range c.Members {
		offset, ok := offsets[m.ID]
		if !ok {
			continue
		}
		reachable = append(reachable, m.ID)
		earliest, latest = min(earliest, offset), max(latest, offset)
		if offset.Abs() > maxSkew {
			wrong = append(wrong, m.ID)
		}
	}

	if len(wrong) > 0 && 2*len(wrong) >= len(reachable) {
		e.add(Problem{Kind: KindClock, Severity: Note, What: "The clocks of the members differ.",
			Why: fmt.Sprintf("The clocks of %s are up to %s apart, and no majority shows which is correct. %s",
				format.List(reachable), format.Span(latest-earliest), effect),
			Do: advice, Command: e.nsqctl("doctor")}) // doctor compares each clock with that of its own host
		return
	}
	for _, id := range wrong {
		direction := "ahead of"
		if offsets[id] < 0 {
			direction = "behind"
		}
		e.add(Problem{Kind: KindClock, Severity: Note, Lookupd: id, What: fmt.Sprintf("The clock of member %s is wrong.", id),
			Why: fmt.Sprintf("It is %s %s the clocks of most members. %s", format.Span(offsets[id].Abs()), direction, effect),
			Do:  advice})
	}
}
