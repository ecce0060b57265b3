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
)

// waitingShown is the maximum number of queued messages shown for each nsqd.
const waitingShown = 100

// A waitingMessage is a message that has not been finished yet.
type waitingMessage struct {
	peeked
	State string    // waiting, deferred or in_flight
	Due   time.Time // when a deferred message becomes deliverable, or an in-flight one times out
}

// waiting returns the unfinished messages of a channel, or of a topic without channels, oldest
// first and up to waitingShown per nsqd. left has a reason for each skipped nsqd. It consumes
// no messages and queries only responsive nsqds. It requires the same permissions as peek.
func (mr *messageReader) waiting(r *http.Request, topic, channel string) (messages []*waitingMessage, left []string, err error) {
	if mr.disabled {
		return nil, nil, errMessagesHidden
	}
	if _, role := who(r); role < operator {
		return nil, nil, errForbidden
	}
	v, _, err := mr.monitor.having(r, topic, channel)
	if err != nil {
		return nil, nil, err
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, on := range v.Topic(topic).Nodes {
		wg.Go(func() {
			var found []clusterinfo.Message
			err := errSilent
			if !on.Node.Stale() {
				found, err = mr.client.Messages(r.Context(), on.Node.Address, topic, channel, waitingShown)
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				left = append(left, "nsqd "+on.Node.Address+": "+reason(err))
			}
			for _, m := range found {
				messages = append(messages, newWaiting(on.Node.Address, m))
			}
		})
	}
	wg.Wait()
	slices.Sort(left)
	slices.SortFunc(messages, func(a, b *waitingMessage) int {
		return cmp.Or(a.Published.Compare(b.Published), strings.Compare(a.ID, b.ID))
	})
	return messages, left, nil
}

var errSilent = errors.New("unreachable")

func newWaiting(nsqd string, m clusterinfo.Message) *waitingMessage {
	w := &waitingMessage{State: m.State, peeked: peeked{
		ID: m.ID, Node: nsqd, Published: time.Unix(0, m.Timestamp).UTC(), Attempts: m.Attempts, Body: m.Body, Size: m.Size,
	}}
	if m.Due != 0 {
		w.Due = time.Unix(0, m.Due).UTC()
	}
	return w
}
