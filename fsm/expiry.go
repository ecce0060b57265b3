package fsm

import (
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"nsqraft/fsm/fsmpb"
)

// A channel that only registrations created may expire once no nsqd has it. Holdings show the
// connected nsqds that have it. An nsqd that disconnects becomes an absent holder of its channels. It
// remains one until it unregisters the channel, or completes a replay, after which its holdings are
// complete again. The proposer of ExpireChannel decides how long a channel must be unused.

// maxAbsentHolders bounds the absent holders of one channel. Beyond it, the channel never expires.
const maxAbsentHolders = 256

// A usage is the state of a channel that can expire. It is immutable.
type usage struct {
	released int64          // time of the batch that created the channel or last released it, in Unix nanoseconds
	absent   []absentHolder // sorted by nsqd
}

// An absentHolder is an nsqd that had a channel when it disconnected.
type absentHolder struct {
	nsqd  string // see HolderID
	since uint64 // index of the entry that recorded it
}

func (u *usage) find(nsqd string) (i int, found bool) {
	return slices.BinarySearchFunc(u.absent, nsqd, func(h absentHolder, nsqd string) int { return strings.Compare(h.nsqd, nsqd) })
}

// HolderID identifies an nsqd across restarts: by the ID of its data directory, or by its ProducerID
// if it sends none.
func HolderID(p *fsmpb.Producer) string {
	if id := p.GetDataId(); id != "" {
		return id
	}
	return ProducerID(p)
}

// holderIDs returns the IDs under which the session's nsqd may be an absent holder. It had no data
// ID before an upgrade from upstream NSQ.
func (s *session) holderIDs() []string { return []string{HolderID(s.info), s.producer} }

// absentKey returns the key of state.absent. The keys of one nsqd have the prefix pairKey(nsqd, "").
func absentKey(nsqd string, n queue) string { return pairKey(nsqd, pairKey(n.topic, n.channel)) }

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

// addAbsentHolder records that a disconnected nsqd has the channel, if that can expire.
func (r *Registry) addAbsentHolder(topic, channel, nsqd string) {
	u := r.usageOf(topic, channel)
	if u == nil {
		return
	}
	n, h := queue{topic, channel}, absentHolder{nsqd, r.index}
	next := &usage{released: u.released}
	switch i, found := u.find(nsqd); {
	case found:
		r.facts -= u.absent[i].fact(n)
		next.absent = slices.Clone(u.absent)
		next.absent[i] = h
	case len(u.absent) == maxAbsentHolders:
		r.pinChannel(n)
		return
	default:
		next.absent = inserted(u.absent, i, h)
		r.absent.Set(absentKey(nsqd, n), n)
	}
	r.facts += h.fact(n)
	r.setUsage(n, next)
}

// markReleased restarts the time until the channel expires, and removes the given absent holders.
func (r *Registry) markReleased(n queue, nsqds ...string) {
	u := r.usageOf(n.topic, n.channel)
	if u == nil {
		return
	}
	next := &usage{released: r.now, absent: u.absent}
	for _, nsqd := range nsqds {
		if i, found := next.find(nsqd); found {
			r.facts -= next.absent[i].fact(n)
			r.absent.Delete(absentKey(nsqd, n))
			next.absent = removed(next.absent, i)
		}
	}
	r.setUsage(n, next)
}

// recordUnregister records that the nsqd of s has deleted a channel, or all channels of the topic if
// channel is empty. It must be called before the holdings change.
func (r *Registry) recordUnregister(s *session, topic, channel string) {
	t, known := r.topics.Get(topic)
	if !known || r.lifeCycleSince == 0 || ephemeral(channel) {
		return
	}
	channels := []string{channel}
	if channel == "" {
		channels = t.channels.Keys()
	}
	holdings, ids := r.holdingsOf(s.producer, topic), s.holderIDs()
	for _, c := range channels {
		n := queue{topic, c}
		held := slices.ContainsFunc(holdings, func(h holding) bool { return h.has(c) })
		if held || slices.ContainsFunc(ids, func(id string) bool { return r.isAbsentHolder(id, n) }) {
			r.markReleased(n, ids...)
		}
	}
}

func (s *state) isAbsentHolder(nsqd string, n queue) bool {
	_, found := s.absent.Get(absentKey(nsqd, n))
	return found
}

// recordDisconnect makes the nsqd of s an absent holder of the channels that none of its other
// sessions has. It must be called before s loses its holdings.
func (r *Registry) recordDisconnect(s *session) {
	if r.lifeCycleSince == 0 {
		return
	}
	nsqd, superseded := HolderID(s.info), r.superseded(s)
	s.topics.Scan(func(topic string, _ struct{}) bool {
		var own, others []string
		for _, h := range r.holdingsOf(s.producer, topic) {
			if h.session == s.id {
				own = h.channels
			} else if HolderID(r.session(*h.session).info) == nsqd {
				others = mergeSorted(others, h.channels)
			}
		}
		for _, channel := range own {
			switch {
			case containsSorted(others, channel):
			case superseded:
				r.markReleased(queue{topic, channel})
			default:
				r.addAbsentHolder(topic, channel, nsqd)
			}
		}
		return true
	})
}

// superseded reports whether a later session of the same nsqd has replayed all its registrations, and
// is at least as current as s. A session on another live member may lag behind s.
func (r *Registry) superseded(s *session) bool {
	p, _ := r.producers.Get(s.producer)
	return slices.ContainsFunc(p.sessions[slices.Index(p.sessions, s.id)+1:], func(id *SessionID) bool {
		later := r.session(*id)
		return later.replayed && slices.Contains(later.holderIDs(), HolderID(s.info)) &&
			!r.orphaned(id) && (sameIncarnation(id, s.id) || r.orphaned(s.id))
	})
}

// recordReplay removes the nsqd of s from the absent holders, except where it was recorded at or
// after the fence: the replay may be older than that disconnect.
func (r *Registry) recordReplay(s *session, fence uint64) {
	for _, nsqd := range s.holderIDs() {
		var names []queue
		prefix := pairKey(nsqd, "")
		r.absent.Ascend(prefix, func(key string, n queue) bool {
			own := strings.HasPrefix(key, prefix)
			if own {
				names = append(names, n)
			}
			return own
		})
		for _, n := range names {
			u := r.usageOf(n.topic, n.channel)
			if i, _ := u.find(nsqd); u.absent[i].since < fence {
				r.markReleased(n, nsqd)
			}
		}
	}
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
	Absent         int // number of recorded nsqds that had it when they disconnected
	// Unused is the time at which the last nsqd released the channel, by the clock of that nsqd's
	// member. It is zero if the channel cannot expire in its current state.
	Unused time.Time
}

// UnregisteredChannels yields the durable channels that no session has registered, sorted by topic and
// channel. Its cost is proportional to the number of all channels, and at worst of all registrations.
func (v *View) UnregisteredChannels() iter.Seq[UnregisteredChannel] {
	return func(yield func(UnregisteredChannel) bool) {
		v.topics.Scan(func(topic string, t *Topic) bool {
			for _, channel := range t.unheld(slices.DeleteFunc(t.channels.Keys(), ephemeral)) {
				c, _ := t.channels.Get(channel)
				found := UnregisteredChannel{Topic: topic, Channel: channel, Declared: c.declared > 0, Paused: v.paused.Contains(pairKey(topic, channel))}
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
			rec := &fsmpb.SnapshotUsage{Channel: position, Released: c.usage.released}
			for _, h := range c.usage.absent {
				rec.Absent, rec.AbsentSince = append(rec.Absent, h.nsqd), append(rec.AbsentSince, h.since)
			}
			records = append(records, rec)
		}
		position++
		return true
	})
	return records
}

// addUsages restores the usages of the channels of t.
func (b *restorer) addUsages(t *Topic, topic *fsmpb.SnapshotTopic) error {
	for i, rec := range topic.GetUsages() {
		if int64(rec.GetChannel()) >= int64(len(topic.Channels)) || i > 0 && rec.GetChannel() <= topic.Usages[i-1].GetChannel() {
			return errors.New("the usage of a channel is out of range or out of order")
		}
		if n := len(rec.GetAbsent()); n > maxAbsentHolders || n != len(rec.GetAbsentSince()) || !ascending(rec.GetAbsent()) {
			return errors.New("the absent holders of a channel are too many, incomplete or out of order")
		}
		c, _ := t.channels.Get(topic.Channels[rec.GetChannel()])
		n := queue{t.name, c.name}
		c.usage = &usage{released: rec.GetReleased()}
		for j, nsqd := range rec.GetAbsent() {
			h := absentHolder{nsqd, rec.AbsentSince[j]}
			c.usage.absent = append(c.usage.absent, h)
			b.absent.Set(absentKey(nsqd, n), n)
			b.facts += h.fact(n)
		}
		t.channels.Set(restored, c.name, c)
		b.facts += c.usage.fact(n)
		b.needsLifeCycle = true
	}
	return nil
}
