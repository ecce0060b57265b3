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

// finished records the finish of a message with that attempt count, and reports whether it was discarded.
func (l *attemptLimit) finished(attempts uint16) (discarded bool) {
	if attempts <= clientAttempts || attempts <= l.highest {
		return false
	}
	l.exceeded = true
	return l.highest <= clientAttempts || l.confirmed
}
