package judge

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/phrase"
)

// A Topic is the health of a topic. Its State is that of the topic or of its worst channel.
type Topic struct {
	State
	Channels   []Channel // parallel to those of the clusterinfo.Topic
	Growth     float64   // growth in messages/s, including its channels; 0 if insignificant
	NoConsumer bool      // some channel has messages and no consumer
	Backlog    bool      // the topic or a channel has a backlog, see HasBacklog
	SomePaused bool      // the topic or one of its channels is paused
	PausedAt   time.Time // accurate to one poll; zero if not paused, or if the time is unknown
}

// A Channel is the health of a channel.
type Channel struct {
	State
	Growth   float64   // growth in messages/s; 0 if insignificant
	PausedAt time.Time // see Topic.PausedAt
}

func (l *evaluation) topics() {
	l.unknownNSQDs = l.unknown()
	kept := make(map[queueKey]*queueHistory, len(l.judge.histories))
	l.verdict.Topics = make([]Topic, len(l.view.Topics))
	for i, t := range l.view.Topics {
		l.verdict.Topics[i] = l.topic(t, kept)
		l.registryPauses(t)
	}
	l.judge.histories = kept
}

func (l *evaluation) topic(t *clusterinfo.Topic, kept map[queueKey]*queueHistory) Topic {
	now := queueSample{at: l.view.At, depth: t.Depth}
	for _, c := range t.Channels {
		now.depth += c.Depth
	}
	past := l.recordSample(queueKey{t.Name, ""}, now, t.Paused, kept)
	out := Topic{Growth: past.growth(now), PausedAt: past.pausedAt(), SomePaused: t.Paused, Backlog: HasBacklog(t), Channels: make([]Channel, len(t.Channels))}
	out.State = l.adjustForUnknown(topicState(t), t)
	for i, c := range t.Channels {
		ch := l.channel(c, kept)
		ch.State = l.adjustForUnknown(ch.State, t)
		out.Channels[i] = ch
		out.NoConsumer = out.NoConsumer || ch.Word == "no consumer"
		out.SomePaused = out.SomePaused || c.Paused
		if ch.Severity.Rank() > out.Severity.Rank() {
			out.State = State{ch.Severity, false, ch.Word, "channel " + c.Name + ": " + ch.Why}
		}
	}
	p := Problem{Severity: Degraded, Topic: t.Name, Size: t.Depth}
	paused, older := past.pausedSince()
	full, stuck := nsqdsLacking(t.Nodes, func(on *clusterinfo.TopicOnNode) (*clusterinfo.Node, int64, bool) {
		return on.Node, on.Stats.Depth, on.Node.DiskFreeBytes >= 0 && on.Node.DiskFreeBytes < fanOutBytes
	})
	switch {
	case t.Paused && l.view.At.Sub(paused) > longPause:
		p.Kind, p.Since, p.Older, p.What = "topic-paused", paused, older, fmt.Sprintf("Topic %s is paused.", t.Name)
		p.Why, p.Do = "It has been paused for over an hour. Its messages stay in the topic and are not copied to its channels.", unpauseTopic
		l.add(p)
	case t.Paused && t.PausedOn == len(t.Nodes) && past.accumulates(t.Depth, out.Growth, l.view.At):
		p.Kind, p.Severity, p.Since, p.What = "topic-paused", Note, out.PausedAt, fmt.Sprintf("Topic %s is paused.", t.Name)
		p.Why, p.Do = phrase.Count(t.Depth, "message")+" queued"+growthClause(out.Growth)+past.pauseAgeClause(l.view.At)+". Messages are not copied to its channels.", unpauseTopic
		l.add(p)
	case t.Paused && t.PausedOn < len(t.Nodes):
		p.Kind, p.What = "topic-partly-paused", fmt.Sprintf("Topic %s is paused on %d of %d nsqds.", t.Name, t.PausedOn, len(t.Nodes))
		p.Why, p.Do = "Messages published to those nsqds stay in the topic.", "Pause or unpause it on all nsqds."
		l.add(p)
	case len(t.Channels) == 0 && t.Depth > 0 && !t.Paused:
		p.Kind, p.What = "no-channel", fmt.Sprintf("Topic %s has messages and no channel.", t.Name)
		p.Why, p.Do = queuedSentence(t.Depth)+" Messages are not delivered until the topic has a channel.", "Start a consumer; subscribing creates its channel. You can also create a channel first, which keeps the messages until a consumer subscribes."
		if full != nil {
			p.Why += fullDisksSentence(full)
			p.Do = "Free up space on that disk, because publishes fail while it is full. Start a consumer; subscribing creates its channel."
		}
		l.add(p)
	case full != nil && !t.Paused:
		p.Kind, p.What = "no-room", fmt.Sprintf("Topic %s lacks the disk space to copy its messages to its channels.", t.Name)
		p.Why, p.Do = queuedSentence(stuck)+fullDisksSentence(full), "Free up space on that disk. Delivery then resumes automatically."
		out.State = State{Degraded, false, "no room", "the disk is full, and its messages do not reach its channels"}
		l.add(p)
	case t.Depth > 0:
		nsqds, depth := nsqdsLacking(t.Nodes, func(on *clusterinfo.TopicOnNode) (*clusterinfo.Node, int64, bool) {
			return on.Node, on.Stats.Depth, len(on.Stats.Channels) == 0 && !on.Stats.Paused
		})
		if nsqds != nil {
			p.Kind, p.What, p.Why, p.Do = "channel-elsewhere", fmt.Sprintf("Topic %s has no channel on nsqd %s.", t.Name, phrase.List(nsqds)), queuedSentence(depth), findIt
			if p.Severity = l.severityAfter(&p, discoveryGrace); p.Severity != Note {
				p.Do = notFound
			}
			l.add(p)
		}
	}
	return out
}

// unknown returns the addresses of missing nsqds whose topics and messages are unknown. It omits nsqds
// that have moved, are silenced, or whose messages have failed over.
func (l *evaluation) unknown() (nsqds []string) {
	for _, n := range l.view.Nodes {
		if n.State != clusterinfo.Unknown && neverResponded(n) && len(n.Topics) == 0 && len(n.Lookupds) == 0 && !l.moved(n) && !l.isSilenced(n) && !l.delivered(n) {
			nsqds = append(nsqds, n.Address)
		}
	}
	return nsqds
}

// isSilenced reports whether the "nsqd-gone" problem of n is silenced.
func (l *evaluation) isSilenced(n *clusterinfo.Node) bool {
	return slices.ContainsFunc(l.verdict.Problems, func(p Problem) bool {
		notice, ok := l.judge.silences[p.ID()]
		return ok && p.Kind == "nsqd-gone" && p.NSQD == n.Address && notice.covers(&p, l.view.At)
	})
}

// neverResponded reports whether n has never responded to this process.
func neverResponded(n *clusterinfo.Node) bool { return n.Stale() && n.Stats == nil }

// adjustForUnknown adjusts st, the state of t or of one of its channels, for nsqds without recorded stats. A
// healthy state becomes "partly known", because such an nsqd may hold messages of the topic.
func (l *evaluation) adjustForUnknown(st State, t *clusterinfo.Topic) State {
	if st.Severity != Fine {
		return st
	}
	nsqds := slices.Clone(l.unknownNSQDs)
	for _, on := range t.Nodes {
		if neverResponded(on.Node) && !slices.Contains(nsqds, on.Node.Address) {
			nsqds = append(nsqds, on.Node.Address)
		}
	}
	if nsqds == nil {
		return st
	}
	return State{Note, false, "partly known", "no statistics are available from nsqd " + phrase.List(nsqds)}
}

// fullDisksSentence returns the sentence that names the full disks that keep a topic's messages from its
// channels.
func fullDisksSentence(nsqds []string) string {
	return " The disk of nsqd " + phrase.List(nsqds) + " is full."
}

// Advice for consumers that are not connected to every nsqd that has messages for them. findIt applies
// at first, and notFound after discoveryGrace.
const (
	findIt   = "Consumers normally discover an nsqd within two minutes. If they do not, they query nsqlookupds that do not list it, or cannot reach it at its --broadcast-address."
	notFound = "The consumers should have discovered this nsqd by now. Configure them with the nsqlookupds that list it, instead of fixed nsqd addresses or other nsqlookupds. Check that they can reach it at its --broadcast-address."
)

// nsqdsLacking returns the addresses of the responding nsqds that have queued messages and for which lacks
// returns true, and the sum of those messages. nsqds is nil if there are none.
func nsqdsLacking[T any](on []T, lacks func(T) (n *clusterinfo.Node, depth int64, yes bool)) (nsqds []string, waiting int64) {
	for _, o := range on {
		if n, depth, yes := lacks(o); yes && depth > 0 && !n.Stale() {
			nsqds = append(nsqds, n.Address)
			waiting += depth
		}
	}
	return nsqds, waiting
}

// severityAfter returns Degraded if p has existed for at least span, and Note before that.
func (l *evaluation) severityAfter(p *Problem, span time.Duration) Severity {
	if first, ok := l.judge.began[p.ID()]; ok && l.view.At.Sub(first.at) >= span {
		return Degraded
	}
	return Note
}

// queuedSentence returns a sentence with the number of queued messages.
func queuedSentence(n int64) string {
	return phrase.Count(n, "message") + " " + phrase.Verb(n, "is", "are") + " queued."
}

// growthClause returns a clause with the growth rate, to follow the message count. It returns "" if the queue
// is not growing.
func growthClause(growth float64) string {
	if growth <= 0 {
		return ""
	}
	return fmt.Sprintf(", growing by %.0f per second", max(1, growth))
}

// HasBacklog reports whether the depth of the topic or of any of its channels exceeds backlogDepth.
func HasBacklog(t *clusterinfo.Topic) bool {
	deep := func(c *clusterinfo.Channel) bool { return c.Depth > backlogDepth }
	return t.Depth > backlogDepth || slices.ContainsFunc(t.Channels, deep)
}

func topicState(t *clusterinfo.Topic) State {
	switch {
	case t.Paused && t.PausedOn < len(t.Nodes):
		return State{Degraded, false, "paused", fmt.Sprintf("on %d of %d nsqds", t.PausedOn, len(t.Nodes))}
	case t.Paused:
		return State{Note, false, "paused", "messages stay in the topic and are not copied to its channels"}
	case t.Inactive():
		return State{Fine, true, "inactive", "not on any nsqd; the next publish or subscription activates it"}
	case t.StaleNodes == len(t.Nodes):
		return State{Down, false, "no answer", "none of its nsqds responds; the last known values are shown"}
	case len(t.Channels) == 0 && t.Depth > 0:
		return State{Degraded, false, "no channel", "messages stay in the topic until it has a channel"}
	case len(t.Channels) == 0:
		return State{Fine, true, "no channel", "messages will stay in the topic until it has a channel"}
	case t.StaleNodes > 0:
		return State{Degraded, false, "partly known", fmt.Sprintf("%d of %d nsqds do not respond", t.StaleNodes, len(t.Nodes))}
	}
	return State{Fine, false, "ok", "no problems detected"}
}

// channel evaluates a channel from its depth, its consumers and its recent activity, and reports at
// most one problem. It stores the channel's history in kept.
func (l *evaluation) channel(c *clusterinfo.Channel, kept map[queueKey]*queueHistory) Channel {
	now := sampleOf(c, l.view.At)
	past := l.recordSample(queueKey{c.Topic, c.Name}, now, c.Paused, kept)
	if c.Clients > 0 {
		past.served = now
	}
	out := Channel{Growth: past.growth(now), PausedAt: past.pausedAt()}
	name := c.Topic + " / " + c.Name
	p := Problem{Severity: Degraded, Topic: c.Topic, Channel: c.Name, Size: c.Depth}
	tell := func(kind, word, what, why, do string) Channel {
		p.Kind, p.What, p.Why, p.Do = kind, what, capitalize(why)+".", do
		l.add(p)
		out.State = State{p.Severity, false, word, why}
		return out
	}
	waiting := phrase.Count(c.Depth, "message") + " queued"
	_, within := nsqdsLacking(c.Nodes, func(on *clusterinfo.ChannelOnNode) (*clusterinfo.Node, int64, bool) { // messages on responding nsqds
		return on.Node, on.Stats.Depth, true
	})
	var unserved []string // nsqds
	var there int64
	if c.Clients > 0 && c.Depth > 0 {
		unserved, there = nsqdsLacking(c.Nodes, func(on *clusterinfo.ChannelOnNode) (*clusterinfo.Node, int64, bool) {
			return on.Node, on.Stats.Depth, on.Stats.ClientCount == 0 && !on.Stats.Paused
		})
	}
	elsewhere := func() Channel {
		p.Kind = "consumers-elsewhere"
		do := findIt
		if p.Severity = l.severityAfter(&p, discoveryGrace); p.Severity != Note {
			do = notFound
		}
		return tell(p.Kind, "consumers elsewhere", fmt.Sprintf("Channel %s has no consumer on nsqd %s.", name, phrase.List(unserved)), strings.TrimSuffix(queuedSentence(there), "."), do)
	}
	failing, how := failures(c, past, now)
	paused, older := past.pausedSince()
	switch {
	case c.Paused && c.PausedOn < len(c.Nodes):
		return tell("partly-paused", "paused", "Channel "+name+" is paused on only some nsqds.", fmt.Sprintf("its consumers receive no messages from %d of %d nsqds", c.PausedOn, len(c.Nodes)), "Pause or unpause it on all nsqds.")
	case c.Paused && l.view.At.Sub(paused) > longPause:
		p.Since, p.Older = paused, older
		return tell("paused", "paused", "Channel "+name+" is paused.", "its consumers have received no messages for over an hour", unpauseChannel)
	case c.Paused && past.accumulates(c.Depth, out.Growth, l.view.At):
		p.Severity, p.Since = Note, out.PausedAt
		return tell("paused", "paused", "Channel "+name+" is paused.", waiting+growthClause(out.Growth)+past.pauseAgeClause(l.view.At), unpauseChannel)
	case c.Paused:
		out.State = State{Note, false, "paused", "its consumers receive no messages"}
	case len(c.Nodes) == 0:
		out.State = State{Fine, true, "inactive", "not on any nsqd"}
	case c.StaleNodes == len(c.Nodes):
		out.State = State{Down, false, "no answer", "none of its nsqds responds; the last known values are shown"}
	case c.Clients == 0 && within > 0 && hung(past) > 0:
		return tell("no-consumer", "no consumer", "Channel "+name+" has messages and no consumer.",
			fmt.Sprintf("%s; the last consumers let %s time out and finished none afterwards", waiting, phrase.Count(hung(past), "message")),
			"The consumers are probably hung: nsqd disconnects an unresponsive consumer even if its process is running. Check their logs and restart them.")
	case c.Clients == 0 && within > 0:
		return tell("no-consumer", "no consumer", "Channel "+name+" has messages and no consumer.", waiting,
			"Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic.")
	case c.Clients == 0 && c.Depth > 0:
		out.State = partialState(c)
	case failing == "requeue":
		return tell("consumers-fail", "consumers fail", "The consumers of channel "+name+" are failing.", how,
			"The consumers requeue most messages, which are then redelivered. Check their logs for the cause; adding consumers does not help.")
	case failing == "held":
		return tell("stuck", "stuck", "The consumers of channel "+name+" are not finishing any messages.", how,
			"The consumers are hung, or take this long to process each message. Check their logs.")
	case failing == "time-out":
		return tell("time-outs", "time-outs", "Messages of channel "+name+" are timing out.", how,
			"The consumers are hung, or take longer than their message timeout. Check their logs. For slow messages, send TOUCH or raise msg_timeout.")
	case unserved != nil && there == within: // the nsqds with consumers have no queued messages
		return elsewhere()
	case within > there && (idle(past, now) || unready(c, past, now)):
		return tell("not-ready", "not ready", "The consumers of channel "+name+" are not ready to receive messages.", fmt.Sprintf("%s, and %s at RDY 0", waiting, phrase.Count(c.Clients, "consumer")),
			"The consumers are probably backing off after failures, or are blocked on a dependency. Check their logs.")
	case within > there && stuck(past, now):
		p.Severity = Note // hung consumers cause timeouts, which are reported above; these keep touching their messages
		return tell("stuck", "stuck", "The consumers of channel "+name+" are not finishing any messages.", fmt.Sprintf("for %s they have held %s in flight, with %s", phrase.Span(stuckFor), phrase.Count(c.InFlight, "message"), waiting),
			"This is normal if each message takes this long to process. Otherwise, check whether the consumers are hung.")
	case out.Growth > 0:
		return tell("grows", "growing", "Channel "+name+" has a growing backlog.", waiting+growthClause(out.Growth),
			"Messages are published faster than the consumers finish them. Add consumers, or raise their max-in-flight setting.")
	case unserved != nil:
		return elsewhere()
	case c.StaleNodes > 0:
		out.State = partialState(c)
	case c.Depth > backlogDepth:
		out.State = State{Note, false, "backlog", waiting}
	case c.Clients == 0:
		out.State = State{Fine, true, "idle", "no consumers and no queued messages"}
	default:
		out.State = State{Fine, false, "ok", "no problems detected"}
	}
	return out
}

// partialState returns the state of a channel when some of its nsqds do not respond.
func partialState(c *clusterinfo.Channel) State {
	return State{Degraded, false, "partly known", fmt.Sprintf("%d of %d nsqds do not respond", c.StaleNodes, len(c.Nodes))}
}

// idle reports whether messages have been queued for idleFor without any being delivered.
func idle(past *queueHistory, now queueSample) bool {
	d := past.change(now, idleFor)
	return d.over >= idleFor && now.depth > 0 && now.inFlight == 0 && d.from.depth > 0 && d.from.inFlight == 0 && d.finished+d.requeued+d.timedOut == 0
}

// unready replaces idle when there is no history: it reports whether messages are queued and all
// consumers are at RDY 0. Only nsqraft's nsqd reports that count. The condition can be transient, as
// during a subscription, so idle is preferred once there is history.
func unready(c *clusterinfo.Channel, past *queueHistory, now queueSample) bool {
	return past.change(now, idleFor).over == 0 && now.depth > 0 && now.inFlight == 0 && c.Clients > 0 && c.Unready == c.Clients
}

// stuck reports whether consumers hold messages without finishing any, while more messages are queued.
func stuck(past *queueHistory, now queueSample) bool { return now.depth > 0 && held(past, now) }

// held reports whether messages have been in flight for stuckFor without any finish, requeue or
// timeout.
func held(past *queueHistory, now queueSample) bool {
	d := past.change(now, stuckFor)
	return d.over >= stuckFor && now.inFlight > 0 && d.from.inFlight > 0 && d.finished+d.requeued+d.timedOut == 0
}
