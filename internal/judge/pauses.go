package judge

import (
	"fmt"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/phrase"
)

// PausedBy sets the audit log events, in any order. The Judge uses them to date pauses that began
// before its first View. Each call replaces the previous events.
func (j *Judge) PausedBy(events []cluster.Event) {
	last := make(map[queueKey]cluster.Event)
	for _, e := range events {
		switch e.Action {
		case "pause_topic", "unpause_topic", "pause_channel", "unpause_channel":
			if p := (queueKey{e.Topic, e.Channel}); e.At.After(last[p].At) {
				last[p] = e
			}
		}
	}
	pauses := make(map[queueKey]time.Time)
	for p, e := range last {
		if e.Action == "pause_topic" || e.Action == "pause_channel" {
			pauses[p] = e.At
		}
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.pauses = pauses
}

// pause records in t, the history of p, whether p is paused at the given time, and since when.
func (j *Judge) pause(t *queueHistory, p queueKey, paused bool, at time.Time) {
	t.told = time.Time{}
	switch {
	case !paused:
		t.paused, t.seen = time.Time{}, false
		return
	case t.paused.IsZero():
		t.paused, t.seen = at, len(t.past) > 0
	}
	if told := j.pauses[p]; !t.seen && told.Before(at) {
		t.told = told
	}
}

// pausedAt returns when the topic or channel was paused, accurate to one poll. It returns the zero
// time if it is not paused, or if the pause predates the first View and is not in the audit log.
func (t *queueHistory) pausedAt() time.Time {
	if t.seen {
		return t.paused
	}
	return t.told
}

// pausedSince returns the earliest time at which the queue is known to have been paused. older is true
// if the pause may have begun earlier.
func (t *queueHistory) pausedSince() (at time.Time, older bool) {
	if at := t.pausedAt(); !at.IsZero() {
		return at, false
	}
	return t.paused, true
}

// accumulates reports whether a paused queue deserves a note: it is growing, holds at least manyPaused
// messages, or has messages and has been paused for shortPause.
func (t *queueHistory) accumulates(depth int64, growth float64, at time.Time) bool {
	since, _ := t.pausedSince()
	return growth > 0 || depth >= manyPaused || depth > 0 && at.Sub(since) >= shortPause
}

// pauseAgeClause returns a clause with the age of the pause, to follow the message count. It returns "" if
// the age is unknown or below one second.
func (t *queueHistory) pauseAgeClause(at time.Time) string {
	since := t.pausedAt()
	if since.IsZero() || at.Sub(since) < time.Second {
		return ""
	}
	return "; it was paused " + phrase.Span(at.Sub(since).Round(time.Second)) + " ago"
}

// registryPauses reports the pauses of t and its channels that only the registry has.
func (l *evaluation) registryPauses(t *clusterinfo.Topic) {
	if !t.Inactive() && t.StaleNodes == len(t.Nodes) {
		return // the state on its nsqds is unknown
	}
	add := func(channel, kind, name, args string) {
		l.add(Problem{Kind: "paused-in-registry", Severity: Note, Topic: t.Name, Channel: channel,
			What: fmt.Sprintf("%s %s is paused in the registry, but not on any nsqd.", capitalize(kind), name),
			Why:  "It will start paused on the next nsqd that creates it.",
			Do:   fmt.Sprintf("If that is not intended, run `nsqctl %s unpause %s`.", kind, args)})
	}
	if t.PausedInRegistry && !t.Paused {
		add("", "topic", t.Name, t.Name)
	}
	for _, c := range t.Channels {
		if c.PausedInRegistry && !c.Paused {
			add(c.Name, "channel", t.Name+" / "+c.Name, t.Name+" "+c.Name)
		}
	}
}

// Advice for paused topics and channels.
const (
	unpauseTopic   = "If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl topic unpause`."
	unpauseChannel = "If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl channel unpause`."
)
