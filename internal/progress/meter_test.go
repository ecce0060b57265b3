package progress

import (
	"testing"
	"time"
)

// readings feeds a meter one backlog value per second and returns what it reports each second.
func readings(seconds int, backlog func(second int) int64) []Channel {
	m := NewMeter(0)
	all := make([]Channel, seconds)
	for s := range all {
		now := time.Duration(s) * time.Second
		if m.Due(now) {
			m.Advance(now, backlog(s))
		}
		m.Read(now, time.Time{}, &all[s])
	}
	return all
}

func TestGrowth(t *testing.T) {
	const hour = 3600
	for _, c := range []struct {
		name    string
		backlog func(s int) int64
		changes int // between growing and not growing
	}{
		{"one message in four seconds", func(s int) int64 { return int64(s / 4) }, 1},
		{"deep and growing", func(s int) int64 { return int64(42000 + 20*s) }, 1},
		{"growing in bursts", func(s int) int64 { return int64(1000*(s/40+1) - 20*s) }, 1},
		{"steady", func(int) int64 { return 5000 }, 0},
		{"draining", func(s int) int64 { return int64(max(0, 30000-50*s)) }, 0},
		{"one large burst", func(s int) int64 { return int64(min(s/100, 1) * max(0, 100000-100*s)) }, 0},
		{"bursts that are worked off", func(s int) int64 { return int64(max(0, 1000-10*(s%120))) }, 0},
		{"a long burst, then draining", func(s int) int64 { return int64(max(0, min(1000*s, 22000-100*s))) }, 0},
		{"grows, then shrinks", func(s int) int64 { return int64(min(10*s, 12000-2*s)) }, 2},
	} {
		changes, growing := 0, false
		for _, r := range readings(hour, c.backlog) {
			if r.Growth > 0 != growing {
				changes, growing = changes+1, !growing
			}
		}
		if changes != c.changes {
			t.Errorf("%s: the trend changed %d times, want %d", c.name, changes, c.changes)
		}
	}
	if r := readings(hour, func(s int) int64 { return int64(42000 + 20*s) })[hour-1]; r.Growth != 20 || r.GrowingFor < hour-10 {
		t.Errorf("growth is %v/s for %v s, want 20/s for an hour", r.Growth, r.GrowingFor)
	}
}

func TestRatesCoverTheWindow(t *testing.T) {
	m := NewMeter(0)
	read := func(now time.Duration) (c Channel) {
		if m.Due(now) {
			m.Advance(now, 0)
		}
		m.Read(now, time.Unix(0, 0).Add(now), &c)
		return c
	}
	for now := time.Duration(0); now < 100*time.Second; now += time.Second {
		read(now)
		m.Published(3)
		m.Finished(now, 2)
		m.Failed(now, 1, 0, 7)
	}
	if c := read(100 * time.Second); c.PublishRate != 3 || c.FinishRate != 2 || c.RequeueRate != 1 || c.MaxAttempts != 7 || c.LastFinish != 99 {
		t.Errorf("during traffic: %+v", c)
	}
	want := Channel{LastFinish: 99, SinceFinish: 3501, RequeuesSinceFinish: 1, FailingFor: 3501}
	if c := read(time.Hour); c != want {
		t.Errorf("an hour later: %+v, want %+v", c, want)
	}
}

func TestTally(t *testing.T) {
	var tally Tally
	for s := range 100 {
		tally.Add(time.Duration(s)*time.Second, "t", "c")
	}
	for at, run := range map[time.Duration]uint64{99 * time.Second: 100, 158 * time.Second: 100, time.Hour: 0} {
		if r := tally.Read(at); r.Count != 100 || r.Run != run {
			t.Errorf("at %v: %+v, want a run of %d", at, r, run)
		}
	}
	tally.Add(time.Hour, "t", "c")
	if r := tally.Read(time.Hour + time.Second); r.Run != 1 || r.For != 1 {
		t.Errorf("a new run: %+v", r)
	}
}
