package backend

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/nsqadmin/internal/auth"
)

// queuedSearchTime is the time after which a page of queued messages sends no further request.
const queuedSearchTime = 3 * time.Second

// A QueuedQuery selects one page of unfinished messages. Pages list one nsqd after the other, by
// address, so that their size does not depend on the number of nsqds.
type QueuedQuery struct {
	clusterinfo.MessageQuery        // Cursor belongs to the nsqd From
	Node                     string // the only nsqd to list; "": all
	From                     string // the nsqd at which the page starts; "": the first
}

// A QueuedList is the result of a QueuedQuery.
type QueuedList struct {
	Messages []*QueuedMessage
	Warnings []string     // reasons why messages are missing
	Next     *QueuedQuery // nil on the last page
}

// A QueuedMessage is a message that has not been finished yet.
type QueuedMessage struct {
	PeekedMessage
	State string    // waiting, deferred or in_flight
	Due   time.Time // when a deferred message becomes deliverable, or an in-flight one times out
}

// queuedNodes checks the user's permissions and returns the nsqds that q selects, by address.
func (mr *messageReader) queuedNodes(r *http.Request, q QueuedQuery) (nodes []*clusterinfo.Node, err error) {
	if mr.disabled {
		return nil, errMessagesHidden
	}
	if err := Authorize(r, auth.Operator); err != nil {
		return nil, err
	}
	v, _, err := mr.monitor.ViewWith(r, q.Topic, q.Channel)
	if err != nil {
		return nil, err
	}
	for _, on := range v.Topic(q.Topic).Nodes {
		if q.Node == "" || q.Node == on.Node.Address {
			nodes = append(nodes, on.Node)
		}
	}
	if q.Node != "" && nodes == nil {
		return nil, ErrNodeNotFound
	}
	slices.SortFunc(nodes, func(a, b *clusterinfo.Node) int { return strings.Compare(a.Address, b.Address) })
	return nodes, nil
}

// admit takes one of the slots that bound the concurrent reads of messages, and so their memory.
func (mr *messageReader) admit() (release func(), err error) {
	select {
	case mr.peeks <- struct{}{}:
		return func() { <-mr.peeks }, nil
	default:
		return nil, errTooManyPeeks
	}
}

// QueuedMessages returns one page of unfinished messages without consuming them. It requires the same
// permissions as Peek.
func (mr *messageReader) QueuedMessages(r *http.Request, q QueuedQuery) (*QueuedList, error) {
	nodes, err := mr.queuedNodes(r, q)
	if err != nil {
		return nil, err
	}
	release, err := mr.admit()
	if err != nil {
		return nil, err
	}
	defer release()
	list := new(QueuedList)
	var responsive []string
	for _, n := range nodes {
		if n.Stale() {
			list.Warnings = append(list.Warnings, "nsqd "+n.Address+": unreachable")
		} else if n.Address >= q.From {
			responsive = append(responsive, n.Address)
		}
	}
	return list, list.fill(r.Context(), mr.client, responsive, q)
}

// fill reads from the nsqds in turn until the list has q.Limit messages or queuedSearchTime is over.
func (l *QueuedList) fill(ctx context.Context, client *clusterinfo.Client, nsqds []string, q QueuedQuery) error {
	for start := time.Now(); len(nsqds) > 0; {
		if q.From != nsqds[0] {
			q.From, q.Cursor = nsqds[0], ""
		}
		rest := q.MessageQuery
		rest.Limit -= len(l.Messages)
		if rest.Limit <= 0 || time.Since(start) > queuedSearchTime {
			l.Next = &q
			break
		}

		page, err := client.MessagePage(ctx, q.From, rest)
		if errors.Is(err, clusterinfo.ErrInvalidCursor) {
			return ErrInvalidFilter
		}
		if err == nil {
			err = page.Incomplete
		}
		if err != nil {
			l.Warnings = append(l.Warnings, "nsqd "+q.From+": "+clusterinfo.Cause(withRemedy(err)))
		}

		for _, m := range page.Messages {
			l.Messages = append(l.Messages, newQueuedMessage(q.From, m))
		}
		q.Cursor = page.Next
		if page.Next == "" {
			nsqds = nsqds[1:]
		}
	}

	l.Warnings = slices.Compact(l.Warnings)
	return nil
}

// QueuedBody returns the whole body of the message with the ID on the nsqd q.Node. It requires the same
// permissions as Peek.
func (mr *messageReader) QueuedBody(r *http.Request, q QueuedQuery, id string) ([]byte, error) {
	if _, err := mr.queuedNodes(r, q); err != nil {
		return nil, err
	}
	release, err := mr.admit()
	if err != nil {
		return nil, err
	}
	defer release()
	found, err := mr.client.FindMessages(r.Context(), q.Node, q.Topic, q.Channel, id)
	if err == nil && len(found) == 0 && q.Channel != "" { // the topic may not have passed it to the channel yet
		found, err = mr.client.FindMessages(r.Context(), q.Node, q.Topic, "", id)
	}
	switch {
	case err == nil && len(found) == 0:
		return nil, errMessageNotFound
	case err != nil || len(found[0].Body) != found[0].Size:
		return nil, errMessageUnavailable
	}
	return found[0].Body, nil
}

func newQueuedMessage(nsqd string, m clusterinfo.Message) *QueuedMessage {
	w := &QueuedMessage{State: m.State, PeekedMessage: PeekedMessage{
		ID: m.ID, Node: nsqd, Published: time.Unix(0, m.Timestamp).UTC(), Attempts: m.Attempts, Body: m.Body, Size: m.Size,
	}}
	if m.Due != 0 {
		w.Due = time.Unix(0, m.Due).UTC()
	}
	return w
}
