package report

import (
	"slices"
	"time"

	"nsqraft/internal/drill/history"
)

// A state is the outcome of the calls in one column of the timeline. Higher values are worse.
type state uint8

const (
	silent  state = iota // there was no call
	waiting              // calls were in progress, and none returned
	fine                 //
	aged                 // a lookup returned stale data
	lacking              // a lookup omitted a live nsqd
	offline              // a call failed at a node that was down
	failing              // a call failed at a node that was up
)

// finest is the minimum width of a column. maxColumn and maxPoints limit the number of
// columns in a strip and of points in a curve.
const (
	finest    = 100 * time.Millisecond
	maxColumn = 1200
	maxPoints = 300
)

// columns holds the calls in a window of a run, aggregated into columns of equal width.
type columns struct {
	window
	nodes map[string]*nodeColumns
	// Messages per second across all nsqds, for each point.
	published, received []float64
}

// nodeColumns holds the aggregated calls to one member.
type nodeColumns struct {
	lookups, writes []state   // by column
	lookup, write   []float64 // p99 latency of successful calls in seconds, by point; 0: no calls
}

// divide splits w into n columns of the returned width. The width is at least finest, and n
// does not exceed most.
func divide(w window, most int) (n int, width time.Duration) {
	length := max(w.to-w.from, finest)
	width = max(finest, (length+time.Duration(most)-1)/time.Duration(most))
	return int((length + width - 1) / width), width
}

// columns aggregates the calls in w.
func (s *scene) columns(w window) *columns {
	run := s.run
	n, width := divide(w, maxColumn)
	points, point := divide(w, maxPoints)
	c := &columns{window: w, nodes: make(map[string]*nodeColumns),
		published: make([]float64, points), received: make([]float64, points)}
	took := make(map[string]*[2][][]time.Duration)
	for _, node := range run.Header.Nodes {
		c.nodes[node] = &nodeColumns{lookups: make([]state, n), writes: make([]state, n),
			lookup: make([]float64, points), write: make([]float64, points)}
		took[node] = &[2][][]time.Duration{make([][]time.Duration, points), make([][]time.Duration, points)}
	}

	i, _ := slices.BinarySearchFunc(run.Ops, w.from-history.LongestCall, byCall)
	for ; i < len(run.Ops) && run.Ops[i].Call <= w.to; i++ {
		op := &run.Ops[i]
		if op.Return < w.from {
			continue
		}

		p := min(int((op.Return-w.from)/point), points-1)
		inside := op.Return <= w.to
		switch {
		case op.Kind == history.Publish && op.Outcome == history.Done && inside:
			c.published[p] += 1 / point.Seconds()
		case op.Kind == history.Receive && inside:
			c.received[p] += 1 / point.Seconds()
		}

		node := c.nodes[op.Node]
		lists := took[op.Node]
		if node == nil {
			continue
		}
		of, kind := node.lookups, 0
		switch {
		case op.Writes():
			of, kind = node.writes, 1
		case op.Kind != history.Lookup || op.Consistent:
			continue
		}
		c.mark(of, op, s.stateOf(i), width)
		if op.Outcome == history.Done && inside {
			lists[kind][p] = append(lists[kind][p], op.Return-op.Call)
		}
	}

	for name, lists := range took {
		for p := range points {
			c.nodes[name].lookup[p] = spread(lists[0][p]).P99
			c.nodes[name].write[p] = spread(lists[1][p]).P99
		}
	}
	return c
}

func (s *scene) stateOf(i int) state {
	op := &s.run.Ops[i]
	switch {
	case s.lacking[i] > 0:
		return lacking
	case op.Outcome == history.Done && op.Kind == history.Lookup && isStale(op):
		return aged
	case op.Outcome == history.Done:
		return fine
	case s.down.during(op):
		return offline
	}
	return failing
}

// mark enters a call with state s into the columns. A successful call counts in the column in
// which it returned. If it was slow, the earlier columns show it as waiting. A failed call
// counts in every column in which its client waited.
func (c *columns) mark(of []state, op *history.Op, s state, width time.Duration) {
	before := s
	switch {
	case s > lacking:
	case op.Return-op.Call < finest:
		before = silent
	default:
		before = waiting
	}
	last := int((op.Return - c.from) / width)
	for i := max(0, int((op.Call-c.from)/width)); i < last && i < len(of); i++ {
		of[i] = max(of[i], before)
	}
	if last < len(of) {
		of[last] = max(of[last], s)
	}
}
