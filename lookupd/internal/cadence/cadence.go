// Package cadence aligns the periodic work of a process.
//
// Waking an idle process costs far more CPU time than a typical periodic check. Timers that are set
// with [Until] expire together if their periods are multiples of each other, and share one wake-up.
package cadence

import "time"

// origin is a whole minute of the wall clock. Members with synchronized clocks therefore also send their
// periodic messages while the receiver is awake, and a simulation does not depend on the time at which it starts.
// Later steps of the wall clock have no effect.
var origin = wholeMinute(time.Now())

// wholeMinute rounds t down. Unlike Truncate, it keeps the reading of the monotonic clock.
func wholeMinute(t time.Time) time.Time { return t.Add(t.Truncate(time.Minute).Sub(t)) }

// Until returns the time until the next multiple of period on a monotonic clock that the whole process
// shares. period must be positive. The result is positive and at most period.
func Until(period time.Duration) time.Duration {
	phase := time.Since(origin) % period
	if phase < 0 { // a simulated clock may precede the origin
		phase += period
	}
	return period - phase
}
