//go:build invariants

package simulation

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"time"
)

// This file has the rules for a delivery: its body, its time, and how often it may happen.

// A response is a FIN or REQ that a consumer has sent.
type response struct {
	to *process
	at time.Time
}

// responseTime bounds the time from sending a response until nsqd has processed it.
const responseTime = 100 * time.Millisecond

// missed reports whether the message may still have been in flight when its nsqd stopped. See inFlight.
func (r response) missed() bool {
	stopped := r.to.stopped.Load()
	return stopped != nil && stopped.Sub(r.at) < responseTime
}

// A scope selects messages. The ledger's mutex is held.
type scope func(*message) bool

// A fault may repeat the messages in its scope that were published before its end. See repeated.
type fault struct {
	scope scope
	// It undoes no response from before since, or for a message that has failed over, from before sinceFailedOver.
	// Both are zero for a fault without such a bound.
	since, sinceFailedOver time.Time
	ended                  time.Time // zero while it lasts
}

// fault records the start of a fault, and returns the function that ends it.
func (l *ledger) fault(f fault) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = append(l.faults, &f)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		f.ended = time.Now()
	}
}

// begun returns the number of faults that have begun.
func (l *ledger) begun() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.faults)
}

// faultsOfLocked returns the number of faults that may have repeated m, or 0 if none can have undone the response.
func (l *ledger) faultsOfLocked(m *message, r response) (n int) {
	undone := false
	for _, f := range l.faults {
		if f.affects(m) {
			n++
			undone = undone || f.mayUndo(m, r)
		}
	}
	if !undone {
		return 0
	}
	return n
}

// affects reports whether m is in the fault's scope, and was published before its end.
func (f *fault) affects(m *message) bool {
	return f.scope(m) && (f.ended.IsZero() || !f.ended.Before(m.published))
}

// mayUndo reports whether the fault can make a message in its scope return after the response.
func (f *fault) mayUndo(m *message, r response) bool {
	switch {
	case m.passedAgain && m.origin.w.LateChannel > 0 && m.fates[ordersB] != nil: // see retainedAgain
		return true
	case m.failedOver():
		return !r.at.Before(f.sinceFailedOver)
	case f.since.IsZero(), f.ended.IsZero(), !f.ended.Before(r.at):
		return !r.at.Before(f.since)
	}

	// An earlier crash matters only if it has left a second record.
	for _, fate := range m.fates {
		if fate.records > 1 {
			return true
		}
	}
	return false
}

// noteTorn records that the host may deliver or replicate incomplete records. See tornBody.
func (l *ledger) noteTorn(h *host) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.w.SyncEvery > 1 && !slices.Contains(l.torn, h) { // the message log undoes an incomplete write
		l.torn = append(l.torn, h)
	}
}

// mayTearLocked reports whether the host may have an incomplete record, its own or from a failover.
func (l *ledger) mayTearLocked(h *host) bool {
	return slices.ContainsFunc(l.torn, func(t *host) bool { return t == h || t.replicates })
}

// looksTornLocked reports whether zeros can turn a message of the channel into the body. They may have replaced
// its serial number.
func (l *ledger) looksTornLocked(c channel, body []byte) bool {
	return slices.ContainsFunc(l.messages, func(m *message) bool { return m.fates[c.account()] != nil && m.tearsInto(body) })
}

// recordOverhead is the part of a record's length that is not its body.
const recordOverhead = 26

// tearsInto reports whether the body is that of m with zeros in it, or in the upper bytes of its record's length.
func (m *message) tearsInto(body []byte) bool {
	length := recordOverhead + serialSize + m.size
	if !slices.Contains([]int{length, length & 0xffff, length & 0xff}, recordOverhead+len(body)) {
		return false
	}
	return slices.EqualFunc(body, m.body()[:len(body)], func(got, want byte) bool { return got == want || got == 0 })
}

// deliver checks a message frame of a process. It returns nil without an error for a body that a fault was allowed to
// tear.
func (l *ledger) deliver(p *process, c channel, frame []byte) (*message, error) {
	h := p.host
	timestamp, attempts, body := time.Unix(0, int64(binary.BigEndian.Uint64(frame))), binary.BigEndian.Uint16(frame[8:]), frame[26:]
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.findLocked(body)
	intact := m != nil && bytes.Equal(body[serialSize:], m.filling())
	switch {
	case !intact && l.mayTearLocked(h) && l.looksTornLocked(c, body):
		return nil, nil
	case !intact:
		return nil, fmt.Errorf("corruption: %v on %v delivered a body of %d bytes that was never published: %v", c, h, len(body), m)
	case m.fates[c.account()] == nil:
		return nil, fmt.Errorf("corruption: %v on %v delivered a message of another channel: %v", c, h, m)
	case m.refused:
		return nil, fmt.Errorf("response: %v on %v delivered %v, which nsqd did not accept", c, h, m)
	}

	if err := l.checkOrderLocked(p, c, m, attempts, timestamp); err != nil {
		return nil, err
	}

	f := m.fates[c.account()]
	f.delivered = true
	f.pending++
	stopped := p.stopped.Load()
	sentBeforeRequeue := stopped != nil && stopped.Before(f.requeue.at) // a slow consumer still reads its old connection
	switch {
	case c.name == deadLetterChannel, m.mayBeEarly:
		return m, nil
	case time.Now().Before(m.due):
		return nil, fmt.Errorf("deferral: %v on %v delivered %v before its deadline %s", c, h, m, clock(m.due))
	case f.requeue.to == nil || sentBeforeRequeue || f.requeue.missed() || l.faultsOfLocked(m, f.requeue) > 0:
	case attempts <= f.attempts:
		return nil, fmt.Errorf("attempts: %v on %v delivered %v as attempt %d, but attempt %d was requeued at %s", c, h, m, attempts, f.attempts, clock(f.requeue.at))
	case time.Since(f.requeue.at) < f.delay:
		return nil, fmt.Errorf("deferral: %v on %v delivered %v, which was requeued at %s for %v", c, h, m, clock(f.requeue.at), f.delay)
	}
	if h.w.production() && attempts >= maxAttempts { // it may become a dead letter in any channel
		f.attempts = 0
	}
	return m, nil
}

// requeue records that a consumer has deferred a message.
func (l *ledger) requeue(p *process, c channel, m *message, attempts uint16, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := m.fates[c]
	f.requeue, f.delay = response{p, time.Now()}, delay
	f.pending--
	timedOut := f.pending > 0 || attempts > f.attempts+1 // an earlier attempt ended without a REQ
	if w := p.host.w; c.topic != ordersA.topic || (!w.MaxAttempts && !w.MaxAge) {
		f.attempts = attempts
	}

	// Under max-attempts, a requeue can discount timeouts. See "Dead letters" in docs/concepts/queue-policies.md.
	if timedOut && p.host.w.production() {
		f.attempts = min(f.attempts, 1)
	}
}

// finish records that a consumer has processed a message. Each fault may repeat it once for each of its records:
// those of a source and a destination, or those that compactions have left.
func (l *ledger) finish(p *process, c channel, m *message) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := m.fates[c.account()]
	f.finishes = append(f.finishes, response{p, time.Now()})
	received := slices.DeleteFunc(slices.Clone(f.finishes), response.missed)
	if len(received) < 2 {
		return nil
	}
	first := received[0]
	faults := l.faultsOfLocked(m, first)
	if len(received) > 1+faults*max(2, f.records) {
		return fmt.Errorf("duplicates: %v has finished %v %d times after %d faults, first on %v at %s and now on %v",
			c, m, len(received), faults, first.to.host, clock(first.at), p.host)
	}
	return nil
}
