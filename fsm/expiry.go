package fsm

import (
	"errors"
	"iter"
	"slices"
	"time"

	"nsqraft/fsm/fsmpb"
)

// A channel that only registrations created is abandoned when the last connected nsqd that has it deletes
// it. Nothing else abandons a channel, and any registration ends that state. Only an abandoned channel
// expires, and time counts against it only while an nsqd has the topic, because its consumers cannot
// subscribe otherwise. The proposer of ExpireChannel decides how long that time must be.
//
// replay_absent_holders.go has the rule that applies before EnableAbandonment.

// TopicDeletionTime is how long after the UNREGISTER of a channel the UNREGISTER of its topic counts as part
// of the same deletion. When a topic is deleted, upstream nsqd sends these commands in any order.
const TopicDeletionTime = 10 * time.Second

// A usage is the state of a channel that can expire. It is immutable.
type usage struct {
	released    int64          // start of the time until the channel expires: a batch's time, in Unix nanoseconds
	abandonedBy string         // ProducerID of the nsqd that deleted the channel last; empty unless it is abandoned
	absent      []absentHolder // sorted by nsqd; empty after EnableAbandonment
}

// abandoned is false for a nil usage.
func (u *usage) abandoned() bool { return u != nil && u.abandonedBy != "" }

// usageOf returns the usage of a channel, or nil if the channel does not exist or never expires.
func (s *state) usageOf(topic, channel string) *usage {
	t, known := s.topics.Get(topic)
	if !known {
		return nil
	}
	c, _ := t.channels.Get(channel)
	return c.usage
}

// setUsage replaces the usage of an existing channel. The caller accounts for its absent holders.
func (r *Registry) setUsage(n queue, u *usage) {
	t := r.mutableTopic(n.topic)
	c, _ := t.channels.Get(n.channel)
	r.facts += u.fact(n) - c.usage.fact(n)
	c.usage = u
	t.channels.Set(r.index, c.name, c)
}

// forgetUsage removes u, the usage of a channel, from the hash and from state.absent. u may be nil.
func (r *Registry) forgetUsage(n queue, u *usage) {
	if u == nil {
		return
	}
	r.facts -= u.fact(n)
	for _, h := range u.absent {
		r.facts -= h.fact(n)
		r.absent.Delete(absentKey(h.nsqd, n))
	}
}

// pinChannel makes an existing channel stay until it is deleted.
func (r *Registry) pinChannel(n queue) {
	t := r.mutableTopic(n.topic)
	c, _ := t.channels.Get(n.channel)
	r.forgetUsage(n, c.usage)
	c.usage = nil
	t.channels.Set(r.index, c.name, c)
}

// AbandonmentEnabled reports whether EnableAbandonment has been applied.
func (v *View) AbandonmentEnabled() bool { return v.abandonment }

// enableAbandonment abandons no existing channel, because the earlier rule did not record why a channel
// lost its registrations.
func (r *Registry) enableAbandonment() Result {
	if r.abandonment {
		return ResultOK
	}
	r.enableLifeCycle()
	r.dropAbsentHolders()
	r.abandonment = true
	r.facts += abandonmentFact()
	return ResultOK
}

// reviewAbandonment updates the expiry of channels after the producer has unregistered n, which is a channel or a whole
// topic. before has the producer's holdings of the topic, one for each session, as they were before that command.
//
// Deleting a channel on the last nsqd that has the channel abandons it. Deleting a durable topic abandons no channel,
// because an nsqd that creates the topic again must start with the topic's channels.
func (r *Registry) reviewAbandonment(producer string, n queue, before []holding) {
	if !r.abandonment {
		return // the rule of absent holders applies, which abandons no channel
	}
	if !slices.ContainsFunc(before, func(h holding) bool { return h.has(n.channel) }) {
		return // the producer had not registered n, so the command has deleted nothing
	}
	t, known := r.topics.Get(n.topic)
	if !known {
		return // an ephemeral topic has disappeared with its last registration
	}

	// The command has unregistered one channel. The channel is abandoned if it can expire and no session still registers
	// it. A channel can expire only if registrations alone have created it, and only such a channel has a usage.
	if n.channel != "" {
		canExpire := r.usageOf(n.topic, n.channel) != nil
		if canExpire && !t.registers(n.channel) {
			r.setUsage(n, &usage{released: r.now, abandonedBy: producer})
			r.settingsChanged(n.topic, n.channel)
		}
		return
	}

	// The command has unregistered the whole topic. An nsqd deletes an ephemeral topic by itself after the deletion of the
	// last channel. That deletion of the channel was intended, so the channel stays abandoned. An operator's deletion of
	// an ephemeral topic sends the same commands, and is treated alike.
	if ephemeral(n.topic) {
		return
	}

	// An nsqd that deletes a topic may unregister the channels first, which abandons them above. An abandonment by this
	// producer within TopicDeletionTime counts as part of the topic's deletion, and is therefore undone.
	//
	// usage.released and r.now may come from the clocks of different members, so either time can be the later one.
	for _, c := range t.abandonedChannels() {
		if c.usage.abandonedBy == producer && absDiff(c.usage.released, r.now) <= uint64(TopicDeletionTime) {
			r.cancelExpiry(queue{n.topic, c.name})
		}
	}
}

// cancelExpiry ends the abandonment of a channel, if it is abandoned.
func (r *Registry) cancelExpiry(n queue) {
	if r.usageOf(n.topic, n.channel).abandoned() {
		r.setUsage(n, &usage{released: r.now})
		r.settingsChanged(n.topic, n.channel)
	}
}

// restartExpiry restarts the time of the abandoned channels of t, which no nsqd had until now.
func (r *Registry) restartExpiry(t *Topic) {
	for _, c := range t.abandonedChannels() {
		r.setUsage(queue{t.name, c.name}, &usage{released: r.now, abandonedBy: c.usage.abandonedBy})
	}
}

func (t *Topic) abandonedChannels() (all []channel) {
	t.channels.Scan(func(_ string, c channel) bool {
		if c.usage.abandoned() {
			all = append(all, c)
		}
		return true
	})
	return all
}

// Abandoned reports whether the last connected nsqd that had the channel has deleted it, and neither a
// registration, a declaration nor a pause keeps it.
func (v *View) Abandoned(topic, channel string) bool {
	return v.usageOf(topic, channel).abandoned() && !v.paused.Contains(pairKey(topic, channel))
}

// AbandonedSince returns the start of the time that counts against a channel, by the clock of a member. It is zero
// unless the channel is Abandoned.
func (v *View) AbandonedSince(topic, channel string) time.Time {
	if !v.Abandoned(topic, channel) {
		return time.Time{}
	}
	return time.Unix(0, v.usageOf(topic, channel).released)
}

// expireChannel removes a channel that has been unused since m.Released. It records no deletion,
// because a pending registration shows that an nsqd has the channel after all.
func (r *Registry) expireChannel(m *fsmpb.ExpireChannel) Result {
	topic, channel := m.GetTopic(), m.GetChannel()
	u := r.usageOf(topic, channel)
	if !r.expires(queue{topic, channel}, u) || u.released != m.GetReleased() {
		return ResultStale
	}
	if t, _ := r.topics.Get(topic); len(t.unheld([]string{channel})) == 0 {
		return ResultStale
	}
	r.removeChannel(topic, channel)
	return ResultOK
}

// expires reports whether a channel with the usage u expires unless a session holds it.
func (s *state) expires(n queue, u *usage) bool {
	t, _ := s.topics.Get(n.topic)
	if s.abandonment && (!u.abandoned() || !t.Registered()) {
		return false
	}
	return u != nil && len(u.absent) == 0 && !s.paused.Contains(pairKey(n.topic, n.channel))
}

// unheld returns those of the channels that no holding contains. It modifies channels.
func (t *Topic) unheld(channels []string) []string {
	t.listings.Scan(func(_ string, l *listing) bool {
		for _, h := range l.holdings {
			channels = slices.DeleteFunc(channels, h.has)
		}
		return len(channels) > 0
	})
	return channels
}

// An UnregisteredChannel is a durable channel that no session has registered.
type UnregisteredChannel struct {
	Topic, Channel string
	Declared       bool // see Topic.Declared
	Paused         bool
	Absent         int // number of recorded nsqds that had it when they disconnected; 0 after EnableAbandonment
	// Unused is the start of the time that counts against the channel, by the clock of a member.
	// It is zero if the channel cannot expire in its current state.
	Unused time.Time
}

// UnregisteredChannels yields the durable channels that no session has registered, sorted by topic and
// channel. Its cost is proportional to the number of all channels, and at worst of all registrations.
func (v *View) UnregisteredChannels() iter.Seq[UnregisteredChannel] {
	return func(yield func(UnregisteredChannel) bool) {
		v.topics.Scan(func(topic string, t *Topic) bool {
			for _, channel := range t.unheld(slices.DeleteFunc(t.channels.Keys(), ephemeral)) {
				c, _ := t.channels.Get(channel)
				found := UnregisteredChannel{
					Topic:    topic,
					Channel:  channel,
					Declared: c.declared > 0,
					Paused:   v.paused.Contains(pairKey(topic, channel)),
				}
				if c.usage != nil {
					found.Absent = len(c.usage.absent)
				}
				if v.expires(queue{topic, channel}, c.usage) {
					found.Unused = time.Unix(0, c.usage.released)
				}
				if !yield(found) {
					return false
				}
			}
			return true
		})
	}
}

// Registered reports whether any session has registered the topic.
func (t *Topic) Registered() bool { return t.listings.Len() > 0 }

func usageRecords(t *Topic) (records []*fsmpb.SnapshotUsage) {
	position := uint32(0)
	t.channels.Scan(func(_ string, c channel) bool {
		if c.usage != nil {
			rec := &fsmpb.SnapshotUsage{Channel: position, Released: c.usage.released, AbandonedBy: c.usage.abandonedBy}
			for _, h := range c.usage.absent {
				rec.Absent = append(rec.Absent, h.nsqd)
				rec.AbsentSince = append(rec.AbsentSince, h.since)
			}
			records = append(records, rec)
		}
		position++
		return true
	})
	return records
}

// addUsages restores the expiry state of the channels of t. t must already have its channels, and topic is its snapshot
// record. Only a channel that can expire has a usage record, which names the channel by its position in topic.Channels.
//
// The trailer, which is read later, states which expiry rule applies. addUsages therefore only sets needsLifeCycle and
// needsAbandonment, and addLifeCycle compares them with the trailer.
func (r *restorer) addUsages(t *Topic, topic *fsmpb.SnapshotTopic) error {
	for i, rec := range topic.GetUsages() {
		inRange := int64(rec.GetChannel()) < int64(len(topic.Channels))
		inOrder := i == 0 || rec.GetChannel() > topic.Usages[i-1].GetChannel()
		if !inRange || !inOrder {
			return errors.New("the usage of a channel is out of range or out of order")
		}
		// Absent is the sorted list of the channel's absent holders. AbsentSince has one log index for each of them.
		if n := len(rec.GetAbsent()); n > maxAbsentHolders || n != len(rec.GetAbsentSince()) || !ascending(rec.GetAbsent()) {
			return errors.New("the absent holders of a channel are too many, incomplete or out of order")
		}

		c, _ := t.channels.Get(topic.Channels[rec.GetChannel()])
		n := queue{t.name, c.name}
		c.usage = &usage{released: rec.GetReleased(), abandonedBy: rec.GetAbandonedBy()}
		r.needsAbandonment = r.needsAbandonment || c.usage.abandoned()
		for j, nsqd := range rec.GetAbsent() {
			h := absentHolder{nsqd, rec.AbsentSince[j]}
			c.usage.absent = append(c.usage.absent, h)
			r.absent.Set(absentKey(nsqd, n), n)
			r.facts += h.fact(n)
		}
		t.channels.Set(restored, c.name, c)
		r.facts += c.usage.fact(n)
		r.needsLifeCycle = true // no channel can expire before EnableLifeCycle
	}
	return nil
}
