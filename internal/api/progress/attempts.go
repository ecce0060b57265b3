package progress

import "time"

// clientAttempts is the default attempt limit of go-nsq and pynsq.
const clientAttempts = 5

// An attemptLimit recognizes the messages that a client library discards. The protocol has no command for
// that: the library finishes the first delivery beyond its limit without calling the handler. A consumer that
// requeues at some attempt count thus proves that its limit is not lower.
type attemptLimit struct {
	highest uint16 // attempt count of a requeue; a lower one replaces it after longWindow
	at      time.Duration

	// Beyond the default limit, a finish may be the recovery of a consumer that has no limit. It counts only
	// if the requeues continue afterwards and stop at the same count.
	exceeded, confirmed bool
}

// requeued records the requeue of a message with that attempt count.
func (l *attemptLimit) requeued(now time.Duration, attempts uint16) {
	switch {
	case attempts > l.highest || now-l.at > longWindow:
		*l = attemptLimit{highest: attempts, at: now}
	case attempts == l.highest:
		l.at, l.confirmed = now, l.exceeded
	}
}

// A finishKind classifies a finish by the result of the consumer's handler.
type finishKind int8

const (
	processed finishKind = iota
	discarded
	doubtful // the first discard at a higher limit than the default, or a recovery
)

// finished records the finish of a message with that attempt count.
func (l *attemptLimit) finished(attempts uint16) finishKind {
	if attempts <= clientAttempts || attempts <= l.highest {
		return processed
	}
	l.exceeded = true
	if l.highest <= clientAttempts || l.confirmed {
		return discarded
	}
	return doubtful
}

// unconfirmedFor is how long discards count if no failure follows them. It lets alerts report a discarded batch.
const unconfirmedFor = 5 * time.Minute

// A suspicion holds the evidence for the counted discards. A handler that recovers at the sixth attempt sends the
// same commands as a library that gives up, so only later deliveries distinguish them.
type suspicion struct {
	attempts  uint16        // of the last discard; 0 if there was none
	at        time.Duration // of the last discard
	confirmed bool          // a delivery has failed after a discard
}

// discarded records the discard of a message with that attempt count.
func (s *suspicion) discarded(now time.Duration, attempts uint16) {
	*s = suspicion{attempts, now, s.confirmed && now-s.at < resultHorizon}
}

// expireDiscards withdraws the discards if the failures ended with them.
func (m *Meter) expireDiscards(now time.Duration) {
	if s := m.suspicion; s.attempts > 0 && !s.confirmed && now-s.at >= unconfirmedFor {
		m.withdrawDiscards()
		m.Cleared()
		m.unresolved = false
	}
}

// reviewDiscards confirms or refutes the discards with a failed delivery of that attempt count.
func (m *Meter) reviewDiscards(now time.Duration, requeued bool, attempts uint16) {
	m.expireDiscards(now)
	switch {
	case m.suspicion.attempts == 0:
	case requeued && attempts >= m.suspicion.attempts: // the handler is called at that count
		m.withdrawDiscards()
		m.suspicion = suspicion{}
	default:
		m.suspicion.confirmed = true
	}
}

// withdrawDiscards counts all discards as processed messages.
func (m *Meter) withdrawDiscards() {
	m.failures.discarded = 0
	for i := range m.recent {
		m.recent[i].discarded = 0
	}
	for i := range m.results {
		m.results[i].Discarded = 0
	}
}
