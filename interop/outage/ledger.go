package outage

import (
	"fmt"
	"sync"
	"time"
)

// A record is the history of one message. A zero time means that the event has not happened.
type record struct {
	topic                          int
	begun, acknowledged, delivered time.Time
	deliveries                     int
}

// A ledger records publishes and deliveries. The zero value is empty, and safe for concurrent use.
type ledger struct {
	mu      sync.Mutex
	records map[string]*record // by body
	foreign error              // a delivery that matches no publish
}

// begin returns the body of a new message, which has 200 bytes.
func (l *ledger) begin(topic int) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.records == nil {
		l.records = make(map[string]*record)
	}
	body := fmt.Sprintf("%-200d", len(l.records))
	l.records[body] = &record{topic: topic, begun: time.Now()}
	return []byte(body)
}

func (l *ledger) acknowledge(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.records[string(body)].acknowledged = time.Now()
}

func (l *ledger) deliver(topic int, body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.records[string(body)]
	if r == nil || r.topic != topic {
		l.foreign = fmt.Errorf("%s delivered %q, which was not published to it", topicName(topic), body)
		return
	}
	if r.deliveries == 0 {
		r.delivered = time.Now()
	}
	r.deliveries++
}

// checkPublished fails unless each topic has an acknowledged publish that began after since.
func (l *ledger) checkPublished(since time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	active := make(map[int]bool)
	for _, r := range l.records {
		if r.begun.After(since) && !r.acknowledged.IsZero() {
			active[r.topic] = true
		}
	}
	if len(active) < topics {
		return fmt.Errorf("only %d of %d publishers have succeeded", len(active), topics)
	}
	return nil
}

// checkDelivered fails if a message that was acknowledged by until is missing, or if any delivery
// matched no publish.
func (l *ledger) checkDelivered(until time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	missing := make(map[string]int)
	for _, r := range l.records {
		if !r.acknowledged.IsZero() && !r.acknowledged.After(until) && r.deliveries == 0 {
			missing[topicName(r.topic)]++
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("acknowledged messages are missing: %v", missing)
	}
	return l.foreign
}

// result summarizes the acknowledged messages, all of which must have been delivered.
func (l *ledger) result(fault time.Time) Result {
	l.mu.Lock()
	defer l.mu.Unlock()
	var result Result
	for _, r := range l.records {
		if r.acknowledged.IsZero() {
			continue
		}
		result.Acknowledged++
		result.Duplicates += r.deliveries - 1
		result.DeliveryDelay = max(result.DeliveryDelay, min(r.delivered.Sub(fault), r.delivered.Sub(r.begun)))
		if r.acknowledged.After(fault) {
			result.PublishPause = max(result.PublishPause, r.acknowledged.Sub(r.begun))
		}
	}
	return result
}
