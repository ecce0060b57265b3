package chanstate

import (
	"cmp"
	"errors"
	"slices"

	"nsqraft/nsqd/internal/diskqueue"
)

// ErrMismatch means that a stored state does not describe the queue.
var ErrMismatch = errors.New("the disk queue is damaged, or has changed since the file was written")

// A verifiedRange is a Range whose records the queue has.
type verifiedRange struct {
	Span
	Change
}

// A Plan is the part of a State that applies to the queue.
type Plan struct {
	ranges  []verifiedRange
	Records int // from the head of the queue to the end of the last range
	Unread  []Unread
}

// Verify checks that the queue has the records of all ranges that it has not released. mayPrecede accepts
// each record before those that the state describes. The plan is empty after an error. s must not be used again.
func (s State) Verify(queue *diskqueue.Queue, mayPrecede func(record []byte) bool) (Plan, error) {
	if queue.Tail().Before(s.Tail) { // a replaced record may be its message's only one
		return Plan{}, ErrMismatch
	}
	plan := Plan{Unread: s.Unread}
	rest := slices.DeleteFunc(s.Ranges, func(r Range) bool { return !queue.IsUnread(r.At) })
	if len(rest) == 0 {
		return plan, nil
	}

	var found Range
	damaged, err := queue.Peek(diskqueue.Position{}, func(at diskqueue.Position, record []byte) bool {
		plan.Records++
		r := rest[0]
		switch {
		case at.Before(s.Start): // the read position is outdated
			return mayPrecede(record)
		case found.count == 0 && at != r.At:
			return at.Before(r.At)
		}

		found.Extend(Sum(record))
		if found.count < r.count || found.digest != r.digest {
			return found.count < r.count
		}
		plan.ranges = append(plan.ranges, verifiedRange{Span{r.At, SpanAt(at).To}, r.Change})
		found = Range{}
		rest = rest[1:]
		return len(rest) > 0
	})
	if err != nil || damaged || len(rest) > 0 {
		return Plan{}, cmp.Or(err, ErrMismatch)
	}
	return plan, nil
}

// MergedSpans returns spans in queue order that include those of the records. Records within gap bytes share one.
func MergedSpans(records []Unread, gap int64) (merged []Span) {
	spans := make([]Span, len(records))
	for i, u := range records {
		spans[i] = u.Span
	}
	slices.SortFunc(spans, func(a, b Span) int {
		return cmp.Or(cmp.Compare(a.From.Segment, b.From.Segment), cmp.Compare(a.From.Offset, b.From.Offset))
	})
	for _, s := range spans {
		last := len(merged) - 1
		near := diskqueue.Position{Segment: s.From.Segment, Offset: s.From.Offset - gap}
		if last < 0 || merged[last].To.Before(near) {
			merged = append(merged, s)
		} else if merged[last].To.Before(s.To) {
			merged[last].To = s.To
		}
	}
	return merged
}

// ChangeAt returns the state of the record at a position. The positions of successive calls must ascend.
func (p *Plan) ChangeAt(at diskqueue.Position) Change {
	for len(p.ranges) > 0 && !at.Before(p.ranges[0].To) {
		p.ranges = p.ranges[1:]
	}
	if len(p.ranges) == 0 || at.Before(p.ranges[0].From) {
		return Change{}
	}
	return p.ranges[0].Change
}
