package progress

import (
	"testing"
	"time"

	"nsqraft/internal/api/policy"
)

// The delay falls with each finished batch, so it crosses the limit repeatedly while it rises.
func TestDelayIsReportedWithoutFlapping(t *testing.T) {
	m := NewMeter(0)
	var changes []time.Duration
	overdue := false
	for now := time.Duration(0); now < 8*time.Hour; now += 10 * time.Second {
		c := Channel{Delay: Seconds(now/4 + now%(4*time.Minute))}
		if now >= 6*time.Hour {
			c.Delay = Seconds(50 * time.Minute)
		}
		m.ReadOverdue(now, &c)
		if c.Overdue != overdue {
			changes, overdue = append(changes, now), c.Overdue
		}
	}
	if len(changes) != 2 || changes[1] > 6*time.Hour+overdueHold {
		t.Errorf("the problem began or ended at %v, want it to begin once, and to end soon after 6h", changes)
	}
}

func TestLossAtOneMessageAMinute(t *testing.T) {
	const failsFrom, failsUntil = 3000, 3060 // minutes
	m := NewMeter(0)
	for minute := range 3200 {
		now := time.Duration(minute) * time.Minute
		if m.Due(now) {
			m.Advance(now, 0)
		}
		if (failsFrom <= minute && minute < failsUntil) || minute%40 == 0 {
			m.Removed(1)
		} else {
			m.Finished(now, 1, 1)
		}
		s := State{Consumers: 1}
		m.Read(now, time.Unix(1, 0).Add(now), &s.Channel)
		trouble, _ := s.Diagnose()
		required, allowed := failsFrom+10 <= minute && minute < failsUntil, failsFrom <= minute && minute < failsUntil+20
		if (required && trouble != HighLoss) || (!allowed && trouble != None) || len(m.results) > 50 {
			t.Fatalf("minute %d: got %q for %+v with %d periods", minute, trouble, s.Result, len(m.results))
		}
	}
}

func TestRemovalsAreReportedForAnHour(t *testing.T) {
	var status policy.Status
	status.Expired.Add(1, 1000)
	for now, want := range map[int64]bool{1000: true, 4599: true, 4600: false} {
		if got := RemovedRecently(&status, now); got != want {
			t.Errorf("at %d: got %t, want %t", now, got, want)
		}
	}
}
