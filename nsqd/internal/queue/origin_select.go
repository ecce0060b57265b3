package queue

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"slices"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/origin"
)

// A selector applies a filter to the messages of one topic. It is for one goroutine, which holds no queue's
// mutex.
type selector struct {
	filter   wire.DeadLetterFilter
	contains []byte
	ids      map[string]bool
	origins  *origin.Reader
	err      error // the first failure to read an origin; nothing is selected afterwards
}

func (t *Topic) newSelector(f wire.DeadLetterFilter) *selector {
	s := &selector{filter: f, contains: []byte(f.Contains), ids: make(map[string]bool), origins: t.dead.origins.Reader()}
	for _, id := range f.IDs {
		s.ids[id] = true
	}
	return s
}

// selects reports whether the filter selects m. The origin is nil if it is unknown.
func (s *selector) selects(m *WaitingMessage) (o *wire.Origin, selected bool) {
	f := &s.filter
	inPeriod := !m.Time.Before(f.Since) && (f.Until.IsZero() || m.Time.Before(f.Until))
	if s.err != nil || !inPeriod || !bytes.Contains(m.Body, s.contains) {
		return nil, false
	}
	var encoded []byte
	encoded, s.err = s.origins.Find(originKey(m.ID, m.Time.UnixNano()))
	if s.err != nil {
		return nil, false
	}
	o = origin.Decode(encoded)
	return o, s.selectsOrigin(m.ID.String(), o)
}

// selectsOrigin applies the filter's reason, source and IDs to the dead letter with the given ID. o may be nil.
func (s *selector) selectsOrigin(id string, o *wire.Origin) bool {
	f := &s.filter
	g := groupOf(o)
	reasonMatches := f.Reason == "" || f.Reason == g.Reason
	topicMatches := f.SourceTopic == "" || f.SourceTopic == g.Topic
	channelMatches := f.SourceChannel == "" || f.SourceChannel == g.Channel
	if !reasonMatches || !topicMatches || !channelMatches {
		return false
	}
	if len(s.ids) == 0 || s.ids[id] {
		return true
	}
	return o != nil && !f.OwnIDs && s.ids[o.ID] // its ID in the source
}

// groupOf returns the empty group of the dead letters with this origin, which may be nil.
func groupOf(o *wire.Origin) wire.DeadLetterGroup {
	if o == nil {
		return wire.DeadLetterGroup{Reason: wire.ReasonUnknown}
	}
	return wire.DeadLetterGroup{Topic: o.Topic, Channel: o.Channel, Reason: o.Reason}
}

// A tally counts dead letters. Its keys are results of groupOf.
type tally map[wire.DeadLetterGroup]*wire.DeadLetterGroup

func (t tally) add(o *wire.Origin, at time.Time) {
	key := groupOf(o)
	g := t[key]
	if g == nil {
		g = new(key)
		g.Oldest, g.Newest = at.UnixNano(), at.UnixNano()
		t[key] = g
	}
	g.Count++
	g.Oldest = min(g.Oldest, at.UnixNano())
	g.Newest = max(g.Newest, at.UnixNano())
}

func (t tally) sorted() []wire.DeadLetterGroup {
	groups := make([]wire.DeadLetterGroup, 0, len(t))
	for _, g := range t {
		groups = append(groups, *g)
	}
	slices.SortFunc(groups, func(a, b wire.DeadLetterGroup) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Channel, b.Channel), cmp.Compare(a.Reason, b.Reason))
	})
	return groups
}

// A DeadLetterCursor is the state of a count, redrive or deletion between two requests. The zero value is the
// start. Its fields are exported only for its encoding.
type DeadLetterCursor struct {
	Scan    scanCursor
	Removal removalCursor `json:",omitzero"`
}

// A scanCursor is the progress of Ref.scan.
type scanCursor struct {
	Started bool               // the messages in memory were visited
	Next    diskqueue.Position // of the next record to visit
	// The last unread record that was passed. LastID is empty if there was none.
	Last   diskqueue.Position
	LastID string
}

// String returns the form that ParseDeadLetterCursor reads.
func (c DeadLetterCursor) String() string {
	b, _ := json.Marshal(c) // cannot fail
	return base64.RawURLEncoding.EncodeToString(b)
}

// ParseDeadLetterCursor reads the result of DeadLetterCursor.String. The empty string is the start.
func ParseDeadLetterCursor(text string) (c DeadLetterCursor, err error) {
	if text == "" {
		return c, nil
	}
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || json.Unmarshal(b, &c) != nil || min(c.Scan.Next.Segment, c.Scan.Next.Offset) < 0 {
		return DeadLetterCursor{}, errCursorSyntax
	}
	return c, nil
}

// scan calls visit with the unfinished messages that s selects, from the cursor on, and advances the cursor.
// It reports whether it has reached the end; otherwise it has passed the deadline. It holds no mutex during
// the calls.
func (q Ref) scan(
	c *scanCursor, deadline time.Time, s *selector, visit func(*WaitingMessage, *wire.Origin),
) (complete, damaged bool, err error) {
	br := q.browser()
	if !c.Started {
		var loaded []WaitingMessage
		br.eachInMemory(func(m *WaitingMessage) { loaded = append(loaded, *m) })
		slices.SortFunc(loaded, func(a, b WaitingMessage) int { return compareIDs(a.ID, b.ID) }) // the order of the origins
		for i := range loaded {
			if o, ok := s.selects(&loaded[i]); ok {
				visit(&loaded[i], o)
			}
		}
		c.Started = true
	}

	complete, examined := true, false
	onDisk := func(unread bool) func(diskqueue.Position, *WaitingMessage) bool {
		return func(at diskqueue.Position, m *WaitingMessage) bool {
			if s.err != nil || (examined && time.Until(deadline) <= 0) {
				c.Next, complete = at, false
				return false
			}
			examined = true
			if unread {
				c.Last, c.LastID = at, m.ID.String()
			}
			if o, ok := s.selects(m); ok && (!unread || !br.superseded(m.ID)) {
				visit(m, o)
			}
			return true
		}
	}

	if damaged, err = br.eachParked(c.Next, onDisk(false)); err == nil && complete {
		var skipped bool
		skipped, err = br.eachOnDisk(c.Next, onDisk(true))
		damaged = damaged || skipped
	}
	return complete, damaged, cmp.Or(err, s.err)
}

// CountDeadLetters returns one page of the counts of the unfinished messages that the filter selects. The page
// ends at the deadline.
func (q Ref) CountDeadLetters(f wire.DeadLetterFilter, from DeadLetterCursor, deadline time.Time) (wire.DeadLetterCounts, error) {
	q.topic.dead.selecting.Lock()
	defer q.topic.dead.selecting.Unlock()
	groups := make(tally)
	count := func(m *WaitingMessage, o *wire.Origin) { groups.add(o, m.Time) }
	complete, damaged, err := q.scan(&from.Scan, deadline, q.topic.newSelector(f), count)
	counts := wire.DeadLetterCounts{Groups: groups.sorted(), Damaged: damaged}
	if !complete {
		counts.Next = from.String()
	}
	return counts, err
}

// DeadLetters is Page for the messages that the filter selects. It includes their origins.
func (q Ref) DeadLetters(f wire.DeadLetterFilter, query PageQuery) (wire.Messages, error) {
	q.topic.dead.selecting.Lock()
	defer q.topic.dead.selecting.Unlock()
	s := q.topic.newSelector(f)
	query.selects = func(m *WaitingMessage) bool {
		_, ok := s.selects(m)
		return ok
	}
	page, err := q.Page(query)
	return page, cmp.Or(err, s.err, q.topic.addOrigins(page.Messages))
}
