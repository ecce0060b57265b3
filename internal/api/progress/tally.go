package progress

import "time"

// A run counts events until a whole Window passes without one. Unlike a count over a sliding window, it
// does not fall while the events continue, so a threshold on it does not flap.
type run struct {
	count       uint64
	first, last time.Duration
}

func (r *run) add(now time.Duration) {
	if r.at(now) == 0 {
		*r = run{first: now}
	}
	r.count++
	r.last = now
}

// at returns the number of events in the run, or 0 if it has ended.
func (r *run) at(now time.Duration) uint64 {
	if now-r.last >= Window {
		return 0
	}
	return r.count
}

// A Tally counts the requests that were refused for one reason. Times are as for a Meter. The zero value
// is ready to use. A Tally is not safe for concurrent use.
type Tally struct {
	total         uint64
	run           run
	topic, client string
}

// Add records one refusal. topic may be empty.
func (t *Tally) Add(now time.Duration, topic, client string) {
	t.run.add(now)
	t.total++
	t.topic, t.client = topic, client
}

// Read returns the counts at now.
func (t *Tally) Read(now time.Duration) Refused {
	r := Refused{Count: t.total, Run: t.run.at(now), Since: Seconds(now - t.run.last), Topic: t.topic, Client: t.client}
	if r.Run > 0 {
		r.For = Seconds(now - t.run.first)
	}
	return r
}
