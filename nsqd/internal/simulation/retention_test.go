//go:build invariants

package simulation

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/replication"
)

// With config.LateChannel, the consumer of orders/b has polled the registry before any nsqd ran, and creates its channel
// only later. The ledger still owes that channel every message, which the topic's retention must provide.

// chooseLateChannel returns the value of config.LateChannel.
func (c config) chooseLateChannel(rng *rand.Rand) time.Duration {
	needsChannel := slices.Contains([]string{"inspection", "planned stops"}, c.Opening) // they count its messages
	if needsChannel || rng.IntN(5) > 0 {
		return 0
	}
	return between(rng, 2*time.Second, time.Minute)
}

// pollForLateChannel precedes the start of the hosts.
func (w *world) pollForLateChannel() {
	w.lateAt = time.Now().Add(w.LateChannel)
	if w.LateChannel > 0 {
		w.probe(lookupds[0], "/lookup?topic="+ordersB.topic)
	}
}

// isLate reports whether it is too early to create the channel.
func (w *world) isLate(c channel) bool {
	return c == ordersB && time.Now().Before(w.lateAt) && w.faulty.Err() == nil
}

// createLateChannel creates orders/b on a process that has started without it.
func (w *world) createLateChannel(p *process) {
	for w.isLate(ordersB) || !w.createChannel(p, ordersB) {
		if !ctxtime.Sleep(p.alive, 250*time.Millisecond) {
			return
		}
	}
	p.lacksChannel.Store(false)
}

// noteRetained records which of the new messages depend on a retention.
func (w *world) noteRetained(p *process, messages []*message) {
	undecided := w.LateChannel > 0 && !p.prepared.Load() // some actions publish before startClients
	if !undecided && !p.lacksChannel.Load() {
		return
	}
	w.ledger.mu.Lock()
	for _, m := range messages {
		m.retained = true
	}
	w.ledger.mu.Unlock()
	if p.host.is(&p.host.abortedRetention) {
		p.host.noteAbortedRetention()
	}
}

// noteAbortedRetention records that the host has reported the early end of a retention.
func (h *host) noteAbortedRetention() {
	h.set(&h.abortedRetention, true)
	h.w.ledger.excuse(notRetained, func(m *message, c channel) bool { return c == ordersB && m.retained && m.mayBeOn(h) })
}

// noteInterruptedBackfill allows duplicates if a stop at the given time may have interrupted a backfill. See repeatedBackfill.
func (p *process) noteInterruptedBackfill(stopped time.Time) {
	const step = time.Second // for the replica's receipt and the fsync
	if last := p.backfilled.Load(); last != nil && stopped.Sub(*last) < step {
		p.host.w.ledger.fault(fault{scope: func(m *message) bool { return m.mayBeOn(p.host) && m.fates[ordersB] != nil }})()
	}
}

// retains reports whether a running nsqd has a retention.
func (w *world) retains() bool {
	return slices.ContainsFunc(w.hosts, func(h *host) bool {
		p := h.serving()
		return p != nil && slices.ContainsFunc(p.server.Stats(stats.Filter{}).Topics, func(t stats.Topic) bool {
			return t.Retention != nil && t.Retention.Active
		})
	})
}

// retainsOversized reports whether orders/b can receive a retained message that exceeds its size limit.
func (c config) retainsOversized() bool { return c.LateChannel > 0 && c.Reject && c.HugeBodies }

// noteRestored records the retained messages that a repair writes, and passes to the late channels.
func (l *ledger) noteRestored(batches []replication.Batch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, b := range replication.ByQueue(batches)[ordersB.topic+":"+replication.RetainedChannel] {
		for rest := b.Frames; len(rest) > 0; rest = rest[4+binary.BigEndian.Uint32(rest):] {
			if m := l.findLocked(rest[4+recordOverhead:]); m != nil {
				m.passedAgain = true
			}
		}
	}
}
