package judge

import (
	"fmt"
	"time"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/phrase"
)

// A failing is when most of what consumers got came back.
type failing struct {
	from marks     // since when that is counted; its time is zero: since the nsqds were started
	at   time.Time // when it was seen last; zero: it was not
}

// failures says whether most of what consumers get comes back, by their own doing ("requeue") or
// because they were too slow ("time-out"), or whether they did so and hold now what they have
// ("held"), and how much. What comes back with a delay is away meanwhile: until something is finished
// the last word holds.
func failures(c *clusterinfo.Channel, past *trail, now marks) (kind, how string) {
	if c.Clients == 0 || c.Depth+c.InFlight+c.Deferred == 0 {
		past.failing = failing{}
		return "", ""
	}
	d := lately(c, past, now)
	if kind = d.comesBack(); kind != "" {
		past.failing = failing{d.from, now.at}
	} else if last := past.failing; last.lasts(past, now) {
		d = last.from.until(now, now.at.Sub(last.from.at))
		kind = d.comesBack()
	}
	if quiet := past.requeued.until(now, now.at.Sub(past.requeued.at)); kind == "requeue" && quiet.over >= time.Minute {
		switch { // they hang since
		case now.inFlight > 0 && quiet.timedOut > 0:
			d, kind = quiet, "time-out"
		case held(past, now):
			return "held", fmt.Sprintf("for %s they have held %s in flight; before that, they requeued messages instead of finishing them", phrase.Span(quiet.over.Round(time.Second)), phrase.Count(now.inFlight, "message"))
		}
	}
	return kind, d.told(kind)
}

// lasts says whether nothing was finished since it was seen, and what came back may still be on its way.
func (f *failing) lasts(past *trail, now marks) bool {
	return !f.at.IsZero() && !past.fruitful.at.After(f.at) && now.at.Sub(f.at) <= longestDelay
}

// hung returns how many messages timed out while there were consumers, since they finished or requeued
// one. What they had when they ended times out as well, after that, and says nothing of them.
func hung(past *trail) int64 {
	return past.served.timedOut - max(past.fruitful.timedOut, past.requeued.timedOut)
}

// lately returns what became of the messages of a channel in the last minute; if nothing is finished for
// long, since something was; and without a past since the nsqds were started. What is too little to speak
// of is 0.
func lately(c *clusterinfo.Channel, past *trail, now marks) change {
	since := past.fruitful.until(now, now.at.Sub(past.fruitful.at))
	if since.over >= noneFinished && fruitless(c, past, now, since) {
		return since
	}
	d, least := past.change(now, time.Minute), int64(manyFailures)
	switch {
	case d.over > 0:
		least = int64((manyFailures*d.over + time.Minute - 1) / time.Minute)
	case now.finished > 0:
		return change{}
	default:
		d = marks{}.until(now, 0)
	}
	if d.requeued < least {
		d.requeued = 0
	}
	if d.timedOut < least {
		d.timedOut = 0
	}
	return d
}

// fruitless says whether it matters that nothing is finished, however little comes back: others wait
// meanwhile, or what consumers have, or are to have again, came back before. However long the message
// time-out is, that lasts until something is finished.
func fruitless(c *clusterinfo.Channel, past *trail, now marks, since change) bool {
	return past.lowest(now.at.Add(-idleFor), now.at) > 0 || now.inFlight > 0 && since.timedOut > now.inFlight || c.Deferred > 0 && since.requeued > c.Deferred
}

// comesBack says how most messages come back; "" if they do not.
func (d *change) comesBack() string {
	switch {
	case d.requeued > d.finished && d.requeued >= d.timedOut:
		return "requeue"
	case 10*d.timedOut > d.finished:
		return "time-out"
	}
	return ""
}

// told is how many came back, as kind says.
func (d *change) told(kind string) string {
	n, what := d.requeued, "requeued"
	if kind == "time-out" {
		n, what = d.timedOut, "timed out"
	}
	in := "since nsqd started"
	if !d.from.at.IsZero() {
		in = "in the last " + phrase.Span(d.over.Round(time.Second))
	}
	return fmt.Sprintf("%s %s and %d finished %s", phrase.Count(n, "message"), what, d.finished, in)
}
