package cadence_test

import (
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/lookupd/internal/cadence"
)

func TestTimersThatStartAtDifferentTimesExpireTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const period = 100 * time.Millisecond
		time.Sleep(cadence.Until(5 * period))
		for _, offset := range []time.Duration{0, 1, 33 * time.Millisecond, period - 1} {
			time.Sleep(offset)
			left := cadence.Until(period)
			if left != period-offset {
				t.Errorf("%v after a multiple of the period, Until returns %v, want %v", offset, left, period-offset)
			}
			time.Sleep(left)
		}
	})
}

// A simulated clock starts at midnight.
func TestSimulatedTimersDoNotDependOnTheRealTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, period := range []time.Duration{time.Second, 5 * time.Second, time.Minute} {
			if left := cadence.Until(period); left != period {
				t.Errorf("Until(%v) = %v, want the whole period", period, left)
			}
		}
	})
}
