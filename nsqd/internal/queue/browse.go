package queue

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/idset"
)

const (
	// pageBytes bounds the bodies of one page, except that a page has room for at least one
	// message. It admits maxListed previews.
	pageBytes = 8 << 20
)

// Head returns up to limit messages in delivery order, with up to maxBody bytes of each body. See
// Channel.Messages.
func (q Ref) Head(limit, maxBody int) (wire.Messages, error) {
	list := q.topic.Messages
	if q.channel != nil {
		list = q.channel.Messages
	}
	seen, err := list(limit)
	depth, unfinished := q.browser().counts()
	answer := wire.Messages{Depth: depth, Messages: make([]wire.Message, len(seen)), More: unfinished > int64(len(seen))}
	for i := range seen {
		answer.Messages[i] = seen[i].describe(maxBody)
	}
	return answer, err
}

// Page returns one page of a listing of all unfinished messages. It loads nothing into memory.
func (q Ref) Page(query PageQuery) (wire.Messages, error) {
	br := q.browser()
	p, err := br.page(query)
	answer := wire.Messages{Messages: p.messages, Damaged: p.damaged}
	answer.Depth, _ = br.counts()
	if p.next != nil {
		answer.More, answer.Next = true, p.next.String()
	}
	return answer, err
}

// Find returns the unfinished messages with the given IDs, with up to maxBody bytes of each body.
func (q Ref) Find(ctx context.Context, ids []MessageID, maxBody int) (wire.Messages, error) {
	br := q.browser()
	found, err := br.find(ctx, ids, maxBody)
	depth, _ := br.counts()
	return wire.Messages{Depth: depth, Messages: found}, err
}

// A browser reads the unfinished messages of a topic or channel without changing it. Unlike
// Channel.Messages, it loads nothing into the memory queue.
type browser Ref

func (c *Channel) browser() browser { return c.Ref().browser() }
func (q Ref) browser() browser      { return browser(q) }

// counts returns the number of queued messages, and of all unfinished ones.
func (br browser) counts() (depth, unfinished int64) {
	br.mu.Lock()
	defer br.mu.Unlock()
	return br.depthLocked(), Ref(br).countAllLocked()
}

// eachOnDisk calls visit with the unread records of the disk queue, until it returns false. The
// message is valid during the call. For from and damaged, see diskqueue.Queue.Peek.
func (br browser) eachOnDisk(from diskqueue.Position, visit func(diskqueue.Position, *WaitingMessage) bool) (damaged bool, err error) {
	s := br.store
	if s == nil {
		return false, nil
	}
	anyDeferred := br.channel != nil && s.deadlines.Len() > 0
	wall := time.Now().UnixNano()
	var view WaitingMessage
	return s.peek(from, func(at diskqueue.Position, m *Message) bool {
		view = viewOf(m, stateWaiting)
		if anyDeferred {
			if until := s.deadlines.Of(m.ID); until > wall {
				view.State, view.Due = stateDeferred, time.Unix(0, until)
			}
		}
		return visit(at, &view)
	})
}

// superseded reports whether an unread record with this ID will be discarded when it is read,
// because its message is in memory, finished or suppressed.
func (br browser) superseded(id MessageID) bool {
	b := br.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	suppressed := b.discarded != nil && b.discarded.Has(idset.Key(id))
	return suppressed || (b.known[id] != nil && b.known[id].hasUnreadRewrite)
}

// outdated reports whether a listing must omit a record from eachOnDisk. A consumer may have read the record
// since the listing began, and the channel has then forgotten that it was superseded.
func (br browser) outdated(at diskqueue.Position, id MessageID) bool {
	if br.superseded(id) {
		return true
	}
	if br.channel == nil || br.store.IsUnread(at) {
		return false
	}

	b := br.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	b.acquireDiskUnlocking() // waits for a read in progress, whose messages are not indexed yet
	b.releaseDiskLocked()
	return b.known[id] == nil && !b.isParkedLocked(id)
}

// A Cursor is the place where a listing continues. A listing has the messages in memory first, in
// the order of their IDs, and then those on disk, in queue order. Neither order changes when other
// messages are removed. The zero value is the start.
type Cursor struct {
	onDisk bool
	id     MessageID          // unless onDisk
	at     diskqueue.Position // if onDisk
}

// String returns the form that ParseCursor reads.
func (c Cursor) String() string {
	if c.onDisk {
		return fmt.Sprintf("d%d-%d", c.at.Segment, c.at.Offset)
	}
	return "m" + c.id.String()
}

var errCursorSyntax = errors.New("not a cursor")

// ParseCursor reads the result of Cursor.String. The empty string is the start.
func ParseCursor(text string) (Cursor, error) {
	if text == "" {
		return Cursor{}, nil
	}
	if id, ok := strings.CutPrefix(text, "m"); ok && len(id) == len(MessageID{}) {
		return Cursor{id: MessageID([]byte(id))}, nil
	}
	position, ok := strings.CutPrefix(text, "d")
	first, second, _ := strings.Cut(position, "-")
	segment, errSegment := strconv.ParseUint(first, 10, 62)
	offset, errOffset := strconv.ParseUint(second, 10, 62)
	if !ok || errSegment != nil || errOffset != nil {
		return Cursor{}, errCursorSyntax
	}
	return Cursor{onDisk: true, at: diskqueue.Position{Segment: int64(segment), Offset: int64(offset)}}, nil
}

func compareIDs(a, b MessageID) int { return bytes.Compare(a[:], b[:]) }

// A PageQuery describes one page of a listing.
type PageQuery struct {
	From     Cursor
	Filter   wire.MessageFilter
	Limit    int       // messages, 1 to wire.MaxMessages
	MaxBody  int       // bytes of each body
	Deadline time.Time // the page ends then, after at least one message was examined

	selects func(*WaitingMessage) bool // a further condition, which may do I/O; nil for none
}

// A page collects the result of a PageQuery.
type page struct {
	PageQuery
	contains []byte
	examined bool
	bytes    int
	listed   map[MessageID]bool

	messages []wire.Message
	next     *Cursor // nil if the listing is complete
	damaged  bool    // see diskqueue.Queue.Peek
}

// page returns one page of messages.
func (br browser) page(q PageQuery) (*page, error) {
	p := &page{PageQuery: q, contains: []byte(q.Filter.Contains), listed: make(map[MessageID]bool), messages: []wire.Message{}}
	if !q.From.onDisk {
		br.fillFromMemory(p)
	}
	if p.next != nil {
		return p, nil
	}
	var err error
	if q.Filter.State != stateWaiting {
		p.damaged, err = br.eachParked(q.From.at, func(at diskqueue.Position, m *WaitingMessage) bool {
			return p.offer(Cursor{onDisk: true, at: at}, m, p.matches(m) && !p.listed[m.ID])
		})
	}
	if err != nil || p.next != nil || !br.diskMayHold(q.Filter.State) {
		return p, err
	}
	damaged, err := br.eachOnDisk(q.From.at, func(at diskqueue.Position, m *WaitingMessage) bool {
		return p.offer(Cursor{onDisk: true, at: at}, m, p.matches(m) && !p.listed[m.ID] && !br.outdated(at, m.ID))
	})
	p.damaged = p.damaged || damaged
	return p, err
}

// diskMayHold reports whether the unread records can have a message in the state; "" is any state.
func (br browser) diskMayHold(state string) bool {
	if s := br.store; state == stateDeferred {
		return br.channel != nil && s != nil && s.deadlines.Len() > 0
	}
	return state != stateInFlight
}

func (p *page) matches(m *WaitingMessage) bool {
	return p.Filter.Admits(m.State, m.Attempts) && bytes.Contains(m.Body, p.contains) && (p.selects == nil || p.selects(m))
}

// offer adds the message at the cursor if it is wanted. If the page must end before that message,
// offer sets p.next and returns false.
func (p *page) offer(at Cursor, m *WaitingMessage, wanted bool) bool {
	size := min(len(m.Body), p.MaxBody)
	full := len(p.messages) == p.Limit || (len(p.messages) > 0 && p.bytes+size > pageBytes)
	if (wanted && full) || (p.examined && time.Until(p.Deadline) <= 0) {
		p.next = new(at)
		return false
	}
	p.examined = true
	if wanted {
		p.bytes += size
		p.listed[m.ID] = true
		p.messages = append(p.messages, m.describe(p.MaxBody))
	}
	return true
}

// describe returns the message for a response, with a copy of up to maxBody bytes of its body.
func (m *WaitingMessage) describe(maxBody int) wire.Message {
	d := wire.Message{
		ID: m.ID.String(), Timestamp: m.Time.UnixNano(), Attempts: m.Attempts, State: m.State,
		Size: len(m.Body), Body: bytes.Clone(m.Body[:min(len(m.Body), maxBody)]), Truncated: len(m.Body) > maxBody,
	}
	if !m.Due.IsZero() {
		d.Due = m.Due.UnixNano()
	}
	return d
}
