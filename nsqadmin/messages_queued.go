package nsqadmin

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
)

// queuedSearchTime is the time after which a page of queued messages sends no further request.
const queuedSearchTime = 3 * time.Second

var (
	errMessageNotFound    = httpapi.NewError(http.StatusNotFound, "MESSAGE_NOT_FOUND")
	errMessageUnavailable = httpapi.NewError(http.StatusBadGateway, "MESSAGE_UNAVAILABLE")
)

// A queuedSource reads unfinished messages without consuming them. It requires the same permissions
// as peek.
type queuedSource interface {
	// queuedMessages returns one page of messages.
	queuedMessages(r *http.Request, q queuedQuery) (*queuedList, error)
	// queuedBody returns the whole body of the message with the ID on the nsqd q.node.
	queuedBody(r *http.Request, q queuedQuery, id string) ([]byte, error)
}

// A queuedQuery selects one page of unfinished messages. Pages list one nsqd after the other, by
// address, so that their size does not depend on the number of nsqds.
type queuedQuery struct {
	clusterinfo.MessageQuery        // Cursor belongs to the nsqd from
	node                     string // the only nsqd to list; "": all
	from                     string // the nsqd at which the page starts; "": the first
}

// A queuedList is the result of a queuedQuery.
type queuedList struct {
	messages []*queuedMessage
	left     []string     // reasons why messages are missing
	next     *queuedQuery // nil on the last page
}

// A queuedMessage is a message that has not been finished yet.
type queuedMessage struct {
	peekedMessage
	State string    // waiting, deferred or in_flight
	Due   time.Time // when a deferred message becomes deliverable, or an in-flight one times out
}

// queuedNodes checks the user's permissions and returns the nsqds that q selects, by address.
func (mr *messageReader) queuedNodes(r *http.Request, q queuedQuery) (nodes []*clusterinfo.Node, err error) {
	if mr.disabled {
		return nil, errMessagesHidden
	}
	if _, role := auth.UserOf(r); role < auth.Operator {
		return nil, errForbidden
	}
	v, _, err := mr.monitor.viewWith(r, q.Topic, q.Channel)
	if err != nil {
		return nil, err
	}
	for _, on := range v.Topic(q.Topic).Nodes {
		if q.node == "" || q.node == on.Node.Address {
			nodes = append(nodes, on.Node)
		}
	}
	if q.node != "" && nodes == nil {
		return nil, errNodeNotFound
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

func (mr *messageReader) queuedMessages(r *http.Request, q queuedQuery) (*queuedList, error) {
	nodes, err := mr.queuedNodes(r, q)
	if err != nil {
		return nil, err
	}
	release, err := mr.admit()
	if err != nil {
		return nil, err
	}
	defer release()
	list := new(queuedList)
	var responsive []string
	for _, n := range nodes {
		if n.Stale() {
			list.left = append(list.left, "nsqd "+n.Address+": unreachable")
		} else if n.Address >= q.from {
			responsive = append(responsive, n.Address)
		}
	}
	return list, list.fill(r.Context(), mr.client, responsive, q)
}

// fill reads from the nsqds in turn until the list has q.Limit messages or queuedSearchTime is over.
func (l *queuedList) fill(ctx context.Context, client *clusterinfo.Client, nsqds []string, q queuedQuery) error {
	for start := time.Now(); len(nsqds) > 0; {
		if q.from != nsqds[0] {
			q.from, q.Cursor = nsqds[0], ""
		}
		rest := q.MessageQuery
		if rest.Limit -= len(l.messages); rest.Limit <= 0 || time.Since(start) > queuedSearchTime {
			l.next = &q
			break
		}
		page, err := client.MessagePage(ctx, q.from, rest)
		if errors.Is(err, clusterinfo.ErrInvalidCursor) {
			return errInvalidFilter
		}
		if err == nil {
			err = page.Incomplete
		}
		if err != nil {
			l.left = append(l.left, "nsqd "+q.from+": "+clusterinfo.Cause(err))
		}
		for _, m := range page.Messages {
			l.messages = append(l.messages, newQueuedMessage(q.from, m))
		}
		if q.Cursor = page.Next; page.Next == "" {
			nsqds = nsqds[1:]
		}
	}
	l.left = slices.Compact(l.left)
	return nil
}

func (mr *messageReader) queuedBody(r *http.Request, q queuedQuery, id string) ([]byte, error) {
	if _, err := mr.queuedNodes(r, q); err != nil {
		return nil, err
	}
	release, err := mr.admit()
	if err != nil {
		return nil, err
	}
	defer release()
	found, err := mr.client.FindMessages(r.Context(), q.node, q.Topic, q.Channel, id)
	switch {
	case err == nil && len(found) == 0:
		return nil, errMessageNotFound
	case err != nil || len(found[0].Body) != found[0].Size:
		return nil, errMessageUnavailable
	}
	return found[0].Body, nil
}

func newQueuedMessage(nsqd string, m clusterinfo.Message) *queuedMessage {
	w := &queuedMessage{State: m.State, peekedMessage: peekedMessage{
		ID: m.ID, Node: nsqd, Published: time.Unix(0, m.Timestamp).UTC(), Attempts: m.Attempts, Body: m.Body, Size: m.Size,
	}}
	if m.Due != 0 {
		w.Due = time.Unix(0, m.Due).UTC()
	}
	return w
}
