package judge

import (
	"fmt"
	"time"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/phrase"
)

// A failing records the last time that most deliveries of a channel were requeued or timed out.
type failing struct {
	from queueSample // start of the measurement; a zero time means since the nsqds started
	at   time.Time   // when the failure was last observed; zero if never
}

// failures reports whether the consumers of c fail to finish most messages. kind is "requeue" if they
// requeue them, "time-out" if the messages time out, "held" if they requeued earlier and now keep
// messages in flight, and empty otherwise. how describes the counts.
//
// A message that is requeued with a delay causes no activity until the delay ends. A detected failure
// therefore remains reported until a message is finished.
func failures(c *clusterinfo.Channel, past *queueHistory, now queueSample) (kind, how string) {
	if c.Clients == 0 || c.Depth+c.InFlight+c.Deferred == 0 {
		past.failing = failing{}
		return "", ""
	}
	d := lastMinute(c, past, now)
	if kind = d.failureKind(); kind != "" {
		past.failing = failing{d.from, now.at}
	} else if last := past.failing; last.lasts(past, now) {
		d = last.from.until(now, now.at.Sub(last.from.at))
		kind = d.failureKind()
	}
	if quiet := past.requeued.until(now, now.at.Sub(past.requeued.at)); kind == "requeue" && quiet.over >= time.Minute {
		switch { // no requeue for a minute: the consumers may be hung
		case now.inFlight > 0 && quiet.timedOut > 0:
			d, kind = quiet, "time-out"
		case held(past, now):
			return "held", fmt.Sprintf("for %s they have held %s in flight; before that, they requeued messages instead of finishing them", phrase.Span(quiet.over.Round(time.Second)), phrase.Count(now.inFlight, "message"))
		}
	}
	return kind, d.describe(kind)
}

// lasts reports whether the failure still applies: no message was finished since it was observed, and
// the requeued messages may still be deferred.
func (f *failing) lasts(past *queueHistory, now queueSample) bool {
	return !f.at.IsZero() && !past.fruitful.at.After(f.at) && now.at.Sub(f.at) <= longestDelay
}

// hung returns the number of messages that timed out while consumers were connected, since the last
// finish or requeue. Timeouts after the last consumer disconnected are excluded: the in-flight
// messages of a healthy consumer also time out when it exits.
func hung(past *queueHistory) int64 {
	return past.served.timedOut - max(past.fruitful.timedOut, past.requeued.timedOut)
}

// lastMinute returns the channel's activity in the last minute. If no message has been finished for
// noneFinished and fruitless is true, it returns the activity since the last finish instead. Without
// history, it returns the activity since the nsqds started, provided that nothing was finished. Except
// in the fruitless case, requeue and timeout counts below the manyFailures rate are set to 0.
func lastMinute(c *clusterinfo.Channel, past *queueHistory, now queueSample) change {
	since := past.fruitful.until(now, now.at.Sub(past.fruitful.at))
	if since.over >= noneFinished && nothingFinished(c, past, now, since) {
		return since
	}
	d, least := past.change(now, time.Minute), int64(manyFailures)
	switch {
	case d.over > 0:
		least = int64((manyFailures*d.over + time.Minute - 1) / time.Minute)
	case now.finished > 0:
		return change{}
	default:
		d = queueSample{}.until(now, 0)
	}
	if d.requeued < least {
		d.requeued = 0
	}
	if d.timedOut < least {
		d.timedOut = 0
	}
	return d
}

// nothingFinished reports whether a lack of finishes is a problem even at a low failure rate. That is so if
// other messages are queued, or if the in-flight or deferred messages have already failed before. The
// condition holds until a message is finished, however long the message timeout is.
func nothingFinished(c *clusterinfo.Channel, past *queueHistory, now queueSample, since change) bool {
	return past.lowest(now.at.Add(-idleFor), now.at) > 0 || now.inFlight > 0 && since.timedOut > now.inFlight || c.Deferred > 0 && since.requeued > c.Deferred
}

// failureKind returns "requeue" if requeues outnumber finishes and are at least as many as timeouts,
// "time-out" if timeouts exceed a tenth of the finishes, and "" otherwise.
func (d *change) failureKind() string {
	switch {
	case d.requeued > d.finished && d.requeued >= d.timedOut:
		return "requeue"
	case 10*d.timedOut > d.finished:
		return "time-out"
	}
	return ""
}

// describe describes the number of requeues or timeouts, depending on kind, and the number of finishes.
func (d *change) describe(kind string) string {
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
