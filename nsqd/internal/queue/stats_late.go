package queue

import (
	"time"

	"nsqraft/internal/api/progress"
)

// lateFor is how long repeated late answers are reported if no timely finish follows. It spans the pauses
// of a quiet channel.
const lateFor = 15 * time.Minute

// timeliness records whether a consumer answers within its message timeout. It is guarded by the channel's
// mutex, and its times are by queueEnv.clock.
//
// A successful FIN does not prove that. If a message times out and returns to the same consumer, the late FIN
// of the first delivery finishes the second, and only the FIN of the second fails.
type timeliness struct {
	unanswered int // timeouts that no failed FIN or REQ has followed yet

	// Since the last timely finish.
	late     int   // failed FINs and REQs that followed a timeout
	missedAt int64 // the last sign of a hang or of lateness; 0 if there was none
}

// timedOut records a timeout. idle states that the consumer has finished nothing since that delivery.
func (t *timeliness) timedOut(now int64, idle bool) {
	t.unanswered++
	if idle || (t.late > 0 && t.missedAt != 0) {
		t.missedAt = now
	}
}

// answeredLate records a FIN or REQ for a message that is not in flight to the consumer.
func (t *timeliness) answeredLate(now int64) {
	if t.unanswered == 0 { // for example, the channel was emptied
		return
	}
	t.unanswered--
	t.late++
	if t.missedAt != 0 {
		t.missedAt = now
	}
}

// finished records the successful FIN of a message with that attempt count.
func (t *timeliness) finished(attempts uint16) {
	if attempts == 1 || t.unanswered == 0 {
		t.late, t.missedAt = 0, 0
	}
}

// hung reports whether the consumer finished nothing during a whole message timeout, and nothing in time
// since. Unless it keeps answering late, a consumer that takes no more messages does no harm.
func (co *Consumer) hung(now int64) bool {
	t := &co.timeliness
	if t.missedAt == 0 {
		return false
	}
	quiet := time.Duration(now - t.missedAt - co.timeout)
	if t.late > 1 {
		return quiet < lateFor
	}
	return co.ready+co.inFlight > 0 && quiet < progress.Window
}
