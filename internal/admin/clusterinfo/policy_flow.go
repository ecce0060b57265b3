package clusterinfo

import (
	"math"
	"slices"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
)

// A policyFlow follows the messages of one nsqd after a PolicyChange: from a topic's own queue to its
// channels, and from any queue to its dead-letter topic. It assumes that no consumer finishes them, and
// that every pause and every wait for a full dead-letter topic ends.
//
// A removal is an effect of the change if the queue's policy has become stricter, or if the change has
// sent the messages to that queue.
type policyFlow struct {
	change      *PolicyChange
	view        *View
	node        *Node
	deadLetters map[string][]messageGroup       // by the topic that receives them
	effects     map[policy.Selector]QueueEffect // added to; shared by the flows of all nsqds
	affected    bool                            // this flow has added an effect
}

// A messageGroup is a number of messages that a policyFlow treats alike.
type messageGroup struct {
	count    int64
	size     float64       // average, in bytes
	age      time.Duration // upper bound
	diverted bool          // the change has sent them here
}

const (
	unknownAge = time.Duration(math.MaxInt64)
	// maxGroup keeps sums from overflowing, because each channel in a chain multiplies the messages.
	maxGroup = 1 << 40

	messageOverhead = 30      // bytes that a size limit counts in addition to a body
	defaultMaxBody  = 1 << 20 // nsqd's default --max-msg-size
)

// mergeGroups returns the sum of the groups' counts, with their average size.
func mergeGroups(groups []messageGroup) (all messageGroup) {
	var bytes float64
	for _, g := range groups {
		all.count += g.count
		bytes += g.size * float64(g.count)
	}
	all.size = bytes / float64(max(all.count, 1))
	return all
}

// follow adds the effects on the nsqd's topics.
func (f *policyFlow) follow() {
	topics := f.node.Stats.Topics
	byName := make(map[string]*TopicStats, len(topics))
	for _, t := range topics {
		byName[t.Name] = t
	}

	// Dead-letter topics form no cycle, so each topic can be handled after all that send to it.
	var targetsFirst []*TopicStats
	seen := map[string]bool{"": true}
	var visit func(name string)
	visit = func(name string) {
		if seen[name] {
			return
		}
		seen[name] = true
		t := byName[name]
		if t == nil {
			t = &TopicStats{Name: name} // the first dead letter creates it
		}
		visit(orNone(f.change.after.Resolve(name, "")).DeadLetterTopic)
		for _, c := range f.destinations(t) {
			visit(orNone(f.change.after.Resolve(name, c.Name)).DeadLetterTopic)
		}
		targetsFirst = append(targetsFirst, t)
	}
	for _, t := range topics {
		visit(t.Name)
	}

	for _, t := range slices.Backward(targetsFirst) {
		f.followTopic(t)
	}
}

func (t *TopicStats) hasDurableChannel() bool {
	return slices.ContainsFunc(t.Channels, func(c *ChannelStats) bool { return !wire.Ephemeral(c.Name) })
}

// destinations returns the channels that receive the backlog of t. If it has no durable one yet, they
// are the topic's channels elsewhere in the cluster, or else the channel that the change names.
func (f *policyFlow) destinations(t *TopicStats) (channels []*ChannelStats) {
	if t.hasDurableChannel() {
		return t.Channels
	}
	if known := f.view.Topic(t.Name); known != nil {
		for _, c := range known.Channels {
			if !wire.Ephemeral(c.Name) {
				channels = append(channels, &ChannelStats{Name: c.Name})
			}
		}
	}
	if channels == nil && f.change.Channel != "" && f.change.MatchesTopic(t.Name) {
		channels = append(channels, &ChannelStats{Name: f.change.Channel})
	}
	return channels
}

func (f *policyFlow) followTopic(t *TopicStats) {
	channels := f.destinations(t)
	arriving := f.deadLetters[t.Name]
	keepsMessages := t.Paused || !t.hasDurableChannel() || !t.HasOrdinaryChannel() // otherwise nsqd applies no policy to its own queue
	opens := func(c *ChannelStats) bool { return f.change.at(t.Name, c.Name).admitsMore() }
	if (keepsMessages && f.change.at(t.Name, "").admitsMore()) || slices.ContainsFunc(channels, opens) {
		for i := range arriving {
			arriving[i].diverted = true
		}
	}
	own := &ChannelStats{Depth: t.Depth, Policy: t.Policy}
	if t.Progress != nil {
		own.Progress = &progress.Channel{Queue: *t.Progress}
	}
	if keepsMessages {
		arriving = f.followQueue(t, own, arriving)
	} else {
		arriving = append(arriving, f.readyMessages(t, own))
	}
	for _, c := range channels {
		f.followQueue(t, c, arriving)
	}
}

// readyMessages returns the ready messages of q, which is a queue of t.
func (f *policyFlow) readyMessages(t *TopicStats, q *ChannelStats) messageGroup {
	if !f.node.Measures() { // upstream NSQ reports neither the age nor the size of a backlog
		body := float64(defaultMaxBody)
		if t.MessageCount > 0 && t.MessageBytes > 0 {
			body = float64(t.MessageBytes) / float64(t.MessageCount)
		}
		return messageGroup{count: max(q.Depth, 0), size: body + messageOverhead, age: unknownAge}
	}
	s := q.State()
	unfinished := s.Depth + s.Deferred + max(s.InFlight, 0) + PendingDeadLetters(q.Policy)
	return messageGroup{count: max(s.Depth, 0), size: float64(s.Bytes) / float64(max(unfinished, 1)), age: progress.Duration(s.OldestAge)}
}

// followQueue applies the new policy to the messages of q and to those that arrive there. It returns the
// messages that may remain. A topic's own queue has no name.
func (f *policyFlow) followQueue(t *TopicStats, q *ChannelStats, arriving []messageGroup) []messageGroup {
	change := f.change.at(t.Name, q.Name)
	queue := policy.Selector{Topic: t.Name, Channel: q.Name}
	now := change.now
	effect := f.effects[queue]
	before := effect
	ready := f.readyMessages(t, q)
	groups := []messageGroup{ready, {count: max(q.DeferredCount, 0), size: ready.size, age: unknownAge}}
	held := mergeGroups(groups)
	newlyLimited := f.node.Measures() && change.old != now && now.Overflow == policy.Reject
	if newlyLimited && held.count > 0 && held.count >= capacity(now, held) {
		effect.FullOn++
	}

	var waiting, diverted []messageGroup // for the dead-letter topic, regardless of the change and because of it
	pending := messageGroup{count: PendingDeadLetters(q.Policy), size: ready.size, age: unknownAge, diverted: true}
	if change.mayKeepPending() {
		waiting = append(waiting, pending)
	}
	if change.mayReturnPending() {
		groups = slices.Insert(groups, 0, pending)
	}
	if change.exhaustsMore() && q.State().MaxAttempts >= now.MaxAttempts {
		// Every exhausted message has failed that often. The counters restart with nsqd.
		exhausted := max(1, (q.RequeueCount+q.TimeoutCount)/int64(now.MaxAttempts))
		diverted = append(diverted, messageGroup{count: min(exhausted, q.Depth+q.DeferredCount+q.InFlightCount), size: ready.size})
	}
	groups = append(groups, arriving...)
	effect.Dropped += dropOldest(change, groups)

	blocked := q.Policy != nil && q.Policy.Blocked != ""
	for i, g := range groups {
		due := g.age >= time.Duration(now.MaxAge)
		switch caused := g.diverted || (due && change.expiresMore()); {
		case now.MaxAge == 0:
			continue
		case caused && now.DeadLetterTopic != "":
			effect.ExpiredMoved += g.count
			diverted = append(diverted, g)
		case caused && due:
			effect.Expired += g.count
		case caused:
			effect.ExpiredLater += g.count
		case due && blocked:
			waiting = append(waiting, g)
		}
		groups[i].age = min(g.age, time.Duration(now.MaxAge)-1) // the older ones have left
	}
	f.send(now.DeadLetterTopic, waiting, change.redirects())
	f.send(now.DeadLetterTopic, diverted, true)
	if effect != before {
		f.effects[queue] = effect
		f.affected = true
	}
	return groups
}

// send moves messages to a dead-letter topic, where their age starts again.
func (f *policyFlow) send(topic string, groups []messageGroup, diverted bool) {
	if all := mergeGroups(groups); all.count > 0 {
		group := messageGroup{count: min(all.count, maxGroup), size: all.size, diverted: diverted}
		f.deadLetters[topic] = append(f.deadLetters[topic], group)
	}
}

// capacity returns how many messages of the group's size fit within the limits of p.
func capacity(p policy.Policy, g messageGroup) int64 {
	fits := int64(math.MaxInt64)
	if p.MaxDepth > 0 {
		fits = p.MaxDepth
	}
	if p.MaxBytes > 0 && g.size >= 1 && float64(p.MaxBytes) < g.size*float64(g.count+1) {
		fits = min(fits, int64(float64(p.MaxBytes)/g.size))
	}
	return fits
}

// dropOldest removes the messages over a drop-oldest limit from the first groups. It returns how many
// of those removals the change causes.
func dropOldest(change queueChange, groups []messageGroup) int64 {
	if change.now.Overflow != policy.DropOldest {
		return 0
	}
	excess := func(groups []messageGroup) int64 {
		all := mergeGroups(groups)
		return max(0, all.count-capacity(change.now, all))
	}
	dropped := excess(groups)
	var anyway int64
	if !change.dropsMore() {
		anyway = excess(slices.DeleteFunc(slices.Clone(groups), func(g messageGroup) bool { return g.diverted }))
	}
	for i, left := 0, dropped; left > 0; i++ {
		n := min(left, groups[i].count)
		groups[i].count -= n
		left -= n
	}
	return max(0, dropped-anyway)
}
