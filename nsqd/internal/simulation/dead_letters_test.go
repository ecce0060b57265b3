//go:build invariants

package simulation

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"nsqraft/internal/api/wire"
)

// With config.Shared, orders/a and orders/b have the same dead-letter topic, which has no consumer. A dead
// letter is thus finished only after a redrive, and counts as lost in its source if it reaches another
// channel.

// hasDeadLetters reports whether the dead-letter topic may receive messages of c.
func (w *world) hasDeadLetters(c channel) bool {
	return c == ordersA || (c == ordersB && w.Shared) || (w.production() && c.name != deadLetterChannel)
}

// fails reports whether the consumers of c requeue the message until it becomes a dead letter.
func (w *world) fails(c channel, m *message) bool {
	failsInA := w.MaxAttempts && m.serial%7 == 0
	failsInB := w.Shared && m.serial%5 == 0
	return (c == ordersA && failsInA) || (c == ordersB && failsInB)
}

// deadLetterPages repeats a request to a dead-letter queue of a host until its last page. visit returns the
// cursor of the next one.
func deadLetterPages[T any](w *world, h *host, method, path, queue string, query url.Values, visit func(T) (next string)) error {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return w.clients.Dial(ctx, address)
	}}
	client := &http.Client{Transport: transport, Timeout: 30 * time.Second}
	query.Set("topic", w.deadLetters().topic)
	if queue != "" {
		query.Set("channel", queue)
	}
	for {
		request, err := http.NewRequestWithContext(w.running, method, "http://"+h.httpAddress()+path+"?"+query.Encode(), nil)
		if err != nil {
			return err
		}
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(response.Body)
		var page T
		response.Body.Close()
		if err == nil && response.StatusCode != http.StatusOK {
			err = errors.New(string(body))
		} else if err == nil {
			err = json.Unmarshal(body, &page)
		}
		if err != nil {
			return err
		}
		next := visit(page)
		if next == "" {
			return nil
		}
		query.Set("cursor", next)
	}
}

// deadLetterQueues are the queues of the dead-letter topic, in the order in which messages pass them.
var deadLetterQueues = []string{"", deadLetterChannel}

// auditDeadLetters checks the origins in a queue of a host, and returns the messages that have none.
func (w *world) auditDeadLetters(h *host, queue string) (unknown []wire.Message) {
	// A host that does not respond is audited later.
	deadLetterPages(w, h, http.MethodGet, "/dead-letters", queue, url.Values{"limit": {"100"}, "body": {"full"}}, func(page wire.Messages) string {
		for _, m := range page.Messages {
			if m.Origin == nil {
				unknown = append(unknown, m)
			} else if err := w.checkOrigin(h, m); err != nil {
				w.fail(err)
			}
		}
		return page.Next
	})
	return unknown
}

func (w *world) checkOrigin(h *host, dead wire.Message) error {
	l, o := &w.ledger, dead.Origin
	l.mu.Lock()
	defer l.mu.Unlock()
	source, m := channel{o.Topic, o.Channel}, l.findLocked(dead.Body)
	valid := w.hasDeadLetters(source)
	if o.Reason == wire.ReasonExpired {
		valid = source == ordersA && w.MaxAge
	} else {
		valid = valid && w.MaxAttempts && o.Attempts >= maxAttempts
	}
	if !l.mayTearLocked(h) { // a torn record may have any body and timestamp
		valid = valid && m != nil && o.Timestamp >= m.published.UnixNano() && o.Timestamp <= dead.Timestamp
	}
	if !valid {
		return fmt.Errorf("origin: the dead letter of %v has the origin %+v", m, *o)
	}
	return nil
}

// removeDeadLetters repeats a redrive or deletion until it is complete, and returns the number of messages.
func (w *world) removeDeadLetters(h *host, verb, queue string, query url.Values) (done int64, err error) {
	err = deadLetterPages(w, h, http.MethodPost, "/dead-letters/"+verb, queue, query, func(page wire.DeadLettersChanged) string {
		done += page.Done
		return page.Next
	})
	return done, err
}

// redriveToSources returns all or some of a host's dead letters to their sources.
func (w *world) redriveToSources(h *host, rng *rand.Rand) bool {
	var moved int64
	for _, queue := range deadLetterQueues {
		w.auditDeadLetters(h, queue)
		query := url.Values{"limit": {strconv.Itoa(pick(rng, 1, 5, 1000))}}
		source := pick(rng, ordersA, ordersB)
		pick(rng,
			wire.DeadLetterFilter{},
			wire.DeadLetterFilter{SourceTopic: source.topic, SourceChannel: source.name},
			wire.DeadLetterFilter{Reason: wire.ReasonAttempts, Since: time.Now().Add(-upTo(rng, 10*time.Second))},
		).AddTo(query)
		n, err := w.removeDeadLetters(h, "redrive", queue, query)
		w.record("redrive %d messages to their sources on %v, %s: %v", n, h, query.Encode(), err)
		moved += n
	}
	return moved > 0
}

// returnDeadLetters redrives all dead letters of a host. It deletes dead letters without an origin, and fails
// the run unless excuseUnknownOrigin accepts them.
func (w *world) returnDeadLetters(h *host) {
	for _, queue := range deadLetterQueues {
		var ids []string
		for _, m := range w.auditDeadLetters(h, queue) {
			if err := w.excuseUnknownOrigin(h, m); err != nil {
				w.fail(fmt.Errorf("%w on %v", err, h))
			}
			ids = append(ids, m.ID)
		}
		for part := range slices.Chunk(ids, 100) {
			w.removeDeadLetters(h, "delete", queue, url.Values{"id": part}) // the next call repeats it
		}
		if n, err := w.removeDeadLetters(h, "redrive", queue, url.Values{}); n > 0 {
			w.record("redrive %d messages to their sources on %v: %v", n, h, err)
		}
	}
}

// excuseUnknownOrigin returns an error unless an operator has moved the message to the dead-letter topic, or a
// fault may have damaged it or its origin. The operator then processes it by hand.
func (w *world) excuseUnknownOrigin(h *host, dead wire.Message) error {
	damaged := w.originsCorrupt.Load()
	l := &w.ledger
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.findLocked(dead.Body)
	switch intact := m != nil && bytes.Equal(dead.Body, m.body()); {
	case !intact && l.mayTearLocked(h) && l.looksTornLocked(ordersA, dead.Body):
	case intact && (damaged || m.moved):
		l.excuseLocked(removed, func(other *message, c channel) bool { return other == m && (c == ordersA || (damaged && c == ordersB)) })
	default:
		return fmt.Errorf("origin: the dead letter %s of %v has no origin", dead.ID, m)
	}
	return nil
}

// noteMoved records that an operator may have moved a message from orders/a to the dead-letter topic.
func (l *ledger) noteMoved(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.findLocked(body); m != nil {
		m.moved = true
	}
}
