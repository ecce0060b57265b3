package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/escape"
)

// A Channel is the health of a channel.
type Channel struct {
	State
	PausedAt time.Time // see Topic.PausedAt
}

// A diagnosis is the result of the progress rule for a channel on one nsqd, or on all of its upstream
// nsqds together.
type diagnosis struct {
	progress.State
	trouble progress.Trouble
	lasted  time.Duration
	nsqd    string // "" if the state is estimated
}

// A survey summarizes a channel on the nsqds that respond.
type survey struct {
	worst    diagnosis // the first of progress.Troubles that any nsqd has, apart from NoConsumer
	affected int       // number of nsqds with that trouble

	consumers int64
	servedFor time.Duration // longest time that any nsqd has had a consumer
	receiving bool          // on some nsqd, a consumer is ready or has finished messages recently
	result    progress.Result
	dropped   int64 // recently

	// The nsqds that have ready messages and no consumer, and those messages.
	unattended    []string
	waiting       int64
	unattendedFor time.Duration // 0 if unknown
	leftFor       time.Duration // since the last consumer left; 0 if there was none
	timedOut      uint64        // since the last finish
	copied        copiedChannels
	impatient     bool // some nsqd does not accept the wait; see progress.State.WaitAccepted
}

func (s *survey) add(d diagnosis) {
	d.trouble, d.lasted = d.Diagnose()
	s.consumers += d.Consumers
	s.servedFor = max(s.servedFor, progress.Duration(d.ServedFor))
	s.receiving = s.receiving || d.Receiving()
	s.impatient = s.impatient || !d.WaitAccepted()
	s.result.Add(d.Result)
	s.dropped += d.Recent(d.DropRate)
	if left := progress.Duration(d.UnservedFor); left > 0 && (s.leftFor == 0 || left < s.leftFor) {
		s.leftFor = left
	}

	if d.Consumers == 0 && d.Depth > 0 {
		s.timedOut += d.TimeoutsSinceFinish
		if d.nsqd != "" {
			s.unattendedFor = max(s.unattendedFor, progress.Duration(d.UnattendedFor()))
		}
	}

	switch {
	case d.trouble == progress.None, d.trouble == progress.NoConsumer:
	case d.trouble == s.worst.trouble:
		s.affected++
		if cmp.Or(cmp.Compare(s.worst.rank(), d.rank()),
			cmp.Compare(d.lasted, s.worst.lasted), cmp.Compare(d.DelayDuration(), s.worst.DelayDuration())) > 0 {
			s.worst = d
		}
	case s.affected == 0 || d.rank() < s.worst.rank():
		s.worst, s.affected = d, 1
	}
}

// rank orders the diagnoses of a channel's nsqds, the most significant first. An nsqd that may only be waiting
// for its turn comes last.
func (d *diagnosis) rank() int {
	if d.trouble == progress.NotReady && !d.Starved() {
		return len(progress.Troubles)
	}
	return slices.Index(progress.Troubles, d.trouble)
}

func precedes(a, b progress.Trouble) bool {
	return slices.Index(progress.Troubles, a) < slices.Index(progress.Troubles, b)
}

// limits returns the limits of c for the nsqds that report none, such as upstream NSQ.
func (e *evaluation) limits(c *clusterinfo.Channel) (limits progress.Limits) {
	if stored := e.view.Policies(); stored != nil {
		limits = progress.LimitsOf(stored.Set, c.Topic, c.Name)
	}
	limits.DeadLetters = e.deadLetterTopics[c.Topic]
	return limits
}

// survey applies the progress rule to c, a channel of t, on each responding nsqd.
func (e *evaluation) survey(t *clusterinfo.Topic, c *clusterinfo.Channel, past *queueHistory) (s survey) {
	var upstream reading
	limits := e.limits(c)
	for _, on := range c.Nodes {
		switch {
		case on.Node.Stale() || on.Stats.Paused:
			continue
		case on.Node.Measures():
			state := on.Stats.State()
			state.Limits = cmp.Or(state.Limits, limits)
			state.TopicPaused = t.Paused
			state.SetPolicy(on.Stats.Policy, on.Node.Clock())
			s.add(diagnosis{State: state, nsqd: on.Node.Address})
		default:
			upstream.add(on.Node, on.Stats)
		}

		if depth := on.Stats.Depth + on.Stats.TopicDepth; on.Stats.ClientCount == 0 && depth > 0 {
			s.unattended = append(s.unattended, on.Node.Address)
			s.waiting += depth
			s.copied.add(c.Topic, on)
			s.unattendedFor = max(s.unattendedFor, s.copied.oldest)
			if !on.Node.Measures() && c.Clients > 0 {
				upstream.depth -= on.Stats.Depth // the consumers of other nsqds cannot take these
			}
		}
	}

	if upstream.nsqds == 0 {
		past.estimator = nil
		return s
	}
	if past.estimator == nil {
		past.estimator = newEstimator(e.view.At, upstream)
	}
	s.add(diagnosis{State: past.estimator.observe(e.view.At, upstream, limits)})
	return s
}

// explained reports whether the absence of consumers on some nsqds is the better description of the channel's
// worst trouble. A restart of the consumers does not interrupt a problem of the outcomes.
func (s *survey) explained() bool {
	switch trouble := s.worst.trouble; {
	case s.unattended == nil || precedes(trouble, progress.NoConsumer):
		return false
	case s.consumers > 0:
		return trouble == progress.Stuck
	case trouble == progress.HighLoss && s.leftFor > 0 && s.leftFor < restartGrace: // their absence is only a note
		return false
	}
	return s.worst.UnservedFor == 0 || s.worst.Depth == 0
}

// channel evaluates c, a channel of t, and reports at most one problem of its progress.
func (e *evaluation) channel(t *clusterinfo.Topic, c *clusterinfo.Channel) Channel {
	past := e.history(queueKey{c.Topic, c.Name}, c.Paused)
	s := e.survey(t, c, past)
	backlog := c.Backlog()
	p := Problem{Severity: Degraded, Topic: c.Topic, Channel: c.Name,
		Size: c.Depth + s.copied.inTopic, Age: max(backlog.OldestAge, s.copied.oldest), Bytes: backlog.Bytes}
	keepsDeadLetters := e.deadLetterTopics[c.Topic] && s.unattended != nil && s.consumers == 0

	var word Word
	switch {
	case c.Paused:
		word = e.pausedChannel(&p, c, past)
	case s.affected > 0 && (keepsDeadLetters || !s.explained()):
		word = e.troubled(&p, c, &s)
	case keepsDeadLetters: // the topic reports them
	case s.consumers == 0 && !s.impatient:
	case s.unattended != nil && s.consumers == 0:
		word = e.noConsumer(&p, &s)
		s.copied.explain(&p, len(s.unattended))
	case s.unattended != nil:
		word = "consumers elsewhere"
		p.Kind = KindConsumersElsewhere
		p.What = fmt.Sprintf("Channel %s has no consumer on nsqd %s.", p.name(), format.List(s.unattended))
		p.Why = format.Count(s.waiting, "message") + " " + format.Verb(s.waiting, "is", "are") + " queued"
		e.undiscovered(&p, min(s.unattendedFor, s.servedFor))
		s.copied.explain(&p, len(s.unattended))
	}

	out := Channel{State: calmState(c, &s, backlog), PausedAt: past.pausedAt()}
	if p.Kind != "" {
		out.State = State{p.Severity, false, word, p.Why}
		p.Why = capitalize(p.Why) + "."
		e.add(p)
	} else if keepsDeadLetters && !c.Paused && c.StaleNodes == 0 {
		out.State = State{Note, false, deadLettersWord, deadLettersWhy}
	}

	out.State = e.channelPolicy(c, out.State, p.Kind == KindHighLoss)
	e.idleChannel(c)
	return out
}

// calmState returns the state of a channel that has no problem.
func calmState(c *clusterinfo.Channel, s *survey, backlog clusterinfo.Backlog) State {
	switch {
	case c.Paused:
		return State{Note, false, WordPaused, "its consumers receive no messages"}
	case len(c.Nodes) == 0:
		return State{Fine, true, WordInactive, "not on any nsqd"}
	case c.StaleNodes == len(c.Nodes):
		return State{Down, false, "no answer", "none of its nsqds responds; the last known values are shown"}
	case c.StaleNodes > 0:
		return State{Degraded, false, "partly known", fmt.Sprintf("%d of %d nsqds do not respond", c.StaleNodes, len(c.Nodes))}
	case s.dropped > 0 && (wire.Ephemeral(c.Name) || wire.Ephemeral(c.Topic)):
		return State{Note, false, "dropping", format.Count(s.dropped, "message") + " dropped in the last minute"}
	case c.Depth > backlogDepth:
		return State{Note, false, "backlog", queued(c.Depth, backlog.OldestAge)}
	case c.Clients == 0 && s.waiting > 0:
		return State{Fine, true, WordIdle, "no consumers, and its messages are within the delay limit"}
	case c.Clients == 0:
		return State{Fine, true, WordIdle, "no consumers and no queued messages"}
	}
	return State{Fine, false, WordOK, "no problems detected"}
}

// queued describes a backlog, with the age of its oldest message if that is known and significant.
func queued(depth int64, age time.Duration) string {
	text := format.Count(depth, "message") + " queued"
	if age >= notableAge {
		text += ", the oldest for " + format.Span(age.Round(time.Second))
	}
	return text
}

// noConsumer completes p for a channel that has messages and no consumer, and returns its state word.
func (e *evaluation) noConsumer(p *Problem, s *survey) Word {
	p.Kind = KindNoConsumer
	p.What = "Channel " + p.name() + " has messages and no consumer."
	p.Why = queued(p.Size, p.Age)
	p.Since = e.ago(s.unattendedFor)
	if p.Bytes >= notableBytes {
		p.Why += " (" + format.Size(p.Bytes) + ")"
	}
	if s.timedOut > 0 && s.leftFor > 0 {
		p.Why += fmt.Sprintf("; %s timed out after the last finish", format.Count(int64(s.timedOut), "message"))
	}
	switch {
	case s.leftFor == 0:
		p.Do = "Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic."
	case s.leftFor < restartGrace:
		p.Severity = Note
		p.Do = "Its last consumer has just disconnected. No action is needed if it is restarting."
	default:
		p.Do = "Its consumers have exited, or nsqd has disconnected them because they hung. " +
			"Start them again. " +
			"If they run on a schedule, set the longest acceptable wait with `nsqctl policy update --delay-limit`."
	}
	return WordNoConsumer
}

// troubled completes p for the worst trouble in s, and returns the channel's state word.
func (e *evaluation) troubled(p *Problem, c *clusterinfo.Channel, s *survey) (word Word) {
	d := &s.worst
	name := p.name()
	p.Kind = Kind(d.trouble)
	p.Since = e.ago(d.lasted)
	switch d.trouble {
	case progress.Crashing:
		word = "consumers crash"
		p.What = "The consumers of channel " + name + " keep disconnecting."
		p.Why = fmt.Sprintf("%d consumers disconnected with messages in flight, each within a minute of subscribing", d.Abandons)
		p.Do = "The consumers are probably in a crash loop. Check their logs; one of the queued messages may cause the crash."
	case progress.Requeuing:
		word = "consumers fail"
		p.What = "The consumers of channel " + name + " are failing."
		p.Why = d.failures("requeued", d.RequeuesSinceFinish, d.RequeueRate)
		p.Do = "Check the consumers' logs for the cause; adding consumers does not help. " +
			"By default, client libraries discard a message after 5 attempts. " +
			"To keep such messages, set a policy with --max-attempts and --dead-letter-topic. " +
			"The limit in the client (MaxAttempts, max_tries) must not be lower."
		if d.Discarding() {
			p.Why = s.loss(c)
			p.Size += int64(s.result.Lost())
			const accept = "policy update --loss-limit=100"
			p.Do += " If these messages did succeed at their last attempt, run "
			p.groupDo = p.Do + "`nsqctl " + accept + " --channel=CHANNEL TOPIC`."
			p.Do += "`" + e.nsqctl(accept+channelFlag(c.Name), c.Topic) + "`."
			return word
		}
		if d.LatestRequeues > 0 && d.ReadyConsumers == 0 && d.Consumers > 0 {
			p.Why += "; they are backing off, with " + queued(p.Size, p.Age)
		}
	case progress.TimingOut:
		word = "time-outs"
		p.What = "Messages of channel " + name + " are timing out."
		p.Why = d.failures("timed out", d.TimeoutsSinceFinish, d.TimeoutRate)
		if d.HungConsumers > 0 {
			p.Why += fmt.Sprintf("; %d of %s finished nothing within the timeout, including %s",
				d.HungConsumers, format.Count(d.Consumers, "consumer"), d.HungConsumer)
		}
		if d.LateAnswers > 0 {
			p.Why += "; " + format.Count(d.LateAnswers, "response") + " (FIN or REQ) arrived after the timeout"
		}
		if d.Discarding() {
			p.Why += "; " + s.loss(c)
		}
		p.Do = "The consumers are hung, or take longer than their message timeout. " +
			"Check their logs. " +
			"For slow messages, send TOUCH or raise msg_timeout."
		if s.consumers == 0 {
			p.Why += "; no consumer is connected any more, with " + queued(p.Size, p.Age)
		}
	case progress.NotReady:
		word = "not ready"
		p.What = "The consumers of channel " + name + " are not ready to receive messages."
		p.Why = fmt.Sprintf("%s, and %s at RDY 0", queued(p.Size, p.Age), format.Count(d.Consumers, "consumer"))
		p.Do = "The consumers are probably backing off after failures, or are blocked on a dependency. Check their logs."
		if s.receiving && len(c.Nodes) > 1 && d.nsqd != "" {
			p.What = "The consumers of channel " + name + " receive from only some of its nsqds at a time."
			p.Do = "Raise the max-in-flight setting of each consumer to at least the number of nsqds. The default of go-nsq and pynsq is 1."
			if !d.Starved() {
				p.Severity = Note
			}
		}
	case progress.Poison:
		word = "poison"
		p.What = "Channel " + name + " has messages that fail repeatedly."
		p.Why = fmt.Sprintf("a message has been delivered %d times; %s", d.MaxAttempts, d.failures("requeued", 0, d.RequeueRate))
		p.Do = "Inspect the messages with the most attempts, then fix the consumer or move them to another topic. " +
			"To move them automatically, set a policy with --max-attempts and --dead-letter-topic."
		p.Command = e.nsqctl("peek --queued --channel="+escape.ShellWord(c.Name), c.Topic)
	case progress.Growing:
		word = "growing"
		p.What = "Channel " + name + " has a growing backlog."
		p.Why = fmt.Sprintf("%s, growing by %.*f per second; %s", queued(p.Size, 0), decimals(d.Growth), d.Growth, d.delay())
		p.Age = max(p.Age, d.DelayDuration())
		p.Do = "Messages are published faster than the consumers finish them. Add consumers, or raise their max-in-flight setting."
	case progress.Delayed:
		word = "delayed"
		p.What = "Messages of channel " + name + " are delayed."
		p.Why = fmt.Sprintf("%s; %s, %s in flight and %s deferred",
			d.delay(), queued(p.Size, 0), format.Integer(c.InFlight), format.Integer(c.Deferred))
		p.Age = max(p.Age, d.DelayDuration())
		p.Size = p.Size + c.InFlight + c.Deferred
		p.Do = "If messages are queued, add consumers. " +
			"If they are deferred or in flight, check the consumers' logs for messages that keep failing. " +
			"If this delay is acceptable, raise the limit with `nsqctl policy update --delay-limit`."
	case progress.HighLoss:
		word = "high loss"
		p.What = "A policy removes too many messages of channel " + name + "."
		p.Why = s.loss(c)
		p.Size = int64(s.result.Lost())
		p.Do = "The consumers fail, or finish messages too slowly for the policy's limits. " +
			"Check their logs. " +
			"If this loss is intended, declare it with `nsqctl policy update --loss-limit`."
		p.Command = e.nsqctl("policy show"+channelFlag(c.Name), c.Topic)
		if topic := deadLetterTopicOf(c); topic != "" && d.Result.MostlyExhausted() {
			p.What = "The consumers of channel " + name + " are failing, and its messages move to topic " + topic + "."
			p.Do = "Check the consumers' logs for the cause. After the fix, return the messages with `nsqctl redrive`. " + redriveAccess
			p.Command = e.nsqctl("dead-letter ls", topic)
		}
		return word
	case progress.Stuck:
		word = "stuck"
		p.What = "The consumers of channel " + name + " are not finishing any messages."
		p.Why = fmt.Sprintf("for %s they have held %s in flight, with %s",
			format.Span(d.lasted.Round(time.Second)), format.Count(d.InFlight, "message"), queued(p.Size, p.Age))
		p.Do = "This is normal if each message takes this long to process. Otherwise, check whether the consumers are hung."
	}

	if d.nsqd != "" && len(c.Nodes) > 1 {
		p.Why += fmt.Sprintf(" (measured on nsqd %s; %d of %d nsqds affected)", d.nsqd, s.affected, len(c.Nodes))
	}
	return word
}

// delay describes the channel's delay.
func (d *diagnosis) delay() string {
	due := "the oldest unfinished message has been due for "
	if d.nsqd == "" {
		due += "at least "
	}
	return due + format.Span(d.DelayDuration().Round(time.Second)) + " (limit " + format.Span(d.AcceptedDelay()) + ")"
}

// loss describes the result of c on all of its nsqds.
func (s *survey) loss(c *clusterinfo.Channel) string {
	r := s.result
	period := "since nsqd started"
	if r.Span > 0 {
		period = "in the last " + format.Span(max(time.Second, progress.Duration(r.Span).Round(time.Second)))
	}
	var parts []string
	add := func(n uint64, what string) {
		if n > 0 {
			parts = append(parts, format.Count(int64(n), "message")+" "+what)
		}
	}
	add(r.Discarded, "probably discarded at the client library's attempt limit")
	add(r.Exhausted, "dead-lettered")
	add(r.Removed-r.Exhausted, otherRemovals(c))
	text := fmt.Sprintf("%s and %s finished %s, a loss of %.0f%%",
		strings.Join(parts, ", "), format.Integer(int64(r.Finished-r.Discarded)), period, 100*r.Loss())
	if s.affected < len(c.Nodes) {
		text += fmt.Sprintf(", and of %.0f%% on nsqd %s", 100*s.worst.Result.Loss(), s.worst.nsqd)
	}
	return text + fmt.Sprintf(" (limit %d%%)", s.worst.AcceptedLoss())
}

// otherRemovals names what a policy did to the removed messages of c that had attempts left.
func otherRemovals(c *clusterinfo.Channel) string {
	status := cmp.Or(c.Policy, new(policy.Status))
	var verbs []string
	if status.Expired.Total > 0 {
		verbs = append(verbs, "expired")
	}
	if status.Dropped.Total > 0 {
		verbs = append(verbs, "dropped")
	}
	return cmp.Or(strings.Join(verbs, " or "), "removed")
}

// deadLetterTopicOf returns the dead-letter topic of the policy that applies to c, or "".
func deadLetterTopicOf(c *clusterinfo.Channel) string {
	for _, on := range c.Nodes {
		if status := on.Stats.Policy; status != nil && status.Applied != nil {
			return status.Applied.DeadLetterTopic
		}
	}
	return ""
}

// failures describes the failed deliveries of one kind: those since the last finish if there has been
// none for a while, and otherwise the recent ones.
func (d *diagnosis) failures(what string, sinceFinish uint64, rate float64) string {
	n, finished, seconds := d.Recent(rate), d.Recent(d.FinishRate), d.Span
	if sinceFinish > 0 && (finished == 0 || 2*int64(sinceFinish) > n) {
		n, finished, seconds = int64(sinceFinish), 0, d.FailingFor
	}
	if d.nsqd == "" && d.LastFinish == 0 && n > 0 { // the counts may predate the first reading
		return fmt.Sprintf("%s %s and none finished", format.Count(n, "message"), what)
	}
	return fmt.Sprintf("%s %s and %d finished in the last %s",
		format.Count(n, "message"), what, finished, format.Span(max(time.Second, progress.Duration(seconds).Round(time.Second))))
}

// decimals returns the number of decimal places that shows a rate without rounding it to 0.
func decimals(rate float64) int {
	if rate < 1 {
		return 2
	}
	return 0
}
