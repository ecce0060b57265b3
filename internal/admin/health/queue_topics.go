package health

import (
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
)

// A Topic is the health of a topic. Its State is that of the topic or of its worst channel.
type Topic struct {
	State
	Channels   []Channel // parallel to those of the clusterinfo.Topic
	NoConsumer bool      // some channel has messages and no consumer
	Backlog    bool      // the topic or a channel has a backlog, see HasBacklog
	SomePaused bool      // the topic or one of its channels is paused
	PausedAt   time.Time // accurate to one poll; zero if not paused, or if the time is unknown
}

func (e *evaluation) topics() {
	e.unknownNSQDs = e.unknown()
	e.deadLetterTopics = e.view.DeadLetterTopics()
	e.histories = make(map[queueKey]*queueHistory, len(e.checker.histories))
	e.verdict.Topics = make([]Topic, len(e.view.Topics))
	for i, t := range e.view.Topics {
		e.verdict.Topics[i] = e.topic(t)
		e.registryPauses(t)
		e.registryOnly(t)
		e.abortedRetentions(t)
	}
	e.checker.histories = e.histories
}

func (e *evaluation) topic(t *clusterinfo.Topic) Topic {
	past := e.history(queueKey{t.Name, ""}, t.Paused)
	out := Topic{
		PausedAt: past.pausedAt(), SomePaused: t.Paused || t.PausedInRegistry,
		Backlog: HasBacklog(t), Channels: make([]Channel, len(t.Channels)),
	}

	deadLetters, holdsDeadLetters := e.deadLettersOf(t)
	out.State = topicState(t)
	if holdsDeadLetters && t.StaleNodes < len(t.Nodes) {
		out.State = State{Note, false, deadLettersWord, deadLettersWhy}
	}
	out.State = e.topicPolicy(t, e.adjustForUnknown(out.State, t))

	for i, c := range t.Channels {
		ch := e.channel(t, c)
		ch.State = e.adjustForUnknown(ch.State, t)
		out.Channels[i] = ch
		out.NoConsumer = out.NoConsumer || ch.Word == WordNoConsumer
		out.SomePaused = out.SomePaused || c.Paused || c.PausedInRegistry
		if ch.Severity.Rank() > out.Severity.Rank() {
			out.State = State{ch.Severity, false, ch.Word, ch.Why}
			if outage := ch.Word == WordFull && ch.Severity == Down; !outage { // the text of an outage names the channel
				out.Why = "channel " + c.Name + ": " + ch.Why
			}
		}
	}

	oldest, served := topicAges(t)
	p := Problem{Severity: Degraded, Topic: t.Name, Size: t.Depth, Age: oldest}
	paused, older := past.pausedSince()
	full, stuck := nsqdsLacking(t.Nodes, func(on *clusterinfo.TopicOnNode) (*clusterinfo.Node, int64, bool) {
		onlyCopies := len(on.Stats.Channels) > 0 && !on.Stats.HasOrdinaryChannel()
		return on.Node, on.Stats.Depth, !onlyCopies && on.Node.DiskFreeBytes >= 0 && on.Node.DiskFreeBytes < fanOutBytes
	})
	// No consumer can reach the messages of an unresponsive nsqd, which has its own problem.
	_, reachable := nsqdsLacking(t.Nodes, func(on *clusterinfo.TopicOnNode) (*clusterinfo.Node, int64, bool) {
		return on.Node, on.Stats.Depth, true
	})

	switch {
	case t.Paused && e.view.At.Sub(paused) > longPause:
		p.Kind = KindTopicPaused
		p.Since = paused
		p.Older = older
		p.What = fmt.Sprintf("Topic %s is paused.", t.Name)
		p.Why = "It has been paused for over an hour. Its messages stay in the topic and are not copied to its channels."
		p.Do = unpauseTopic
		e.add(p)
	case t.Paused && t.PausedOn == len(t.Nodes) && past.accumulates(t.Depth, e.view.At):
		p.Kind = KindTopicPaused
		p.Severity = Note
		p.Since = out.PausedAt
		p.What = fmt.Sprintf("Topic %s is paused.", t.Name)
		p.Why = format.Count(t.Depth, "message") + " queued" + past.pauseAgeClause(e.view.At) + ". Messages are not copied to its channels."
		p.Do = unpauseTopic
		e.add(p)
	case t.Paused && t.PausedOn < len(t.Nodes):
		p.Kind = KindTopicPartlyPaused
		p.What = fmt.Sprintf("Topic %s is paused on %d of %d nsqds.", t.Name, t.PausedOn, len(t.Nodes))
		p.Why = "Messages published to those nsqds stay in the topic."
		p.Do = "Pause or unpause it on all nsqds."
		e.add(p)
	case holdsDeadLetters && (full == nil || len(t.Receivers()) == 0):
		e.add(deadLetters)
	case len(t.Receivers()) == 0 && reachable > 0 && !t.Paused:
		p.Since = e.ago(oldest)
		p.Kind = KindNoChannel
		p.What = fmt.Sprintf("Topic %s has messages and no channel.", t.Name)
		p.Why = queuedSentence(reachable) + " Messages are not delivered until the topic has a channel."
		p.Do = "Start a consumer; subscribing creates its channel. " +
			"You can also create a channel first, which keeps the messages until a consumer subscribes."
		if full != nil {
			p.Why += fullDisksSentence(full)
			p.Do = "Free up space on that disk, because publishes fail while it is full. Start a consumer; subscribing creates its channel."
		} else if awaitsFirstConsumer(t) {
			p.Severity = Note
		}
		e.add(p)
	case full != nil && !t.Paused:
		p.Kind = KindNoRoom
		p.What = fmt.Sprintf("Topic %s lacks the disk space to copy its messages to its channels.", t.Name)
		p.Why = queuedSentence(stuck) + fullDisksSentence(full)
		p.Do = "Free up space on that disk. Delivery then resumes automatically."
		out.State = State{Degraded, false, "no room", "the disk is full, and its messages do not reach its channels"}
		e.add(p)
	case t.Depth > 0:
		nsqds, depth := nsqdsLacking(t.Nodes, func(on *clusterinfo.TopicOnNode) (*clusterinfo.Node, int64, bool) {
			hasChannel := slices.ContainsFunc(on.Stats.Channels, func(c *clusterinfo.ChannelStats) bool { return !wire.DisplayChannel(c.Name) })
			return on.Node, on.Stats.Depth, !hasChannel && !on.Stats.Paused
		})
		if nsqds != nil {
			p.Kind = KindChannelElsewhere
			p.What = fmt.Sprintf("Topic %s has no channel on nsqd %s.", t.Name, format.List(nsqds))
			p.Why = queuedSentence(depth)
			e.undiscovered(&p, min(oldest, served))
			e.add(p)
		}
	}
	return out
}

// abortedRetentions reports the nsqds that have recently ended the retention of t's first messages early.
func (e *evaluation) abortedRetentions(t *clusterinfo.Topic) {
	for _, on := range t.Nodes {
		r, n := on.Stats.Retention, on.Node
		if r == nil || r.Aborted == 0 {
			continue
		}
		at := n.StatsAt.Add(-time.Duration(max(0, n.Clock()-r.Aborted)) * time.Second)
		if e.view.At.Sub(at) < abortReportedFor {
			e.add(Problem{Kind: KindRetentionAborted, Severity: Degraded, Topic: t.Name, NSQD: n.Address, Since: at,
				What: fmt.Sprintf("nsqd %s stopped retaining the first messages of topic %s early.", n.Address, t.Name),
				Why:  "Consumers that had not connected by then missed those messages.",
				Do:   "The nsqd's log has the reason. If a channel needs the messages that it missed, publish them again."})
		}
	}
}

// unknown returns the addresses of missing nsqds whose topics and messages are unknown. It omits nsqds
// that have moved, are silenced, or whose messages have failed over.
func (e *evaluation) unknown() (nsqds []string) {
	for _, n := range e.view.Nodes {
		missing := n.State != clusterinfo.Unknown && neverResponded(n) // an Unknown nsqd has not been polled yet
		unlisted := len(n.Topics) == 0 && len(n.Lookupds) == 0
		if !missing || !unlisted {
			continue
		}
		if !e.moved(n) && !e.isSilenced(n) && !e.delivered(n) {
			nsqds = append(nsqds, n.Address)
		}
	}
	return nsqds
}

// isSilenced reports whether the "nsqd-gone" problem of n is silenced.
func (e *evaluation) isSilenced(n *clusterinfo.Node) bool {
	return slices.ContainsFunc(e.verdict.Problems, func(p Problem) bool {
		notice, ok := e.checker.silences[p.ID()]
		return ok && p.Kind == KindNSQDGone && p.NSQD == n.Address && notice.covers(&p, e.view.At)
	})
}

// neverResponded reports whether n has never responded to this process.
func neverResponded(n *clusterinfo.Node) bool { return n.Stale() && n.Stats == nil }

// adjustForUnknown adjusts st, the state of t or of one of its channels, for nsqds without recorded stats. A
// healthy state becomes "partly known", because such an nsqd may hold messages of the topic.
func (e *evaluation) adjustForUnknown(st State, t *clusterinfo.Topic) State {
	if st.Severity != Fine {
		return st
	}
	nsqds := slices.Clone(e.unknownNSQDs)
	for _, on := range t.Nodes {
		if neverResponded(on.Node) && !slices.Contains(nsqds, on.Node.Address) {
			nsqds = append(nsqds, on.Node.Address)
		}
	}
	if nsqds == nil {
		return st
	}
	return State{Note, false, "partly known", "no statistics are available from nsqd " + format.List(nsqds)}
}

// fullDisksSentence returns the sentence that names the full disks that keep a topic's messages from its
// channels.
func fullDisksSentence(nsqds []string) string {
	return " The disk of nsqd " + format.List(nsqds) + " is full."
}

// Advice for consumers that are not connected to every nsqd that has messages for them. findIt applies
// at first, and notFound after discoveryGrace.
const (
	findIt = "Consumers normally discover an nsqd within two minutes. " +
		"If they do not, they query nsqlookupds that do not list it, or cannot reach it at its --broadcast-address."
	notFound = "The consumers should have discovered this nsqd by now. " +
		"Configure them with the nsqlookupds that list it, instead of fixed nsqd addresses or other nsqlookupds. " +
		"Check that they can reach it at its --broadcast-address."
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

// undiscovered completes p, a problem of messages on an nsqd that the consumers have not discovered. It
// is a note until it has lasted for discoveryGrace. lasted is its measured duration, or 0.
func (e *evaluation) undiscovered(p *Problem, lasted time.Duration) {
	if first, ok := e.checker.began[p.ID()]; ok && lasted == 0 {
		lasted = e.view.At.Sub(first.at)
	} else {
		p.Since = e.ago(lasted)
	}
	p.Severity = Note
	p.Do = findIt
	if lasted >= discoveryGrace {
		p.Severity = Degraded
		p.Do = notFound
	}
}

// topicAges returns the age of the oldest message queued in t itself, and for how long one of its channels
// has had a consumer. Each is 0 if it is unknown.
func topicAges(t *clusterinfo.Topic) (oldest, served time.Duration) {
	for _, on := range t.Nodes {
		if p := on.Stats.Progress; p != nil {
			oldest = max(oldest, progress.Duration(p.OldestAge))
		}
		for _, c := range on.Stats.Channels {
			if c.Progress != nil {
				served = max(served, progress.Duration(c.Progress.ServedFor))
			}
		}
	}
	return oldest, served
}

// awaitsFirstConsumer reports whether the messages in t are known to be so recent that consumers may not have
// discovered the topic yet.
func awaitsFirstConsumer(t *clusterinfo.Topic) bool {
	oldest, _ := topicAges(t)
	return oldest < discoveryGrace && !slices.ContainsFunc(t.Nodes, func(on *clusterinfo.TopicOnNode) bool {
		return on.Stats.Depth > 0 && on.Stats.Progress == nil
	})
}

// queuedSentence returns a sentence with the number of queued messages.
func queuedSentence(n int64) string {
	return format.Count(n, "message") + " " + format.Verb(n, "is", "are") + " queued."
}

// HasBacklog reports whether the depth of the topic or of any of its channels exceeds backlogDepth.
func HasBacklog(t *clusterinfo.Topic) bool {
	return t.Depth > backlogDepth || slices.ContainsFunc(t.Channels, ChannelHasBacklog)
}

// ChannelHasBacklog reports whether the depth of the channel exceeds backlogDepth.
func ChannelHasBacklog(c *clusterinfo.Channel) bool { return c.Depth > backlogDepth }

func topicState(t *clusterinfo.Topic) State {
	switch {
	case t.Paused && t.PausedOn < len(t.Nodes):
		return State{Degraded, false, WordPaused, fmt.Sprintf("on %d of %d nsqds", t.PausedOn, len(t.Nodes))}
	case t.Paused:
		return State{Note, false, WordPaused, "messages stay in the topic and are not copied to its channels"}
	case t.Inactive():
		return State{Fine, true, WordInactive, "not on any nsqd; the next publish or subscription activates it"}
	case t.StaleNodes == len(t.Nodes):
		return State{Down, false, "no answer", "none of its nsqds responds; the last known values are shown"}
	case len(t.Receivers()) == 0 && t.Depth > 0 && awaitsFirstConsumer(t):
		return State{Note, false, "no channel", "messages stay in the topic until it has a channel"}
	case len(t.Receivers()) == 0 && t.Depth > 0:
		return State{Degraded, false, "no channel", "messages stay in the topic until it has a channel"}
	case len(t.Receivers()) == 0:
		return State{Fine, true, "no channel", "messages will stay in the topic until it has a channel"}
	case t.StaleNodes > 0:
		return State{Degraded, false, "partly known", fmt.Sprintf("%d of %d nsqds do not respond", t.StaleNodes, len(t.Nodes))}
	}
	return State{Fine, false, WordOK, "no problems detected"}
}
