package outage

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// An outcome is what a client has learned about a publish.
type outcome int

const (
	unknown      outcome = iota // the connection or the nsqd failed, so the message may be delivered
	acknowledged                // the message must be delivered
	rejected                    // its queue was full, so the message must not be delivered
	skipped                     // it followed a fatal rejection, so the message must not be delivered
)

// A publication is one PUB command. Its body is unique.
type publication struct{ topic, body string }

// A response is the history of one publication.
type response struct {
	publisher, topic string
	begun, concluded time.Time
	outcome          outcome
	delivered        bool
}

// PipelinedCounts holds the number of pipelined publishes with each outcome.
type PipelinedCounts struct {
	Acknowledged int
	Rejected     int // at a full queue, with the later publishes of a connection that nsqd then closed
	Interrupted  int // by the failure of a connection or an nsqd
}

// A responseLedger compares the responses to pipelined publishes with the deliveries. The zero value is
// empty, and safe for concurrent use.
type responseLedger struct {
	mu         sync.Mutex
	publishers []string
	responses  map[string]*response // by body
	violation  error                // a foreign delivery, or a response that a client could not match
}

// expect adds a publisher that must make progress.
func (l *responseLedger) expect(publisher string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.publishers = append(l.publishers, publisher)
}

// begin returns a new publication of 200 bytes.
func (l *responseLedger) begin(publisher, topic string) publication {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.responses == nil {
		l.responses = make(map[string]*response)
	}
	body := fmt.Sprintf("%-200d", len(l.responses))
	l.responses[body] = &response{publisher: publisher, topic: topic, begun: time.Now()}
	return publication{topic, body}
}

// conclude records the results of pipeliningClient.publish.
func (l *responseLedger) conclude(burst []publication, outcomes []outcome, violation error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, p := range burst {
		r := l.responses[p.body]
		r.outcome, r.concluded = outcomes[i], time.Now()
	}
	if violation != nil {
		l.violation = violation
	}
}

func (l *responseLedger) deliver(topic string, body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.responses[string(body)]
	if r == nil || r.topic != topic {
		l.violation = fmt.Errorf("%s delivered %q, which was not published to it", topic, body)
		return
	}
	r.delivered = true
}

// checkRejected fails unless each publisher has had a publish acknowledged and another one rejected.
func (l *responseLedger) checkRejected() error {
	return errors.Join(l.checkAcknowledged(time.Time{}), l.checkEach("rejected", func(r *response) bool { return r.outcome == rejected }))
}

// checkAcknowledged fails unless each publisher has an acknowledged publish that began after since.
func (l *responseLedger) checkAcknowledged(since time.Time) error {
	return l.checkEach("acknowledged", func(r *response) bool { return r.outcome == acknowledged && r.begun.After(since) })
}

func (l *responseLedger) checkEach(what string, matches func(*response) bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	found := make(map[string]bool)
	for _, r := range l.responses {
		if matches(r) {
			found[r.publisher] = true
		}
	}
	for _, publisher := range l.publishers {
		if !found[publisher] {
			return fmt.Errorf("the publisher %s has no %s publish", publisher, what)
		}
	}
	return nil
}

// checkDelivered fails if a message of topic that was acknowledged by until is missing.
func (l *responseLedger) checkDelivered(topic string, until time.Time) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	missing := make(map[string]int)
	for _, r := range l.responses {
		if r.topic == topic && r.outcome == acknowledged && !r.concluded.After(until) && !r.delivered {
			missing[r.publisher]++
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("acknowledged messages of %s are missing, by publisher: %v", topic, missing)
	}
	return nil
}

// checkResponses fails if a rejection cannot belong to the publish that received it, or after a violation.
func (l *responseLedger) checkResponses() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.responses {
		switch {
		case r.outcome == rejected && r.topic != fullTopic:
			return fmt.Errorf("the publisher %s was told that %s is full", r.publisher, r.topic)
		case r.outcome == rejected && r.delivered:
			return fmt.Errorf("a rejected message of the publisher %s was delivered", r.publisher)
		case r.outcome == skipped && r.delivered:
			return fmt.Errorf("a message that the publisher %s sent after a fatal rejection was delivered", r.publisher)
		}
	}
	return l.violation
}

func (l *responseLedger) counts() (c PipelinedCounts) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range l.responses {
		switch r.outcome {
		case acknowledged:
			c.Acknowledged++
		case rejected, skipped:
			c.Rejected++
		case unknown:
			c.Interrupted++
		}
	}
	return c
}
