package queue

import (
	"cmp"
	"errors"
	"slices"

	"nsqraft/nsqd/diskqueue"
)

// errStateMismatch means that a stored state does not describe the queue.
var errStateMismatch = errors.New("the disk queue is damaged, or has changed since the file was written")

// A verifiedRange is a recordRange whose records the queue has.
type verifiedRange struct {
	recordSpan
	recordState
}

// A restorePlan is the part of a channelState that applies to the queue.
type restorePlan struct {
	ranges  []verifiedRange
	records int // from the head of the queue to the end of the last range
	unread  []unreadRecord
}

// planRestore checks that the queue has the records of all ranges that it has not released. mayPrecede accepts
// each record before those that the state describes. The plan is empty after an error. s must not be used again.
func (s channelState) planRestore(queue *diskqueue.Queue, mayPrecede func(record []byte) bool) (restorePlan, error) {
	if queue.Tail().Before(s.tail) { // a replaced record may be its message's only one
		return restorePlan{}, errStateMismatch
	}
	plan := restorePlan{unread: s.unread}
	rest := slices.DeleteFunc(s.ranges, func(r recordRange) bool { return !queue.IsUnread(r.at) })
	if len(rest) == 0 {
		return plan, nil
	}

	var found recordRange
	damaged, err := queue.Peek(diskqueue.Position{}, func(at diskqueue.Position, record []byte) bool {
		plan.records++
		r := rest[0]
		switch {
		case at.Before(s.start): // the read position is outdated
			return mayPrecede(record)
		case found.count == 0 && at != r.at:
			return at.Before(r.at)
		}

		found.extend(recordSum(record))
		if found.count < r.count || found.digest != r.digest {
			return found.count < r.count
		}
		plan.ranges = append(plan.ranges, verifiedRange{recordSpan{r.at, spanAt(at).to}, r.recordState})
		found, rest = recordRange{}, rest[1:]
		return len(rest) > 0
	})
	if err != nil || damaged || len(rest) > 0 {
		return restorePlan{}, cmp.Or(err, errStateMismatch)
	}
	return plan, nil
}

// mergedSpans returns spans in queue order that include those of the records. Records within gap bytes share one.
func mergedSpans(records []unreadRecord, gap int64) (merged []recordSpan) {
	spans := make([]recordSpan, len(records))
	for i, u := range records {
		spans[i] = u.recordSpan
	}
	slices.SortFunc(spans, func(a, b recordSpan) int {
		return cmp.Or(cmp.Compare(a.from.Segment, b.from.Segment), cmp.Compare(a.from.Offset, b.from.Offset))
	})
	for _, s := range spans {
		last, near := len(merged)-1, diskqueue.Position{Segment: s.from.Segment, Offset: s.from.Offset - gap}
		if last < 0 || merged[last].to.Before(near) {
			merged = append(merged, s)
		} else if merged[last].to.Before(s.to) {
			merged[last].to = s.to
		}
	}
	return merged
}

// stateAt returns the state of the record at a position. The positions of successive calls must ascend.
func (p *restorePlan) stateAt(at diskqueue.Position) recordState {
	for len(p.ranges) > 0 && !at.Before(p.ranges[0].to) {
		p.ranges = p.ranges[1:]
	}
	if len(p.ranges) == 0 || at.Before(p.ranges[0].from) {
		return recordState{}
	}
	return p.ranges[0].recordState
}
