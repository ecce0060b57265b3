//go:build invariants

package simulation

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// A ledger is the clients' record of all messages, and knows which of them a fault may destroy.
type ledger struct {
	mu       sync.Mutex
	messages []*message // by serial number
	// The faults that have begun and ended. Each may repeat a message twice, because a compaction leaves two
	// records of it.
	begun, ended int
	// torn is set once a power failure may have left an incomplete record that nsqd cannot detect.
	torn bool
	// degraded is set from a fault that destroys data until all messages have two copies again. exposed
	// is set while a holder may have released a copy for lack of disk space.
	degraded, exposed bool
}

// A message is one published body.
type message struct {
	serial, size int
	origin       *host
	published    time.Time
	due          time.Time // of a deferred publish
	acknowledged time.Time // zero if the publish failed or is pending
	faultsBefore int       // ledger.ended at the publish

	moved     bool // see noteMoved
	protected bool // it has had two copies
	durable   bool // each of its copies was synced
	fates     map[channel]*fate
}

// A fate is the state of a message in one channel, including that channel's dead letters.
type fate struct {
	finishes int
	excuse   string // why it need not be delivered; empty if it must
}

// filler provides the bodies. It has no zeros, so that a zeroed block changes any body.
var filler = func() []byte {
	b, rng := make([]byte, 32<<10), rand.New(rand.NewPCG(1, 1))
	for i := range b {
		b[i] = byte(1 + rng.IntN(255))
	}
	return b
}()

// serialSize is the size of the serial number at the start of a body.
const serialSize = 8

func (m *message) body() []byte {
	return append(binary.BigEndian.AppendUint64(nil, ^uint64(m.serial)), filler[m.serial%4096:][:m.size]...)
}

// findLocked returns the message with the body's serial number, or nil.
func (l *ledger) findLocked(body []byte) *message {
	if len(body) < serialSize || ^binary.BigEndian.Uint64(body) >= uint64(len(l.messages)) {
		return nil
	}
	return l.messages[^binary.BigEndian.Uint64(body)]
}

// publish records a message before it is sent.
func (l *ledger) publish(origin *host, channels []channel, size int, delay time.Duration) *message {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := &message{
		serial: len(l.messages), size: size, origin: origin, published: time.Now(), due: time.Now().Add(delay),
		faultsBefore: l.ended, fates: make(map[channel]*fate),
	}
	for _, c := range channels {
		m.fates[c] = new(fate)
	}
	l.messages = append(l.messages, m)
	return m
}

func (l *ledger) acknowledge(m *message, protected, durable bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.acknowledged, m.protected, m.durable = time.Now(), protected, durable
}

// deliver checks a delivery. It returns nil without an error for a body that a fault was allowed to tear.
func (l *ledger) deliver(c channel, body []byte) (*message, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.findLocked(body)
	switch intact := m != nil && bytes.Equal(body, m.body()); {
	case !intact && l.torn:
		return nil, nil
	case !intact:
		return nil, fmt.Errorf("corruption: %v delivered a body of %d bytes that was never published: %v", c, len(body), m)
	case m.fates[c.account()] == nil:
		return nil, fmt.Errorf("corruption: %v delivered a message of another channel: %v", c, m)
	case c != deadLetters && l.begun == m.faultsBefore && time.Now().Before(m.due) && m.fates[c].excuse == "":
		return nil, fmt.Errorf("deferral: %v delivered %v before its deadline", c, m)
	}
	return m, nil
}

// finish records that a consumer has processed a message.
func (l *ledger) finish(c channel, m *message) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := m.fates[c.account()]
	f.finishes++
	if f.finishes > 1+2*(l.begun-m.faultsBefore) {
		return fmt.Errorf("duplicates: %v has finished %v %d times after %d faults", c, m, f.finishes, l.begun-m.faultsBefore)
	}
	return nil
}

// fault records the start of something that may repeat messages, and returns the function that ends it.
func (l *ledger) fault() (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.begun++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ended++
	}
}

// excuse allows the loss of the selected messages that are already published.
func (l *ledger) excuse(why string, selected func(*message, channel) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.excuseLocked(why, selected)
}

func (l *ledger) excuseLocked(why string, selected func(*message, channel) bool) {
	for _, m := range l.messages {
		for c, f := range m.fates {
			if f.excuse == "" && selected(m, c) {
				f.excuse = why
			}
		}
	}
}

// excuseBody allows the loss of one message in one channel.
func (l *ledger) excuseBody(why string, c channel, body []byte) {
	l.excuse(why, func(m *message, in channel) bool { return in == c && m == l.findLocked(body) })
}

// beginDataLoss permits a fault that destroys data on one disk, unless the last one is not repaired yet.
// That fault may destroy only messages that have never had two copies.
func (l *ledger) beginDataLoss(why string) (permitted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.degraded {
		return false
	}
	l.degraded = true
	l.excuseLocked(why, func(m *message, _ channel) bool { return !m.protected || l.exposed })
	return true
}

// beginPowerLoss records a power failure, which is always permitted. It may destroy messages that were
// not synced, unless another host has them.
func (l *ledger) beginPowerLoss(replicaSurvives, tears bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	covered := replicaSurvives && !l.degraded && !l.exposed
	l.excuseLocked("power failure", func(m *message, _ channel) bool { return !m.durable && !(m.protected && covered) })
	l.degraded, l.torn = true, l.torn || tears
}

// noteProtected records that the messages acknowledged before the given time have two copies.
func (l *ledger) noteProtected(before time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.degraded, l.exposed = false, false
	for _, m := range l.messages {
		m.protected = m.protected || m.origin.replicates && m.acknowledgedIn(time.Time{}, before)
	}
}

func (l *ledger) noteTorn() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.torn = true
}

func (l *ledger) noteExposed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.exposed = true
}

// noteDurable records that the messages acknowledged between the two times were synced.
func (l *ledger) noteDurable(from, to time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		m.durable = m.durable || m.acknowledgedIn(from, to)
	}
}

func (m *message) acknowledgedIn(from, to time.Time) bool {
	return m.acknowledged.After(from) && m.acknowledged.Before(to)
}

// owed returns the messages that were acknowledged before the given time and must still be delivered, by
// channel.
func (l *ledger) owed(before time.Time) map[channel][]*message {
	l.mu.Lock()
	defer l.mu.Unlock()
	owed := make(map[channel][]*message)
	for _, m := range l.messages {
		for c, f := range m.fates {
			if f.finishes == 0 && f.excuse == "" && m.acknowledgedIn(time.Time{}, before) {
				owed[c] = append(owed[c], m)
			}
		}
	}
	return owed
}

// unfinished returns an upper bound of the messages in a channel.
func (l *ledger) unfinished(c channel) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		if f := m.fates[c]; f != nil && f.finishes == 0 {
			n++
		}
	}
	return n
}

// describe formats messages for a failure.
func (l *ledger) describe(messages []*message) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprint(messages[:min(len(messages), 3)])
}

func (m *message) String() string {
	return fmt.Sprintf("{message %d, %d bytes, published to %v at %s, protected %t, durable %t}",
		m.serial, serialSize+m.size, m.origin, clock(m.published), m.protected, m.durable)
}

// A tally counts the messages per channel, to show how much a series of runs has checked.
type tally struct{ Acknowledged, Lost, Duplicates int }

func (l *ledger) addTo(t *tally) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		for _, f := range m.fates {
			if m.acknowledged.IsZero() {
				continue
			}
			t.Acknowledged++
			t.Duplicates += max(0, f.finishes-1)
			if f.finishes == 0 && !intended[f.excuse] {
				t.Lost++
			}
		}
	}
}

// The excuses for messages that an operator or a policy removes.
const (
	removed = "removed by the operator"
	dropped = "dropped by the policy"
)

var intended = map[string]bool{removed: true, dropped: true}

// beginDecommissioning reports whether the disk of an nsqd that has handed over may be discarded. That
// may destroy no message, but the copies on that disk must not be needed for an earlier fault.
func (l *ledger) beginDecommissioning() (permitted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	permitted, l.degraded = !l.degraded, true
	return permitted
}

// faults returns the number of faults that have begun.
func (l *ledger) faults() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.begun
}

// expedite records that an operator may have ended a message's deferral.
func (l *ledger) expedite(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.findLocked(body); m != nil {
		m.due = m.published
	}
}
