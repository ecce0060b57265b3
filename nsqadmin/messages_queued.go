package nsqadmin

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/clusterinfo"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/format"
)

// maxQueuedShown is the maximum number of queued messages shown for each nsqd.
const maxQueuedShown = 100

// A queuedMessage is a message that has not been finished yet.
type queuedMessage struct {
	peekedMessage
	State string    // waiting, deferred or in_flight
	Due   time.Time // when a deferred message becomes deliverable, or an in-flight one times out
}

// queuedMessages returns the unfinished messages of a channel, or of a topic without channels,
// oldest first and up to maxQueuedShown per nsqd. left has a reason for each skipped nsqd. It
// consumes no messages and queries only responsive nsqds. It requires the same permissions as
// peek.
func (mr *messageReader) queuedMessages(r *http.Request, topic, channel string) (messages []*queuedMessage, left []string, err error) {
	if mr.disabled {
		return nil, nil, errMessagesHidden
	}
	if _, role := auth.UserOf(r); role < auth.Operator {
		return nil, nil, errForbidden
	}
	v, _, err := mr.monitor.viewWith(r, topic, channel)
	if err != nil {
		return nil, nil, err
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, on := range v.Topic(topic).Nodes {
		wg.Go(func() {
			var found []clusterinfo.Message
			err := errUnreachable
			if !on.Node.Stale() {
				found, err = mr.client.Messages(r.Context(), on.Node.Address, topic, channel, maxQueuedShown)
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				left = append(left, "nsqd "+on.Node.Address+": "+format.Cause(err))
			}
			for _, m := range found {
				messages = append(messages, newQueuedMessage(on.Node.Address, m))
			}
		})
	}
	wg.Wait()
	slices.Sort(left)
	slices.SortFunc(messages, func(a, b *queuedMessage) int {
		return cmp.Or(a.Published.Compare(b.Published), strings.Compare(a.ID, b.ID))
	})
	return messages, left, nil
}

var errUnreachable = errors.New("unreachable")

func newQueuedMessage(nsqd string, m clusterinfo.Message) *queuedMessage {
	w := &queuedMessage{State: m.State, peekedMessage: peekedMessage{
		ID: m.ID, Node: nsqd, Published: time.Unix(0, m.Timestamp).UTC(), Attempts: m.Attempts, Body: m.Body, Size: m.Size,
	}}
	if m.Due != 0 {
		w.Due = time.Unix(0, m.Due).UTC()
	}
	return w
}
