package history

import (
	"slices"
	"time"
)

// ElectionTimes returns the time at which each new leader began to serve, by the first sample that
// shows it as leader.
//
// The time of that sample can be a second late, because /cluster waits for a silent member. Writes
// stop during an election, so the result is the end of the longest pause in the acknowledged writes
// since the member was last known not to lead.
func ElectionTimes(run *Run) map[Sample]time.Duration {
	var acknowledged []time.Duration
	for i := range run.Ops {
		op := &run.Ops[i]
		if op.Writes() && op.Outcome == Done && slices.Contains(run.Header.Nodes, op.Node) {
			acknowledged = append(acknowledged, op.Return)
		}
	}
	slices.Sort(acknowledged)

	// The requests to one member do not overlap, so each is sent after the previous one has ended.
	type member struct {
		last      Sample        // the latest response
		requested time.Duration // last was requested after this time
		ended     time.Duration // the end of the latest request
	}
	members := make(map[string]member)
	times := make(map[Sample]time.Duration)
	for _, s := range run.Samples {
		m := members[s.Node]
		if s.Answered {
			if s.Role == "leader" && (m.last.Role != "leader" || m.last.Term != s.Term) {
				times[s] = s.At
				if m.last.Answered {
					times[s] = endOfLongestPause(acknowledged, interval{m.requested, s.At})
				}
			}
			m.last = s
			m.requested = m.ended
		}
		m.ended = s.At
		members[s.Node] = m
	}
	return times
}

// endOfLongestPause returns the event in span that follows the longest pause, or the end of span if
// the pause at that time is the longest. events must be sorted.
func endOfLongestPause(events []time.Duration, span interval) time.Duration {
	first, _ := slices.BinarySearch(events, span.from)
	end, longest := span.to, time.Duration(0)
	for i := max(first, 1); i <= len(events) && events[i-1] < span.to; i++ {
		next := span.to
		if i < len(events) {
			next = min(next, events[i])
		}
		if next-events[i-1] >= longest {
			end, longest = next, next-events[i-1]
		}
	}
	return end
}
