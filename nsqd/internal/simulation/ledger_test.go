//go:build invariants

package simulation

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A ledger is the clients' record of all messages, and knows which of them a fault may destroy.
type ledger struct {
	mu       sync.Mutex
	messages []*message // by serial number
	faults   []*fault
	newest   map[hostChannel]*message // the last published among the deliveries that must be in order
	// torn has the hosts on which a power failure may have left an incomplete record that nsqd cannot detect.
	torn []*host
	// degraded is set from a fault that destroys data until all messages have two copies again.
	degraded bool
	// destroyed is the host whose data a fault has destroyed, while degraded is set. It may be nil.
	destroyed *host
}

// A message is one published body.
type message struct {
	serial, size int
	origin       *host
	disk         *simdisk.Disk // of origin
	conn         *clientConn   // that has sent it
	heirs        []*host       // the hosts that may have taken it over
	published    time.Time
	due          time.Time // of a deferred publish
	acknowledged time.Time // zero if the publish failed or is pending

	writtenOn, syncedOn hostSet // see checkStored

	retained      bool // orders/b may not have existed
	passedAgain   bool // an nsqd may not know which channels have had it; see retainedAgain
	refused       bool // nsqd must not have stored it
	moved         bool // see noteMoved
	expedited     bool // see expedite
	mayBeEarly    bool // an operator or a fault may have ended its deferral
	protected     bool // it has had two copies
	released      bool // its second copy was released since
	durable       bool // each of its copies was synced
	copyFailed    bool // see noteFailedCopies
	mayNeedRepair bool // a fault may have left it only on the replica
	fates         map[channel]*fate
}

// A fate is the state of a message in one channel, including that channel's dead letters.
type fate struct {
	delivered bool
	ordered   bool  // the order of its first delivery was checked
	unordered limit // why it need not be in order; see also unorderedLocked
	finishes  []response
	pending   int           // deliveries without a REQ
	records   int           // the highest count on one disk at a start or after a repair, including the topic's records
	requeue   response      // the last REQ
	delay     time.Duration // of that REQ
	attempts  uint16        // of the delivery before that REQ; 0 if a policy may lower them
	excuse    limit         // why it need not be delivered; empty if it must
}

// filler provides the bodies. It has no zeros, so that a zeroed block changes any body.
var filler = func() []byte {
	b, rng := make([]byte, 4096+hugeBody), seeded.Pinned(1, 1)
	for i := range b {
		b[i] = byte(1 + rng.IntN(255))
	}
	return b
}()

// serialSize is the size of the serial number at the start of a body.
const serialSize = 8

func (m *message) body() []byte { return m.appendBody(nil) }

func (m *message) appendBody(b []byte) []byte {
	return append(binary.BigEndian.AppendUint64(b, ^uint64(m.serial)), m.filling()...)
}

// filling returns the body after the serial number.
func (m *message) filling() []byte { return filler[m.serial%4096:][:m.size] }

// findLocked returns the message with the body's serial number, or nil.
func (l *ledger) findLocked(body []byte) *message {
	if len(body) < serialSize || ^binary.BigEndian.Uint64(body) >= uint64(len(l.messages)) {
		return nil
	}
	return l.messages[^binary.BigEndian.Uint64(body)]
}

// publish records a message before it is sent.
func (l *ledger) publish(origin *host, channels []channel, size int, delay time.Duration) *message {
	disk := origin.currentDisk()
	l.mu.Lock()
	defer l.mu.Unlock()
	m := &message{
		serial: len(l.messages), size: size, origin: origin, disk: disk, published: time.Now(), due: time.Now().Add(delay),
		fates: make(map[channel]*fate),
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

// excuse allows the loss of the selected messages that are already published.
func (l *ledger) excuse(why limit, selected func(*message, channel) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.excuseLocked(why, selected)
}

func (l *ledger) excuseLocked(why limit, selected func(*message, channel) bool) {
	for _, m := range l.messages {
		for c, f := range m.fates {
			if f.excuse == "" && selected(m, c) {
				f.excuse = why
			}
		}
	}
}

// excuseBody allows the loss of one message in one channel.
func (l *ledger) excuseBody(why limit, c channel, body []byte) {
	l.excuse(why, func(m *message, in channel) bool { return in == c && m == l.findLocked(body) })
}

// noteProtected records that the messages acknowledged before the given time have two copies.
func (l *ledger) noteProtected(before time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.degraded, l.destroyed = false, nil
	for _, m := range l.messages {
		if m.origin.replicates && m.acknowledgedIn(time.Time{}, before) {
			m.protected, m.released, m.copyFailed = true, false, false
		}
	}
}

// noteDurable records that the messages acknowledged between the two times were synced, unless they may
// be in memory.
func (l *ledger) noteDurable(from, to time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		m.durable = m.durable || (!m.origin.volatile() && m.acknowledgedIn(from, to))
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
			if len(f.finishes) == 0 && f.excuse == "" && m.acknowledgedIn(time.Time{}, before) {
				owed[c] = append(owed[c], m)
			}
		}
	}
	return owed
}

func (m *message) failedOver() bool { return len(m.heirs) > 0 }

// mayBeOn reports whether the host's own queues may have the message.
func (m *message) mayBeOn(h *host) bool { return m.origin == h || slices.Contains(m.heirs, h) }

// noteFailover records that the heir begins to take over the messages of the primary.
func (l *ledger) noteFailover(primary, heir *host) {
	syncedWith := primary.syncedWith.Load()
	isNewReplica := syncedWith == nil || *syncedWith != heir.httpAddress()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		if m.mayBeOn(primary) && !slices.Contains(m.heirs, heir) {
			m.passedAgain = m.passedAgain || m.failedOver() || isNewReplica
			m.heirs = append(m.heirs, heir)
		}
	}
}

// unfinished returns an upper bound of the messages in a channel of the host.
func (l *ledger) unfinished(h *host, c channel) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		if f := m.fates[c]; f != nil && len(f.finishes) == 0 && !m.refused && m.mayBeOn(h) {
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
type tally struct {
	Acknowledged, Duplicates int
	Ordered                  int // see fate.ordered
	Repeatable               int // finished, and a duplicate at the end of the run would have passed
	Lost                     map[limit]int
}

func (t *tally) add(other tally) {
	t.Acknowledged += other.Acknowledged
	t.Duplicates += other.Duplicates
	t.Ordered += other.Ordered
	t.Repeatable += other.Repeatable
	for why, n := range other.Lost {
		t.Lost[why] += n
	}
}

func (l *ledger) tally() tally {
	l.mu.Lock()
	defer l.mu.Unlock()
	t := tally{Lost: make(map[limit]int)}
	for _, m := range l.messages {
		for _, f := range m.fates {
			if m.acknowledged.IsZero() {
				continue
			}
			t.Acknowledged++
			if f.ordered {
				t.Ordered++
			}
			t.Duplicates += max(0, len(f.finishes)-1)
			if len(f.finishes) == 0 {
				t.Lost[f.excuse]++
			} else if l.faultsOfLocked(m, f.finishes[0]) > 0 {
				t.Repeatable++
			}
		}
	}
	return t
}

// beginDecommissioning reports whether the disk of an nsqd that has handed over may be discarded. That
// may destroy no message, but the copies on that disk must not be needed for an earlier fault.
func (l *ledger) beginDecommissioning() (permitted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	permitted, l.degraded = !l.degraded, true
	return permitted
}

// expedite records that an operator may have moved a message to the front, which ends its deferral.
func (l *ledger) expedite(body []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.findLocked(body); m != nil {
		m.expedited, m.mayBeEarly = true, true
	}
}
