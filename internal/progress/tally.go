package progress

import "time"

// A Tally counts the requests that were refused for one reason. Times are as for a Meter and not
// negative. The zero value is ready to use. A Tally is not safe for concurrent use.
type Tally struct {
	total         uint64
	recent        [steps]uint64 // by step number modulo steps
	first, last   time.Duration // of the current run of refusals
	topic, client string
}

// Add records one refusal. topic may be empty.
func (t *Tally) Add(now time.Duration, topic, client string) {
	if t.total == 0 || now-t.last > Window {
		t.first = now
	}
	t.recent = t.within(now)
	t.recent[int64(now/step)%steps]++
	t.total++
	t.last, t.topic, t.client = now, topic, client
}

// within returns the counts of the steps that are still within Window.
func (t *Tally) within(now time.Duration) [steps]uint64 {
	recent, index := t.recent, int64(now/step)
	for i := max(int64(t.last/step), index-steps) + 1; i <= index; i++ {
		recent[i%steps] = 0
	}
	return recent
}

// Read returns the counts at now.
func (t *Tally) Read(now time.Duration) Refused {
	r := Refused{Count: t.total, Topic: t.topic, Client: t.client}
	for _, n := range t.within(now) {
		r.Recent += n
	}
	if r.Recent > 0 {
		r.For = Seconds(now - t.first)
	}
	return r
}
