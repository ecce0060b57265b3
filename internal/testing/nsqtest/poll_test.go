package nsqtest

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPollUsesTheClockOfTheBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		poll, start := Poll{Timeout: time.Hour, Interval: time.Minute}, time.Now()
		poll.Until(t, "an hour has passed", func() bool { return time.Since(start) == time.Hour })
		start = time.Now()
		if poll.Try(func() bool { return false }) || time.Since(start) != time.Hour+time.Minute {
			t.Errorf("a failing check was repeated for %v, want until the first check after the timeout", time.Since(start))
		}
	})
}
