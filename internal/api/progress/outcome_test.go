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

func TestLossHold(t *testing.T) {
	lost := func(removed, of uint64) Result { return Result{Removed: removed, Finished: of - removed} }
	type reading struct {
		after, quiet time.Duration // since the previous reading, and since the last failure
		result       Result
		limit        int
		want         bool
	}
	exceeded := reading{time.Hour, 0, lost(11, 100), 10, true}
	for name, readings := range map[string][]reading{
		"a loss at the limit begins nothing": {{time.Hour, 0, lost(10, 100), 10, false}},
		"few messages begin nothing":         {{time.Hour, 0, lost(3, 20), 10, false}},
		"a loss within the limit ends it late": {exceeded,
			{shortWindow - time.Second, 0, lost(6, 100), 10, true}, {time.Second, 0, lost(6, 100), 10, false}},
		"few messages prolong it": {exceeded,
			{10 * time.Minute, 0, lost(3, 20), 10, true}, {10 * time.Minute, 0, lost(2, 20), 10, true}},
		"half of the limit ends it for good": {exceeded,
			{time.Second, 0, lost(5, 100), 10, false}, {time.Second, 0, lost(9, 100), 10, false}},
		"the end of the failures ends it": {exceeded, {lossQuiet, lossQuiet, lost(3, 20), 10, false}},
		"a higher limit ends it":          {exceeded, {time.Second, 0, lost(11, 100), 15, false}},
	} {
		var hold lossHold
		var now time.Duration
		for i, r := range readings {
			now += r.after
			if got := hold.update(now, now-r.quiet, r.result, r.limit); got != r.want {
				t.Errorf("%s: reading %d: got %t, want %t", name, i, got, r.want)
			}
		}
	}
}

func TestARedriveOrARepairEndsAHeldLoss(t *testing.T) {
	for _, tt := range []struct {
		name                string
		redriven, published int
		want                Trouble
	}{{"neither", 0, 0, HighLoss}, {"redrive", 1, 0, None}, {"repair", 0, 20, None}} {
		m := NewMeter(0)
		read := func(now time.Duration) Trouble {
			m.Advance(now, 0)
			s := State{Consumers: 1}
			m.Read(now, time.Unix(1, 0).Add(now), &s.Channel)
			trouble, _ := s.Diagnose()
			return trouble
		}
		m.Finished(0, 89, 1)
		m.Removed(11)
		before := read(step)
		m.Published(tt.published)
		m.Finished(step, 20, 1)
		if tt.redriven > 0 {
			m.Redriven(tt.redriven)
		}
		if after := read(2 * time.Minute); before != HighLoss || after != tt.want {
			t.Errorf("%s: got %q and then %q, want %q and then %q", tt.name, before, after, HighLoss, tt.want)
		}
	}
}

func TestUsualRetriesDoNotHoldALoss(t *testing.T) {
	for finishedAt, want := range map[uint16]bool{1: true, 2: false} {
		m := NewMeter(0)
		m.Finished(0, 89, finishedAt)
		m.Removed(11)
		var c Channel
		for now := step; now < 2*lossQuiet; now += time.Minute {
			m.Advance(now, 0)
			m.Read(now, time.Unix(1, 0).Add(now), &c)
			m.Failed(now, 1, 0, 1)
			m.Finished(now, 5, finishedAt)
		}
		if c.Losing != want {
			t.Errorf("messages succeed at attempt %d: Losing is %t, want %t", finishedAt, c.Losing, want)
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
