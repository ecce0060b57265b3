package faults

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
)

// This file has the ledger of the policy drill and the soak test.

// An eventSet is a set of events in the life of one message.
type eventSet uint16

const (
	orderAcked   eventSet = 1 << iota // its publish to topic orders was acknowledged
	poisoned                          // the billing consumer fails it until it is cured
	cured                             // it was a dead letter when a redrive began
	billed                            // finished in orders/billing
	audited                           // finished in orders/audit
	deadLettered                      // finished in orders.dead/archive
	expired                           // finished in orders.expired/archive
	jobAcked                          // its publish to topic jobs was acknowledged
	jobRejected                       // its publish to topic jobs was refused with QUEUE_FULL
	worked                            // finished in jobs/work
	logged                            // finished in jobs/log
	pipelined                         // it was a job among pipelined events
	eventAcked                        // its publish to topic events was acknowledged
	stored                            // finished in events/store
)

func (f eventSet) has(events eventSet) bool { return f&events == events }

// A policyLedger records the events of each message. It is safe for concurrent use.
type policyLedger struct {
	mu            sync.Mutex
	messageEvents []eventSet // by message number
}

// numberedBody returns a message's body: its number, followed by arbitrary bytes that depend on it.
func numberedBody(number int) []byte {
	body := make([]byte, 1000)
	var seed [32]byte
	binary.BigEndian.PutUint64(seed[:], uint64(number))
	rand.NewChaCha8(seed).Read(body[copy(body, seed[:8]):])
	return body
}

// issue returns the bodies of n new messages, whose numbers start at first.
func (l *policyLedger) issue(n int) (first int, bodies [][]byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first = len(l.messageEvents)
	for range n {
		bodies = append(bodies, numberedBody(len(l.messageEvents)))
		l.messageEvents = append(l.messageEvents, 0)
	}
	return first, bodies
}

// identify returns the number and the events of a delivered message. The error reports a body that was
// altered or never issued.
func (l *policyLedger) identify(body []byte) (number int, _ eventSet, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(body) >= 8 {
		if n := binary.BigEndian.Uint64(body); n < uint64(len(l.messageEvents)) && bytes.Equal(body, numberedBody(int(n))) {
			return int(n), l.messageEvents[n], nil
		}
	}
	return 0, 0, fmt.Errorf("this body of %d bytes was never published: %.24q", len(body), body)
}

// record adds an event to the n messages whose numbers start at first.
func (l *policyLedger) record(event eventSet, first, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range n {
		l.messageEvents[first+i] |= event
	}
}

// cure makes the billing consumer finish the messages that have been dead letters.
func (l *policyLedger) cure() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, f := range l.messageEvents {
		if f.has(deadLettered) {
			l.messageEvents[i] |= cured
		}
	}
}

// count returns the number of messages that have all of events.
func (l *policyLedger) count(events eventSet) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.messageEvents {
		if f.has(events) {
			n++
		}
	}
	return n
}

// lacking counts the messages that have all events of given and none of anyOf. The error is nil if
// there are none.
func (l *policyLedger) lacking(given, anyOf eventSet) (n int, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var last int
	for number, f := range l.messageEvents {
		if f.has(given) && f&anyOf == 0 {
			n, last = n+1, number
		}
	}
	if n > 0 {
		err = fmt.Errorf("%d messages are missing, such as number %d", n, last)
	}
	return n, err
}
