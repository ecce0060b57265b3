package nsqadmin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/phrase"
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
func (s *Server) waiting(r *http.Request, topic, channel string) (messages []*waitingMessage, left []string, err error) {
	if s.opts.DisableMessageView {
		return nil, nil, errMessagesHidden
	}
	if _, role := s.who(r); role < operator {
		return nil, nil, errForbidden
	}
	v, _, err := s.having(r, topic, channel)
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
				found, err = s.client.Messages(r.Context(), on.Node.Address, topic, channel, waitingShown)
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

// errNotItsNSQD is the result for an address that does not belong to an nsqd with the topic.
// The address comes from a form, so nsqadmin must not send requests to it.
var errNotItsNSQD = errors.New("no nsqd at this address has the topic")

// changeMessages deletes, prioritizes or moves the action's messages, each on its own nsqd.
func (s *Server) changeMessages(ctx context.Context, a *action, v *clusterinfo.View) []clusterinfo.Result {
	verb, _, _ := strings.Cut(a.name, "_")
	of := make(map[string][]string)
	for _, m := range a.messages {
		nsqd, id, _ := strings.Cut(m, " ")
		of[nsqd] = append(of[nsqd], id)
	}
	results := make([]clusterinfo.Result, 0, len(of))
	for nsqd, ids := range of {
		if !slices.ContainsFunc(v.Topic(a.topic).Nodes, func(on *clusterinfo.TopicOnNode) bool { return on.Node.Address == nsqd }) {
			results = append(results, clusterinfo.Result{Address: nsqd, Kind: "nsqd", Err: errNotItsNSQD})
			continue
		}
		start := time.Now()
		done, err := s.client.ChangeMessages(ctx, nsqd, a.topic, a.channel, verb, ids, a.to)
		if missing := len(ids) - done; err == nil && missing > 0 {
			err = fmt.Errorf("%s of %d %s not changed: already finished or in flight", phrase.Count(missing, "message"), len(ids), phrase.Verb(missing, "was", "were"))
		}
		results = append(results, clusterinfo.Result{Address: nsqd, Kind: "nsqd", Err: err, Took: time.Since(start)})
	}
	slices.SortFunc(results, func(a, b clusterinfo.Result) int { return strings.Compare(a.Address, b.Address) })
	return results
}
