package fsm

import (
	"slices"
	"strconv"
	"strings"

	"nsqraft/fsm/fsmpb"
)

// This file records which sessions have registered which topics and channels.
//
// An nsqd has a session with each member, and registers the same names on all of them. A lookup must list
// it once, and for as long as any of those sessions has the topic. A Topic therefore has one listing for
// each producer, and a listing has one holding for each session that has registered the topic.
//
// Every mutation keeps these invariants:
//
//   - A session has a holding in a topic exactly if session.topics contains that topic.
//   - Each channel of a holding is a channel of its topic.
//   - Only a producer with a listing has a tombstone in a topic.
//   - A durable name outlives its registrations. An ephemeral name is removed with its last registration,
//     except that a topic with durable channels can become dormant; see lifecycle.go.
//   - A change to the result of Topic.Channels or Topic.Producers calls invalidateQueries.
//
// A published Topic is immutable, so a change first replaces it with an owned copy (see state). The earlier
// pointer is then out of date. Methods that may make such a copy return the current version.

// ephemeralSuffix marks topics and channels that are deleted with their last registration, as
// in upstream NSQ.
const ephemeralSuffix = "#ephemeral"

func ephemeral(name string) bool { return strings.HasSuffix(name, ephemeralSuffix) }

// A channel is a known channel of a topic.
type channel struct {
	name     string // its holdings share this string's memory
	holders  int    // number of holdings that contain it; counted only if it is ephemeral
	declared uint64 // see Topic.Declared
	usage    *usage // nil if the channel never expires
}

// A listing holds the registrations of all sessions of one producer for one topic. It has at
// least one holding.
type listing struct {
	owner    uint64
	info     *fsmpb.Producer // copy of producer.info
	holdings []holding       // sorted by session
}

// A holding is one session's registration of a topic and of some of its channels.
type holding struct {
	session  *SessionID
	inactive bool     // copy of session.inactive
	channels []string // sorted; never written to, only replaced
}

// find returns the position of the session's holding, or -1.
func (l *listing) find(id *SessionID) int {
	return slices.IndexFunc(l.holdings, func(h holding) bool { return *h.session == *id })
}

// active reports whether any of the listing's sessions is active.
func (l *listing) active() bool {
	return slices.ContainsFunc(l.holdings, func(h holding) bool { return !h.inactive })
}

// mutableTopic returns an owned copy of the topic, which must exist.
func (r *Registry) mutableTopic(name string) *Topic {
	t, _ := r.topics.Get(name)
	return r.ownTopic(t)
}

// ownTopic returns an owned copy of t, which must be the current version of its topic.
func (r *Registry) ownTopic(t *Topic) *Topic {
	if t.owner == r.index {
		return t
	}
	c := *t
	c.owner = r.index
	r.topics.Set(r.index, c.name, &c)
	return &c
}

// mutableListing returns an owned copy of the producer's listing in t. t must be owned, and
// the listing must exist.
func (r *Registry) mutableListing(t *Topic, producer string) *listing {
	l, _ := t.listings.Get(producer)
	if l.owner == r.index {
		return l
	}
	l = &listing{owner: r.index, info: l.info, holdings: slices.Clone(l.holdings)}
	t.listings.Set(r.index, producer, l)
	return l
}

// invalidateQueries invalidates the cached query results of t and updates its change index. t must
// be owned.
func (r *Registry) invalidateQueries(t *Topic) {
	if t.changed != r.index {
		t.changed = r.index
		t.cache = new(queryCache)
	}
}

// newTopic returns an empty topic that no batch owns.
func newTopic(name string, changed uint64) *Topic {
	return &Topic{name: name, changed: changed, cache: new(queryCache)}
}

// createTopic returns the current version of the topic, which need not be owned. It creates the topic if
// necessary, and revives a dormant one with its channels.
func (r *Registry) createTopic(name string) *Topic {
	if t, known := r.topics.Get(name); known {
		if t.dormant {
			t = r.ownTopic(t)
			r.setDormant(t, false)
		}
		return t
	}
	t := newTopic(name, r.index)
	t.owner = r.index
	r.topics.Set(r.index, name, t)
	r.facts += topicFact(name)
	r.counts.Topics++
	r.topicSetChanged()
	return t
}

// topicSetChanged invalidates the cached result of View.TopicNames and updates its change index.
func (r *Registry) topicSetChanged() {
	r.names = new(nameList)
	r.topicsChanged = r.index
}

// createChannel creates a channel of t, unless it exists or name is empty. Like addHolding and
// addHeldChannel, it requires the current version of the topic, and returns the new one.
func (r *Registry) createChannel(t *Topic, name string) *Topic {
	if name == "" || t.channels.Contains(name) {
		return t
	}
	t = r.ownTopic(t)
	c := channel{name: name}
	if r.lifeCycleSince > 0 && !ephemeral(name) {
		// The channel can expire unless it is declared later; see expiry.go.
		c.usage = &usage{released: r.now}
	}
	t.channels.Set(r.index, name, c)
	r.facts += channelFact(t.name, name) + c.usage.fact(queue{t.name, name})
	r.counts.Channels++
	r.invalidateQueries(t)
	r.forgetDeletion(t.name, name) // a channel is never both known and recently deleted
	r.settingsChanged(t.name, name)
	return t
}

// deleteTopic removes a topic and all its registrations. The sessions remain and may register
// it again.
func (r *Registry) deleteTopic(name string) Result {
	r.recordDeleted(queue{topic: name}) // even for an unknown topic, whose REGISTER may still be pending
	if _, known := r.topics.Get(name); !known {
		return ResultOK
	}
	t := r.mutableTopic(name)
	t.listings.Scan(func(producer string, l *listing) bool {
		for _, h := range l.holdings {
			r.retractHolding(t, h)
			r.mutableSession(h.session).topics.Delete(r.index, name)
		}
		r.dropTombstone(t, producer)
		r.nodesChanged = r.index
		return true
	})
	r.dropTopic(t)
	return ResultOK
}

// dropTopic removes a topic whose registrations have already been removed. t must be owned.
func (r *Registry) dropTopic(t *Topic) {
	r.setDormant(t, false) // so that the hash and the count below are those of an ordinary topic
	r.forgetPaused(t.name, "")
	t.channels.Scan(func(name string, c channel) bool {
		r.forgetUsage(queue{t.name, name}, c.usage)
		r.forgetPaused(t.name, name)
		r.facts -= channelFact(t.name, name)
		r.counts.Channels--
		return true
	})
	r.topics.Delete(r.index, t.name)
	r.settingsChanged(t.name, "")
	r.facts -= topicFact(t.name)
	r.counts.Topics--
	r.topicSetChanged()
}

// dropChannel removes a channel from t. t must be owned, and no holding may contain the
// channel.
func (r *Registry) dropChannel(t *Topic, name string) {
	r.forgetPaused(t.name, name)
	c, _ := t.channels.Delete(r.index, name)
	r.forgetUsage(queue{t.name, name}, c.usage)
	r.settingsChanged(t.name, name)
	r.facts -= channelFact(t.name, name)
	r.counts.Channels--
	r.invalidateQueries(t)
}

// register applies a REGISTER. It creates the topic and the channel if necessary, and adds them to the
// session's holding. Each step skips what already exists, so a repeated command changes nothing.
//
// It returns ResultNoSession if the session has ended, and ResultStale if the command could undo a
// deletion. In both cases the registry is unchanged.
func (r *Registry) register(b *fsmpb.Batch, m *fsmpb.Register) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	if r.fencedOut(m.GetTopic(), m.GetChannel(), m.GetFence()) {
		return ResultStale
	}

	t := r.createTopic(m.GetTopic())
	t = r.createChannel(t, m.GetChannel())
	t = r.addHolding(t, s)
	if m.GetChannel() != "" {
		r.addHeldChannel(t, m.GetChannel(), s)
	}

	// A registration is never both held and set aside (see aside.go). Registering a channel also registers
	// its topic, so both records are dropped.
	if s.aside.len() > 0 {
		r.dropAside(s.id, m.GetTopic(), "")
		r.dropAside(s.id, m.GetTopic(), m.GetChannel())
	}
	return ResultOK
}

// addHolding adds a holding of t for the session, unless it has one.
func (r *Registry) addHolding(t *Topic, s *session) *Topic {
	l, listed := t.listings.Get(s.producer)
	if listed && l.find(s.id) >= 0 {
		return t
	}
	t = r.ownTopic(t)
	r.mutableSession(s.id).topics.Set(r.index, t.name, struct{}{})

	h := holding{session: s.id, inactive: s.inactive}
	if listed {
		// Another session already lists the producer. Lookups change only if this one makes it active.
		wasActive := l.active()
		i, _ := slices.BinarySearchFunc(l.holdings, *s.id, func(h holding, id SessionID) int {
			return h.session.compare(id)
		})
		l = &listing{owner: r.index, info: l.info, holdings: inserted(l.holdings, i, h)}
		t.listings.Set(r.index, s.producer, l)
		if l.active() != wasActive {
			r.invalidateQueries(t)
		}
	} else {
		if !t.Registered() {
			r.restartExpiry(t) // no consumer could subscribe while no nsqd had the topic
		}
		p, _ := r.producers.Get(s.producer)
		t.listings.Set(r.index, p.id, &listing{owner: r.index, info: p.info, holdings: []holding{h}})
		r.invalidateQueries(t)
		r.nodesChanged = r.index
	}
	r.facts += registrationFact(t.name, "", s.id)
	r.counts.Registrations++
	return t
}

// addHeldChannel adds a channel of t to the session's holding. Both must exist.
func (r *Registry) addHeldChannel(t *Topic, name string, s *session) *Topic {
	l, _ := t.listings.Get(s.producer)
	i := l.find(s.id)
	if containsSorted(l.holdings[i].channels, name) {
		return t
	}
	t = r.ownTopic(t)
	h := &r.mutableListing(t, s.producer).holdings[i]
	c, _ := t.channels.Get(name)
	if ephemeral(name) { // retractChannel removes the channel with its last holder
		c.holders++
		t.channels.Set(r.index, c.name, c)
	}
	if c.usage.abandoned() {
		r.cancelExpiry(queue{t.name, name})
	}
	if r.deletedAt(t.name, name) > 0 { // its holders decide whether nsqds copy it
		r.settingsChanged(t.name, name)
	}
	h.channels = insertSorted(h.channels, c.name)
	r.facts += registrationFact(t.name, name, s.id)
	r.counts.Registrations++
	return t
}

// unregister removes a channel, or the topic and all its channels, from the session's holding.
// It does the same for the producer's orphaned sessions, which can no longer receive the
// nsqd's UNREGISTER.
func (r *Registry) unregister(b *fsmpb.Batch, m *fsmpb.Unregister) Result {
	s := r.batchSession(b, m.GetSession())
	if s == nil {
		return ResultNoSession
	}
	r.dropAllAside(s.id, m.GetTopic(), m.GetChannel())
	r.recordUnregister(s, m.GetTopic(), m.GetChannel())

	// release changes the holdings, so the loop and reviewAbandonment use a copy of their earlier state.
	holdings := r.holdingsOf(s.producer, m.GetTopic())
	for _, h := range holdings {
		if h.session == s.id || r.orphaned(h.session) {
			r.release(m.GetTopic(), m.GetChannel(), s.producer, h)
		}
	}
	r.reviewAbandonment(s.producer, queue{m.GetTopic(), m.GetChannel()}, holdings)
	return ResultOK
}

// holdingsOf returns a copy of the producer's holdings of topic.
func (r *Registry) holdingsOf(producer, topic string) []holding {
	t, known := r.topics.Get(topic)
	if !known {
		return nil
	}
	l, listed := t.listings.Get(producer)
	if !listed {
		return nil
	}
	return slices.Clone(l.holdings)
}

// release removes a channel from the producer's holding h, or the whole holding if name is
// empty.
func (r *Registry) release(topic, name, producer string, h holding) {
	if name != "" {
		r.dropChannelOf(topic, name, producer, h)
		return
	}
	r.mutableSession(h.session).topics.Delete(r.index, topic)
	r.dropHolding(topic, producer, h.session)
}

// dropChannelOf removes a channel from the producer's holding h, if h contains it.
func (r *Registry) dropChannelOf(topic, name, producer string, h holding) {
	if !containsSorted(h.channels, name) {
		return
	}
	t := r.mutableTopic(topic)
	l := r.mutableListing(t, producer)
	own := &l.holdings[l.find(h.session)]
	own.channels = removeSorted(own.channels, name)
	r.retractChannel(t, name, h.session)
}

// dropHolding removes a session's holding of a topic. It also removes the producer's
// tombstone, ephemeral channels and an ephemeral topic if this was their last holding. The
// caller must update session.topics.
func (r *Registry) dropHolding(topic, producer string, id *SessionID) {
	t := r.mutableTopic(topic)
	l, _ := t.listings.Get(producer)
	i := l.find(id)
	r.retractHolding(t, l.holdings[i])

	if len(l.holdings) == 1 {
		// This was the producer's last holding, so it leaves the topic.
		t.listings.Delete(r.index, producer)
		r.dropTombstone(t, producer)
		r.nodesChanged = r.index
		r.invalidateQueries(t)
	} else {
		// The producer stays listed. Lookups change only if it has lost its last active holding.
		rest := &listing{owner: r.index, info: l.info, holdings: removed(l.holdings, i)}
		t.listings.Set(r.index, producer, rest)
		if rest.active() != l.active() {
			r.invalidateQueries(t)
		}
	}
	if t.listings.Len() == 0 && ephemeral(t.name) {
		r.retireTopic(t)
	}
}

// retractHolding subtracts the registrations of h from the counts and the hash. t must be
// owned.
func (r *Registry) retractHolding(t *Topic, h holding) {
	for _, name := range h.channels {
		r.retractChannel(t, name, h.session)
	}
	r.facts -= registrationFact(t.name, "", h.session)
	r.counts.Registrations--
}

// retractChannel subtracts one registration of a channel from the counts and the hash. It
// deletes an ephemeral channel with its last registration. t must be owned.
func (r *Registry) retractChannel(t *Topic, name string, id *SessionID) {
	r.facts -= registrationFact(t.name, name, id)
	r.counts.Registrations--
	if !ephemeral(name) {
		return
	}
	c, _ := t.channels.Get(name)
	c.holders--
	t.channels.Set(r.index, c.name, c)
	if c.holders == 0 {
		r.dropChannel(t, name)
	}
}

// setTombstones tombstones the topic's producers at the address m.Node, with the batch's
// timestamp.
func (r *Registry) setTombstones(b *fsmpb.Batch, m *fsmpb.Tombstone) Result {
	t, known := r.topics.Get(m.GetTopic())
	if !known {
		return ResultOK
	}
	var hidden []string
	t.listings.Scan(func(producer string, l *listing) bool {
		if nodeAddress(l.info) == m.GetNode() {
			hidden = append(hidden, producer)
		}
		return true
	})
	for _, producer := range hidden {
		r.setTombstone(t.name, producer, b.GetTime())
	}
	return ResultOK
}

// nodeAddress returns broadcast_address:http_port, which identifies an nsqd in a tombstone
// request.
func nodeAddress(p *fsmpb.Producer) string {
	return p.GetBroadcastAddress() + ":" + strconv.FormatUint(uint64(p.GetHttpPort()), 10)
}

// setTombstone sets or replaces the tombstone of a producer, which must have a listing in the topic.
func (r *Registry) setTombstone(topic, producer string, time int64) {
	t, _ := r.topics.Get(topic)
	if before, set := t.tombstones.Get(producer); set && before == time {
		return
	}
	t = r.mutableTopic(topic)
	r.dropTombstone(t, producer)
	p := r.mutableProducer(producer)
	p.tombstones++
	t.tombstones.Set(r.index, p.id, time)
	r.tombstoned.Insert(t.name)
	r.facts += tombstoneFact(topic, producer, time)
	r.counts.Tombstones++
	r.nodesChanged = r.index
	r.invalidateQueries(t)
}

// clearTombstone drops one tombstone, unless it has been set again since.
func (r *Registry) clearTombstone(m *fsmpb.ClearTombstone) Result {
	t, known := r.topics.Get(m.GetTopic())
	if !known {
		return ResultOK
	}
	if time, set := t.tombstones.Get(m.GetProducer()); set && time == m.GetTime() {
		r.dropTombstone(r.mutableTopic(t.name), m.GetProducer())
	}
	return ResultOK
}

// dropTombstone removes the producer's tombstone from t, if there is one. t must be owned.
func (r *Registry) dropTombstone(t *Topic, producer string) {
	time, set := t.tombstones.Delete(r.index, producer)
	if !set {
		return
	}
	r.mutableProducer(producer).tombstones--
	if t.tombstones.Len() == 0 {
		r.tombstoned.Delete(t.name)
	}
	r.facts -= tombstoneFact(t.name, producer, time)
	r.counts.Tombstones--
	r.nodesChanged = r.index
	r.invalidateQueries(t)
}
