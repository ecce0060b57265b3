package health

import (
	"fmt"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
)

// PausedBy sets the audit log events, in any order. The Checker uses them to date pauses that began
// before its first View, on nsqds that do not report the time. Each call replaces the previous events.
func (c *Checker) PausedBy(events []cluster.Event) {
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
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pauses = pauses
}

// A queueKey identifies a topic, or a channel if channel is not empty.
type queueKey struct{ topic, channel string }

// A queueHistory is what the Checker remembers of a topic or channel.
type queueHistory struct {
	paused    time.Time  // when the pause was first observed; zero if not paused
	seen      bool       // the transition to paused was observed, so paused is the actual time
	auditedAt time.Time  // time of the pause from the audit log, if the transition was not observed
	reported  time.Time  // time of the pause according to the nsqds; zero unless it takes precedence
	estimator *estimator // nil unless the channel is on an upstream nsqd
}

// history returns the history of q, keeps it for the next evaluation, and records whether q is paused.
func (e *evaluation) history(q queueKey, paused bool) *queueHistory {
	h, known := e.checker.histories[q]
	if !known {
		h = new(queueHistory)
	}
	e.histories[q] = h
	h.auditedAt, h.reported = time.Time{}, time.Time{}
	switch {
	case !paused:
		h.paused, h.seen = time.Time{}, false
		return h
	case h.paused.IsZero():
		h.paused, h.seen = e.view.At, known
	}
	if audited := e.checker.pauses[q]; !h.seen && audited.Before(e.view.At) {
		h.auditedAt = audited
	}
	if at, complete := e.reportedPause(q); complete || h.pausedAt().IsZero() || at.Before(h.pausedAt()) {
		h.reported = at
	}
	return h
}

// reportedPause returns the earliest start of the pause of q that a responding nsqd reports, or the zero
// time. complete is false if the pause may be older: an nsqd does not report the time, or it may have
// received the pause from the registry later.
func (e *evaluation) reportedPause(q queueKey) (earliest time.Time, complete bool) {
	add := func(n *clusterinfo.Node, paused bool, start int64) {
		if !paused {
			return
		}
		if start == 0 || n.Stale() {
			complete = false
			return
		}

		at := time.Unix(start, 0)
		if skew := time.Unix(n.Clock(), 0).Sub(n.StatsAt); skew.Abs() > DateSkew {
			at = at.Add(-skew)
		}
		if earliest.IsZero() || at.Before(earliest) {
			earliest = at
		}
	}

	t := e.view.Topic(q.topic)
	if q.channel == "" {
		complete = !t.PausedInRegistry
		for _, on := range t.Nodes {
			add(on.Node, on.Stats.Paused, on.Stats.PausedTime)
		}
		return earliest, complete
	}

	c := t.Channel(q.channel)
	complete = !c.PausedInRegistry
	for _, on := range c.Nodes {
		add(on.Node, on.Stats.Paused, on.Stats.PausedTime)
	}
	return earliest, complete
}

// pausedChannel completes p if the pause of c deserves a report, and returns the channel's state word.
func (e *evaluation) pausedChannel(p *Problem, c *clusterinfo.Channel, past *queueHistory) Word {
	p.What = "Channel " + p.name() + " is paused."
	p.Do = unpauseChannel
	switch paused, older := past.pausedSince(); {
	case c.PausedOn < len(c.Nodes):
		p.Kind = KindPartlyPaused
		p.What = "Channel " + p.name() + " is paused on only some nsqds."
		p.Do = "Pause or unpause it on all nsqds."
		p.Why = fmt.Sprintf("its consumers receive no messages from %d of %d nsqds", c.PausedOn, len(c.Nodes))
	case e.view.At.Sub(paused) > longPause:
		p.Kind = KindPaused
		p.Since = paused
		p.Older = older
		p.Why = "its consumers have received no messages for over an hour"
	case past.accumulates(c.Depth, e.view.At):
		p.Kind = KindPaused
		p.Severity = Note
		p.Since = past.pausedAt()
		p.Why = queued(c.Depth, p.Age) + past.pauseAgeClause(e.view.At)
	}
	return WordPaused
}

// pausedAt returns when the topic or channel was paused, accurate to one poll. It returns the zero
// time if it is not paused, or if the pause predates the first View and neither an nsqd nor the audit log
// has its time.
func (h *queueHistory) pausedAt() time.Time {
	if !h.reported.IsZero() {
		return h.reported
	}
	if h.seen {
		return h.paused
	}
	return h.auditedAt
}

// pausedSince returns the earliest time at which the queue is known to have been paused. older is true
// if the pause may have begun earlier.
func (h *queueHistory) pausedSince() (at time.Time, older bool) {
	if at := h.pausedAt(); !at.IsZero() {
		return at, false
	}
	return h.paused, true
}

// accumulates reports whether a paused queue deserves a note: it holds at least manyPaused messages,
// or has messages and has been paused for shortPause.
func (h *queueHistory) accumulates(depth int64, at time.Time) bool {
	since, _ := h.pausedSince()
	return depth >= manyPaused || (depth > 0 && at.Sub(since) >= shortPause)
}

// pauseAgeClause returns a clause with the age of the pause, to follow the message count. It returns "" if
// the age is unknown or below one second.
func (h *queueHistory) pauseAgeClause(at time.Time) string {
	since := h.pausedAt()
	if since.IsZero() || at.Sub(since) < time.Second {
		return ""
	}
	return "; it was paused " + format.Span(at.Sub(since).Round(time.Second)) + " ago"
}

// registryPauses reports the pauses of t and its channels that only the registry has.
func (e *evaluation) registryPauses(t *clusterinfo.Topic) {
	if !t.Inactive() && t.StaleNodes == len(t.Nodes) {
		return // the state on its nsqds is unknown
	}
	add := func(channel, kind, name string) {
		e.add(Problem{Kind: KindPausedInRegistry, Severity: Note, Topic: t.Name, Channel: channel,
			What: fmt.Sprintf("%s %s is paused in the registry, but not on any nsqd.", capitalize(kind), name),
			Why:  "It will start paused on the next nsqd that creates it.",
			Do:   fmt.Sprintf("If that is not intended, run `nsqctl %s unpause %s`.", kind, wire.NameArguments("", strings.Split(name, " / ")...))})
	}
	if t.PausedInRegistry && !e.ignoredPause(t.Name, "", e.unpausedOn(t, "")) && !t.Paused {
		add("", "topic", t.Name)
	}
	for _, c := range t.Channels {
		if c.PausedInRegistry && !e.ignoredPause(t.Name, c.Name, e.unpausedOn(t, c.Name)) && !c.Paused {
			add(c.Name, "channel", t.Name+" / "+c.Name)
		}
	}
}

// unpausedOn returns the nsqds on which t, or its channel if that is not empty, is not paused. If no
// nsqd has that queue, it returns all nsqds, because any of them may create it.
func (e *evaluation) unpausedOn(t *clusterinfo.Topic, channel string) (nodes []*clusterinfo.Node) {
	exists := false
	add := func(n *clusterinfo.Node, paused bool) {
		exists = true
		if !paused && !n.Stale() {
			nodes = append(nodes, n)
		}
	}
	if channel == "" {
		for _, on := range t.Nodes {
			add(on.Node, on.Stats.Paused)
		}
	} else {
		for _, on := range t.Channel(channel).Nodes {
			add(on.Node, on.Stats.Paused)
		}
	}
	if !exists {
		return e.view.Nodes
	}
	return nodes
}

// Advice for paused topics and channels.
const (
	unpauseTopic   = "If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl topic unpause`."
	unpauseChannel = "If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl channel unpause`."
)
