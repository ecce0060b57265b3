//go:build invariants

package simulation

import (
	"fmt"
	"slices"
	"time"
)

// This file checks the order of first deliveries. The manual promises no order, but users observe one with a single
// consumer, so nsqd keeps it as "Order" in nsqd/DESIGN.md describes. Each channel of a simulated nsqd has one consumer.

// lowSpace is the free space below which publishes may bypass a topic's backlog. It exceeds nsqd's threshold of 1 MiB,
// because the simulation only samples it.
const lowSpace = 3 << 19

// holdTime covers the 15 s for which a restarted primary may wait to learn of a failover, and its start.
const holdTime = 17 * time.Second

// A hostChannel is a channel on one host.
type hostChannel struct {
	host *host
	channel
}

// noteSent records that the command is about to be written to the connection.
func (l *ledger) noteSent(conn *clientConn, c *publication) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range c.messages {
		m.conn = conn
	}
}

// precedes reports whether nsqd must have stored m before later. Both were published to the same host.
func (m *message) precedes(later *message) bool {
	return m.serial < later.serial && (m.conn == later.conn || (!m.acknowledged.IsZero() && m.acknowledged.Before(later.published)))
}

// unorderedLocked returns the limit that exempts a delivery from the order, or "" if there is none.
func (l *ledger) unorderedLocked(p *process, c channel, m *message, attempts uint16, timestamp time.Time) limit {
	f, w := m.fates[c.account()], p.host.w
	damaged := func(f *fault) bool { return f.since.IsZero() && f.affects(m) }
	switch {
	case p.host.volatile():
		return alternation
	case attempts > 1, f.delivered, p.alive.Err() != nil: // the next process repeats the delivery of an ended one
		return redelivered
	case m.due.After(m.published):
		return deferred
	case c.name == deadLetterChannel, m.moved, m.expedited, m.failedOver(), m.origin != p.host:
		return relocated
	case w.MaxAge && c == ordersA && timestamp.Sub(m.published) >= maxAge: // it expired, and a redrive has returned it
		return relocated
	case w.Reject && c.topic == ordersB.topic:
		return bypassed
	case slices.ContainsFunc(l.faults, damaged):
		return restored
	}
	return f.unordered
}

// exemptFromOrder exempts the selected messages that are already published.
func (l *ledger) exemptFromOrder(why limit, selected func(*message, channel) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages {
		for c, f := range m.fates {
			if selected(m, c) {
				f.unordered = why
			}
		}
	}
}

// observeTopicBacklog exempts the messages that may wait in a topic while new publishes go straight to its channels.
// A backlog can be shorter than observeInterval, so publishers call it too. It can even begin and end during one
// publish, which queue.Bypass reports.
func (w *world) observeTopicBacklog(h *host) {
	h.observeSpace()
	p := h.serving()
	if p == nil {
		return
	}

	rejects := w.production() // its size limit applies to all channels
	if w.ledger.hasNewMessages(h) && (rejects || h.mayHoldDelivery()) && p.topicBacklog() > 0 {
		w.ledger.noteBypass(h)
	}
}

// observeSpace exempts the host's messages if its disk is nearly full.
func (h *host) observeSpace() {
	if _, free := h.currentDisk().State(); free < lowSpace {
		h.w.ledger.noteBypass(h)
	}
}

// noteBypass exempts the messages that were published to the host. It is frequent, so it visits each message once.
func (l *ledger) noteBypass(h *host) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.messages[h.bypassed:] {
		if m.origin == h {
			for _, f := range m.fates {
				f.unordered = bypassed
			}
		}
	}
	h.bypassed = len(l.messages)
}

// hasNewMessages reports whether noteBypass has anything to visit.
func (l *ledger) hasNewMessages(h *host) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return h.bypassed < len(l.messages)
}

// mayHoldDelivery reports whether the host may be a primary that holds back delivery. Its topics pass on nothing then.
func (h *host) mayHoldDelivery() bool {
	restarted := h.restarted.Load()
	awaitsHeir := restarted != nil && time.Since(*restarted) < holdTime // even while it is in sync with another replica
	return h.replicates && (awaitsHeir || h.w.unprotected() != nil)
}

// publishBehindBacklog publishes a message as soon as the topic orders is unpaused, because the topic passes on its
// backlog within milliseconds.
func (w *world) publishBehindBacklog(h *host) {
	p := h.serving()
	if p == nil {
		return
	}
	conn, err := w.connect(p)
	if err != nil {
		return
	}
	defer conn.Close()

	for range 20 {
		if !p.queueStates()[channel{topic: ordersA.topic}].Paused {
			w.publishTo(conn, ordersA.topic, 1, 0, func() int { return 10 }) // a fault may fail it
			return
		}
		time.Sleep(time.Millisecond)
	}
}

// noteChanged records that an operator is about to change single messages of a channel, for which nsqd reads ahead.
func (l *ledger) noteChanged(h *host, changed channel) {
	l.exemptFromOrder(beforeGap, func(m *message, c channel) bool { return m.origin == h && c == changed })
}

// noteRestart records that the host starts nsqd. A policy sorts the head of a channel at a start, so it affects the
// messages from before the previous one. Only a message from before the last compaction can precede its rewrites.
func (l *ledger) noteRestart(h *host) {
	if at := h.started.Swap(new(time.Now())); at != nil {
		h.restarted.Store(new(time.Now()))
		l.exemptFromOrder(overtaken, func(m *message, c channel) bool {
			return m.origin == h && m.published.Before(*at) && h.w.sortsByAge(c)
		})
	}
	if at := h.compacted.Load(); at != nil {
		l.exemptFromOrder(compacted, func(m *message, _ channel) bool { return m.origin == h && !m.published.After(*at) })
	}
}

// sortsByAge reports whether the channel may have a policy that looks for its oldest messages.
func (w *world) sortsByAge(c channel) bool {
	return w.production() || (c.topic == ordersA.topic && (w.MaxAttempts || w.MaxAge)) || (c == eventsA && w.DropOldest)
}

// noteMaxAgeRaised records that orders/a is about to get a longer max-age. Its pending dead letters then return to the
// queue.
func (l *ledger) noteMaxAgeRaised() {
	l.exemptFromOrder(unexpired, func(m *message, c channel) bool { return c == ordersA && time.Since(m.published) >= maxAge })
}

// noteDisconnect records that a consumer's connection has ended. nsqd may have sent it the next messages up to its RDY
// count. Their attempt counts need not show that, because a crash or max-attempts can reset them.
func (l *ledger) noteDisconnect(p *process, c channel, ready int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := 0
	if newest := l.newest[hostChannel{p.host, c}]; newest != nil {
		next = newest.serial
	}
	for _, m := range l.messages[next:] {
		f := m.fates[c]
		if ready == 0 || f == nil || f.delivered || m.origin != p.host {
			continue
		}
		certainlyNext := !m.acknowledged.IsZero() && f.excuse == "" && f.unordered == "" && !m.due.After(m.published)
		if certainlyNext {
			ready--
		}
		f.unordered = redelivered
	}
}

// checkOrderLocked returns an error if the channel has already delivered a message that m precedes. It must run before
// the delivery is recorded.
func (l *ledger) checkOrderLocked(p *process, c channel, m *message, attempts uint16, timestamp time.Time) error {
	if l.unorderedLocked(p, c, m, attempts, timestamp) != "" {
		return nil
	}
	m.fates[c].ordered = true

	key := hostChannel{p.host, c}
	newest := l.newest[key]
	switch {
	case newest == nil, newest.serial < m.serial:
		l.newest[key] = m
	case m.precedes(newest):
		return fmt.Errorf("order: %v on %v delivered %v after %v", c, p.host, m, newest)
	}
	return nil
}
