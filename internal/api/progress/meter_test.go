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

// The age of the oldest message is a sawtooth, which crosses each threshold repeatedly.
func TestLaggingDoesNotFlap(t *testing.T) {
	const tick = 100 * time.Millisecond
	for _, c := range []struct {
		name                      string
		publishEvery, finishEvery time.Duration
		batch                     int
	}{
		{"the age reaches 30 s", time.Second, 1400 * time.Millisecond, 1},
		{"batch consumer", tick, 10 * time.Second, 60},
		{"the age reaches 2 s after long growth", tick, 10 * time.Second, 99},
	} {
		t.Run(c.name, func(t *testing.T) {
			const period = 10 * time.Minute
			m := NewMeter(0)
			m.SetServed(0, true)
			var queue []time.Duration // publish times
			var changes []time.Duration
			growing := false
			// The consumer falls behind in the first and third periods, and keeps up in the second and fourth.
			for now := tick; now < 4*period; now += tick {
				if m.Due(now) {
					m.Advance(now, int64(len(queue)))
				}
				if now%c.publishEvery == 0 {
					queue = append(queue, now)
				}
				finished := 0
				if now/period%2 == 1 {
					finished = len(queue)
				} else if now%c.finishEvery == 0 {
					finished = min(c.batch, len(queue))
				}
				queue = queue[finished:]
				m.Finished(now, finished, 1)

				s := State{Depth: int64(len(queue)), InFlight: 1, Consumers: 1}
				if len(queue) > 0 {
					s.OldestAge = Seconds(now - queue[0])
				}
				m.Read(now, time.Unix(1, 0).Add(now), &s.Channel)
				m.ReadLagging(&s.Channel)
				if lagging := s.Lagging && s.Depth > 0; lagging != growing {
					changes, growing = append(changes, now), !growing
					if growing && !s.growthDelays() {
						t.Errorf("at %v: reported with an age of %v s after %v s of growth", now, s.OldestAge, s.GrowingFor)
					}
				}
			}
			if len(changes) != 4 || changes[1] != period || changes[3] != 3*period {
				t.Errorf("the problem began or ended at %v; want it to begin twice, and to end at %v and %v", changes, period, 3*period)
			}
		})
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
		m.Finished(now, 2, 1)
		m.Failed(now, 1, 0, 7)
	}
	if c := read(100 * time.Second); c.PublishRate != 3 || c.FinishRate != 2 || c.RequeueRate != 1 || c.MaxAttempts != 7 || c.LastFinish != 99 {
		t.Errorf("during traffic: %+v, want rates of 3, 2 and 1, 7 attempts, and the last finish at 99", c)
	}
	want := Channel{LastFinish: 99, SinceFinish: 3501, RequeuesSinceFinish: 1, FailingFor: 3501, Result: Result{Finished: 200, Span: 3600}}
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
		t.Errorf("after a gap: %+v, want a new run of 1 for 1 s", r)
	}
}
