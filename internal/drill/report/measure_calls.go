package report

import (
	"cmp"
	"slices"
	"time"

	"nsqraft/internal/drill/history"
)

// classOf returns the class under which op is counted in the table of calls.
func classOf(op *history.Op) string {
	switch op.Kind {
	case history.Lookup:
		if op.Consistent {
			return "consistent lookup"
		}
		return "lookup"
	case history.CreateTopic, history.CreateChannel, history.DeleteTopic, history.DeleteChannel, history.Tombstone, history.TimedWrite:
		return "mutation"
	case history.Connect, history.Ping, history.Register, history.Unregister, history.Publish, history.Receive, history.Finish:
		return string(op.Kind)
	}
	return "" // the end of a session is not a call
}

// staleFrom is the data age from which a lookup's response counts as stale.
const staleFrom = time.Second

// isStale reports whether op's response has a data age of at least staleFrom, or an unknown
// age. It is false for upstream NSQ, which reports no age.
func isStale(op *history.Op) bool {
	a := op.Answer
	return a != nil && a.Index > 0 && (a.StaleMS < 0 || a.StaleMS >= staleFrom.Milliseconds())
}

// A window is a time span that includes both endpoints.
type window struct{ from, to time.Duration }

// outages holds, for each node, the windows in which it was not expected to respond.
type outages map[string][]window

// newOutages derives the outages from the faults of run.
func newOutages(run *history.Run) outages {
	down := make(outages)
	for i := range run.Faults {
		f := &run.Faults[i]
		for _, node := range f.Targets() {
			if !f.Down(node, f.Begin) {
				continue
			}
			end := f.Healed
			if end == 0 {
				end = run.Header.Length
			}
			down[node] = append(down[node], window{f.Begin, end})
		}
	}
	for node, all := range down {
		down[node] = joined(all)
	}
	return down
}

// joined sorts all in place and returns its windows with overlapping ones merged.
func joined(all []window) []window {
	slices.SortFunc(all, func(a, b window) int { return cmp.Compare(a.from, b.from) })
	var out []window
	for _, w := range all {
		if n := len(out); n > 0 && w.from <= out[n-1].to {
			out[n-1].to = max(out[n-1].to, w.to)
			continue
		}
		out = append(out, w)
	}
	return out
}

// during reports whether op's node was down at any time during the call.
func (o outages) during(op *history.Op) bool { return o.overlap(op.Node, op.Call, op.Return) }

func (o outages) overlap(node string, from, to time.Duration) bool {
	all := o[node]
	i, _ := slices.BinarySearchFunc(all, from, func(w window, t time.Duration) int { return cmp.Compare(w.to, t) })
	return i < len(all) && all[i].from <= to
}

// spread summarizes durations as quantiles. It sorts all in place.
func spread(all []time.Duration) Spread {
	if len(all) == 0 {
		return Spread{}
	}
	slices.Sort(all)
	return Spread{Count: len(all), P50: sec(history.Quantile(all, 0.5)), P99: sec(history.Quantile(all, 0.99)), Max: sec(all[len(all)-1])}
}

// callsOf counts the calls of a run by node and class.
func callsOf(run *history.Run, down outages) []Calls {
	type key struct{ node, class string }
	counts := make(map[key]*Calls)
	took := make(map[key][]time.Duration)
	for i := range run.Ops {
		op := &run.Ops[i]
		k := key{op.Node, classOf(op)}
		if k.class == "" {
			continue
		}

		c := counts[k]
		if c == nil {
			c = &Calls{Node: op.Node, Class: k.class}
			counts[k] = c
		}

		c.Count++
		switch op.Outcome {
		case history.Done:
			c.OK++
			took[k] = append(took[k], op.Return-op.Call)
			continue
		case history.Refused:
			c.Refused++
		default:
			c.Unknown++
		}
		if !down.during(op) {
			c.Reachable++
		}
	}

	all := make([]Calls, 0, len(counts))
	for k, c := range counts {
		c.Took = spread(took[k])
		all = append(all, *c)
	}
	slices.SortFunc(all, func(a, b Calls) int { return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Class, b.Class)) })
	return all
}
