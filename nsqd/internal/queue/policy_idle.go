package queue

import (
	"context"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/queue/internal/datapath"
)

// The registry decides when a channel has reached its max-idle on all nsqds; see lookupd/DESIGN.md. This
// nsqd measures its own part, answers the registry's checks and carries out the decisions.
//
// Channel.lastUse is the latest of these events: the channel was created, nsqd finished its start, a consumer
// came or left, the pause of the channel or its topic was set, or its max-idle changed.

const (
	// The registry is asked for a check four times per max-idle, within these bounds. minIdlePoll is also
	// the interval while a check is open.
	minIdlePoll = 250 * time.Millisecond
	maxIdlePoll = 5 * time.Second
	// maxIdleCheckAge is how long after its first answer the nsqd still follows a decision. By then, other
	// nsqds may have consumers again.
	maxIdleCheckAge = 2 * time.Minute
)

// idleLocked returns how long the channel has been unused, and its max-idle. Both are 0 if it cannot
// expire.
func (c *Channel) idleLocked() (idle, maxIdle time.Duration) {
	maxIdle = c.env.policies.Load().MaxIdle(c.topic.name, c.name)
	if maxIdle == 0 || len(c.consumers) > 0 || c.paused {
		return 0, maxIdle
	}
	return time.Duration(c.env.clock() - c.lastUse), maxIdle
}

// markChannelsUsed restarts the idle time of all channels.
func (t *Topic) markChannelsUsed() {
	for _, c := range t.sorted() {
		c.mu.Lock()
		c.lastUse = c.env.clock()
		c.mu.Unlock()
	}
}

// idleWaitLocked returns the time that c, a channel of t, still lacks of its max-idle, or 0 if it may be
// deleted. The mutexes of t and c are held.
func (t *Topic) idleWaitLocked(c *Channel) time.Duration {
	idle, maxIdle := c.idleLocked()
	status := c.backlog.policyStatusLocked()
	// Pending dead letters belong to the dead-letter topic.
	if maxIdle == 0 || t.paused || (status != nil && status.Pending > 0) {
		return max(maxIdle, time.Second)
	}
	return max(0, maxIdle-idle)
}

// idleAnswer returns the wait and the unfinished messages of the named channel. Both are 0 if the topic
// has no such channel.
func (t *Topic) idleAnswer(name string) (wait time.Duration, messages int64) {
	t.mu.Lock()
	c := t.channels[name]
	if c == nil {
		t.mu.Unlock()
		return 0, 0
	}
	c.mu.Lock()
	wait = t.idleWaitLocked(c)
	c.mu.Unlock()
	t.mu.Unlock()
	return wait, c.unfinished()
}

// deleteIfIdle is DeleteChannel for a channel that has reached its max-idle, and otherwise does nothing.
// A concurrent subscription either prevents the deletion or creates a new channel.
func (t *Topic) deleteIfIdle(name string) {
	t.mu.Lock()
	c := t.channels[name]
	idle := c != nil && !t.closing
	if idle {
		c.mu.Lock()
		idle = t.idleWaitLocked(c) == 0
		c.closing = c.closing || idle
		c.mu.Unlock()
	}
	if idle {
		t.subscription.ChannelDeleted(name)
		t.detachLocked(c)
	}
	t.mu.Unlock()
	if !idle {
		return
	}

	defer t.env.metadata.Persist() // persist logs a failure and retries
	t.env.log.Warn("TOPIC("+t.name+"): deleting channel("+name+"), because it has had no consumer on any nsqd for its max-idle",
		"messages", c.unfinished())
	if err := t.discard(c); err != nil {
		t.env.log.Error(err.Error(), "topic", t.name, "channel", name)
	}
}

// registerAgain registers the named channel, if it exists and is neither a copy nor withheld.
func (t *Topic) registerAgain(name string) {
	t.mu.Lock()
	defer t.mu.Unlock() // orders the registration before that of a deletion
	if c := t.channels[name]; c != nil && !t.closing && t.registersLocked(c) {
		t.env.metadata.Changed(t.name, name, true)
	}
}

// An idleReporter takes part in the registry's checks of idle channels. One goroutine owns it.
type idleReporter struct {
	env      *queueEnv
	topics   *topicTable
	policies *datapath.PolicyFile

	// The check that this nsqd answers until it learns the outcome. Its index is 0 if there is none.
	check   policy.IdleCheck
	cluster string
	began   int64 // by queueEnv.clock
}

// run polls the registry until ctx is done. It sends nothing while no policy has a max-idle.
func (r *idleReporter) run(ctx context.Context) {
	for wait := minIdlePoll; ctxtime.Sleep(ctx, wait); {
		wait = maxIdlePoll
		if shortest := r.env.policies.Load().ShortestMaxIdle(); shortest > 0 {
			wait = min(max(shortest/4, minIdlePoll), maxIdlePoll)
		} else if r.check.Index == 0 {
			continue
		}
		r.poll(ctx)
		if r.check.Index != 0 && !r.outdated() {
			wait = minIdlePoll
		}
	}
}

func (r *idleReporter) outdated() bool {
	return r.env.clock()-r.began > int64(maxIdleCheckAge)
}

// poll sends the current answer, and acts on the response. Each poll answers again, so that a consumer
// that subscribes during a check still prevents the deletion.
func (r *idleReporter) poll(ctx context.Context) {
	enforced := r.policies.Enforced()
	if r.check.Index != 0 && r.cluster != enforced.Cluster {
		r.conclude(policy.IdleCheck{})
	}
	latest, err := r.env.lookupd.AnswerIdleCheck(ctx, r.answer(enforced.Cluster))
	if err != nil { // the channels stay, and the links log why the registry is unavailable
		r.env.log.Debug("LOOKUP failed to ask for the check of idle channels", "err", err)
		return
	}
	if r.check.Index != 0 && (latest.Index != r.check.Index || latest.Finished) {
		r.conclude(latest)
	}
	if r.check.Index == 0 && !latest.Finished && latest.Revision == enforced.Revision {
		r.check = latest
		r.cluster = enforced.Cluster
		r.began = r.env.clock()
	}
	r.expireUnlisted()
}

// expireUnlisted applies max-idle to the withheld channels that the registry has already removed. No check
// includes them.
func (r *idleReporter) expireUnlisted() {
	for _, c := range r.env.lookupd.UnlistedChannels() {
		if t := r.topics.find(c.Topic); t != nil {
			t.deleteIfIdle(c.Channel)
		}
	}
}

func (r *idleReporter) answer(cluster string) policy.IdleAnswer {
	answer := policy.IdleAnswer{Cluster: cluster, Check: r.check.Index}
	for _, c := range r.check.Channels {
		var wait time.Duration
		var messages int64
		if t := r.topics.find(c.Topic); t != nil {
			wait, messages = t.idleAnswer(c.Channel)
		}
		if r.outdated() {
			wait = max(wait, time.Second)
		}
		answer.Waits, answer.Messages = append(answer.Waits, wait), append(answer.Messages, messages)
	}
	return answer
}

// conclude ends the current check. latest is its decision, or any other check if that is unknown. An
// expiry removes all registrations of a channel, so a channel that stays is registered again.
func (r *idleReporter) conclude(latest policy.IdleCheck) {
	decided := latest.Index == r.check.Index
	channels := r.check.Channels
	if decided {
		channels = latest.Channels
	}
	for _, c := range channels {
		t := r.topics.find(c.Topic)
		if t == nil || (decided && !c.Expired) {
			continue
		}
		if decided && !c.Revived && !r.outdated() {
			t.deleteIfIdle(c.Channel)
		}
		t.registerAgain(c.Channel)
	}
	r.check = policy.IdleCheck{}
}
