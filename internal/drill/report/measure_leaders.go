package report

import (
	"cmp"
	"slices"
	"time"

	"nsqraft/internal/drill/history"
)

// A rolePeriod is a period in which a member reported the same role and, as leader, the same term.
type rolePeriod struct {
	window
	state string // leader, follower, candidate; "" if it did not answer
	term  uint64 // set only for a leader
}

// rolePeriodsOf returns each member's stretches, in order and without gaps from its first sample
// on. A period lasts until a sample differs or a fault takes the member down.
func rolePeriodsOf(run *history.Run, down outages) map[string][]rolePeriod {
	all := make(map[string][]rolePeriod)
	elected := history.ElectionTimes(run)
	for i := range run.Samples {
		s := &run.Samples[i]
		now := rolePeriod{window: window{s.At, run.Header.Length}}
		if s.Answered {
			now.state = s.Role
			if s.Role == "leader" {
				now.term = s.Term
			}
		}

		list := all[s.Node]
		n := len(list)
		if n > 0 && list[n-1].state == now.state && list[n-1].term == now.term {
			continue
		}

		if n > 0 {
			if now.state == "leader" {
				now.from = cmp.Or(elected[*s], s.At)
				for n > 1 && list[n-1].from >= now.from { // a delayed response showed an outdated role
					n--
				}
				list = list[:n]
				now.from = max(now.from, list[n-1].from)
			}
			list[n-1].to = now.from
			if now.state == "" && list[n-1].state != "" {
				begin := firstIn(down[s.Node], list[n-1].window)
				list[n-1].to, now.from = begin, begin
			}
		}
		all[s.Node] = append(list, now)
	}
	return all
}

// firstIn returns the start of the last of windows that starts within w, or the end of w if
// none does. A member goes down before a sample can show it.
func firstIn(windows []window, w window) time.Duration {
	for _, out := range slices.Backward(windows) {
		if out.from >= w.from && out.from <= w.to {
			return out.from
		}
	}
	return w.to
}

// leadershipsOf returns the periods of leadership, sorted by start time.
func leadershipsOf(stretches map[string][]rolePeriod) []Reign {
	reigns := []Reign{}
	for node, list := range stretches {
		for _, s := range list {
			if s.state == "leader" {
				reigns = append(reigns, Reign{Node: node, Term: s.term, From: sec(s.from), To: sec(s.to)})
			}
		}
	}
	slices.SortFunc(reigns, func(a, b Reign) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.Node, b.Node)) })
	return reigns
}

// leaderless returns the periods, between the first sample and the end of the run, in which no
// member reported being leader. It returns nil for upstream NSQ, which has no leader.
func leaderless(run *history.Run, stretches map[string][]rolePeriod) []window {
	var led []window
	for _, list := range stretches {
		for _, s := range list {
			if s.state == "leader" {
				led = append(led, s.window)
			}
		}
	}
	if len(led) == 0 || len(run.Samples) == 0 {
		return nil
	}

	var none []window
	at := run.Samples[0].At
	for _, w := range joined(led) {
		if w.from > at {
			none = append(none, window{at, w.from})
		}
		at = max(at, w.to)
	}
	if at < run.Header.Length {
		none = append(none, window{at, run.Header.Length})
	}
	return none
}

// longestWithin returns the length of the longest overlap of one of windows with w.
func longestWithin(windows []window, w window) time.Duration {
	longest := time.Duration(0)
	for _, x := range windows {
		longest = max(longest, min(x.to, w.to)-max(x.from, w.from))
	}
	return longest
}
