package fsm

import (
	"slices"
	"strings"

	"nsqraft/fsm/fsmpb"
)

// This file has the expiry rule that applies between EnableLifeCycle and EnableAbandonment. Stored logs of
// version 0.6.0 depend on its exact results.
//
// A channel may expire once no nsqd has it. An nsqd that disconnects becomes an absent holder of its
// channels. It remains one until it unregisters the channel, or completes a replay.

// maxAbsentHolders bounds the absent holders of one channel. Beyond it, the channel never expires.
const maxAbsentHolders = 256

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

func (s *state) recordsAbsentHolders() bool { return s.lifeCycleSince > 0 && !s.abandonment }

// dropAbsentHolders removes the absent holders of all channels.
func (r *Registry) dropAbsentHolders() {
	for r.absent.Len() > 0 {
		_, n, _ := r.absent.Min()
		u := r.usageOf(n.topic, n.channel)
		r.pinChannel(n)
		r.setUsage(n, &usage{released: u.released})
	}
}

// addAbsentHolder records that a disconnected nsqd has the channel, if that can expire.
func (r *Registry) addAbsentHolder(topic, channel, nsqd string) {
	u := r.usageOf(topic, channel)
	if u == nil || !r.recordsAbsentHolders() {
		return
	}
	n := queue{topic, channel}
	h := absentHolder{nsqd, r.index}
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
	if !known || !r.recordsAbsentHolders() || ephemeral(channel) {
		return
	}
	channels := []string{channel}
	if channel == "" {
		channels = t.channels.Keys()
	}
	holdings := r.holdingsOf(s.producer, topic)
	ids := s.holderIDs()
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
	if !r.recordsAbsentHolders() {
		return
	}
	nsqd := HolderID(s.info)
	superseded := r.superseded(s)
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
			case containsSorted(others, channel): // the nsqd is still connected with this channel
			case superseded: // the later replay lacks the channel, so the nsqd no longer has it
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
		if !later.replayed || !slices.Contains(later.holderIDs(), HolderID(s.info)) {
			return false
		}
		return !r.orphaned(id) && (sameIncarnation(id, s.id) || r.orphaned(s.id))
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
