package progress

import "time"

// The windows of a Result take many minutes to notice a change. Two streaks detect the abrupt ones, a bad
// deployment and its repair. Both count only messages that were published during the streak, because the bad
// messages of a batch leave together, long after the good ones.

// A failureStreak counts the messages that consumers have failed to process since their last success.
type failureStreak struct {
	published            uint64
	exhausted, discarded uint64
	first, last          time.Duration
}

// add records the step that began at the given time.
func (s *failureStreak) add(at time.Duration, c *counts) {
	if c.finished > c.discarded {
		*s = failureStreak{}
		return
	}
	if s.exhausted+s.discarded == 0 {
		s.first = at
	}
	if c.exhausted+c.discarded > 0 {
		s.last = at
	}
	s.published += uint64(c.published)
	s.exhausted = min(s.exhausted+uint64(c.exhausted), s.published-s.discarded)
	s.discarded = min(s.discarded+uint64(c.discarded), s.published-s.exhausted)
}

// result returns the streak as a Result. It is zero if the streak is too old.
func (s *failureStreak) result(now time.Duration) Result {
	if now-s.last >= resultHorizon {
		return Result{}
	}
	return Result{Finished: s.discarded, Discarded: s.discarded, Removed: s.exhausted, Exhausted: s.exhausted, Span: Seconds(now - s.first)}
}

const (
	// A successStreak shows a repair if it lasts repairTime, and is repairFactor times as long as any
	// during the fault, plus manyRemovals.
	repairFactor = 4
	repairTime   = time.Minute // Prometheus' default scrape interval, so that it sees a short burst of losses
)

// A successStreak counts the messages that consumers have processed since the last loss.
type successStreak struct {
	published, finished uint64
	longest             uint64        // of the earlier streaks between the current losses
	began               time.Duration // end of the step of the last loss; 0 if there was none
	sufficed            time.Duration // end of the step in which the streak became long enough, or 0
}

// add records the step that began at the given time.
func (s *successStreak) add(at time.Duration, c *counts) {
	if c.removed+c.discarded > 0 {
		longest := max(s.longest, s.finished)
		if s.began == 0 || (at-s.began > shortWindow && s.finished > resultMessages) { // a new fault
			longest = 0
		}
		*s = successStreak{longest: longest, began: at + step}
		return
	}
	s.published += uint64(c.published)
	s.finished += uint64(c.finished)
	if s.sufficed == 0 && min(s.published, s.finished) >= repairFactor*s.longest+manyRemovals {
		s.sufficed = at + step
	}
}

// repaired reports whether the losses have ended. delay is the channel's: a message that is older than the
// streak's may still be lost.
func (s *successStreak) repaired(now, delay time.Duration) bool {
	return s.began != 0 && s.sufficed != 0 && now-s.began >= repairTime && delay <= now-s.sufficed
}
