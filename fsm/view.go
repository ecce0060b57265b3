package fsm

import (
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/fsm/fsmpb"
)

// A View is the registry at one index. It is immutable, including all data reachable from it,
// so any goroutine may keep and read it indefinitely. Callers must not modify the slices and
// messages that it returns.
//
// The cost of each query is proportional to the size of its result.
type View struct {
	state
}

// Counts holds the number of objects of each kind in a registry.
type Counts struct {
	Topics        int
	Channels      int // known channels of all topics
	Producers     int
	Sessions      int
	Registrations int // topic and channel registrations of all sessions; REGISTER t c adds two
	Tombstones    int
}

// Index returns the index of the last entry applied.
func (v *View) Index() uint64 { return v.index }

// Term returns the term of the last applied entry whose term is known. Raft does not provide
// the term of a configuration entry.
func (v *View) Term() uint64 { return v.term }

// Hash returns a hash of the state, excluding the index and the term. Equal states have equal
// hashes, regardless of their history.
func (v *View) Hash() uint64 { return mix(v.facts) }

// Counts returns the number of objects of each kind.
func (v *View) Counts() Counts { return v.counts }

// TopicsChanged returns the index at which the set of topic names last changed.
func (v *View) TopicsChanged() uint64 { return v.topicsChanged }

// NodesChanged returns the index at which the producers, their descriptions,
// topics, tombstones, activity or state last changed. After a Restore it is that of
// the snapshot.
func (v *View) NodesChanged() uint64 { return v.nodesChanged }

// Topic returns the topic of that name, or nil if it is not known.
func (v *View) Topic(name string) *Topic {
	if t, known := v.topics.Get(name); known && !t.dormant {
		return t
	}
	return nil
}

// TopicNames returns the names of all topics, sorted. It is computed once per
// change of the set, and shared.
func (v *View) TopicNames() []string {
	v.names.once.Do(func() {
		v.names.names = slices.DeleteFunc(v.topics.Keys(), func(name string) bool { return ephemeral(name) && v.Topic(name) == nil })
	})
	return v.names.names
}

// TopicsWithDormant yields all topics in name order, including those that only TopicOrDormant returns.
func (v *View) TopicsWithDormant() iter.Seq[*Topic] {
	return func(yield func(*Topic) bool) {
		v.topics.Scan(func(_ string, t *Topic) bool { return yield(t) })
	}
}

// Holds reports whether the session has registered the channel, or the topic if channel is
// empty.
func (v *View) Holds(id SessionID, topic, channel string) bool {
	s := v.session(id)
	if s == nil || !s.topics.Contains(topic) {
		return false
	}
	if channel == "" {
		return true
	}
	t, _ := v.topics.Get(topic)
	l, _ := t.listings.Get(s.producer)
	return containsSorted(l.holdings[l.find(&id)].channels, channel)
}

// HasSetAside reports whether the session has a set-aside registration of the channel, which SetActive
// would restore. If channel is empty, the topic and each of its channels count.
func (v *View) HasSetAside(id SessionID, topic, channel string) bool {
	s := v.session(id)
	if s == nil {
		return false
	}
	names := s.aside.of(topic)
	return len(names) > 0 && (channel == "" || containsSorted(names, channel))
}

// A Topic is a topic at one index. Like a View, it never changes.
type Topic struct {
	owner      uint64
	name       string
	changed    uint64
	dormant    bool                   // ephemeral, not registered, and kept only for its durable channels
	channels   tree[string, channel]  // by name
	listings   tree[string, *listing] // by ProducerID
	tombstones tree[string, int64]    // by ProducerID, of listed producers only
	cache      *queryCache
}

// A queryCache caches the query results of a topic, each computed at most once. Copies of a Topic
// share it until a change invalidates it.
type queryCache struct {
	producersOnce sync.Once
	producers     []TopicProducer
	channelsOnce  sync.Once
	channels      []string
	memo          atomic.Pointer[any]
}

// Name returns the topic's name.
func (t *Topic) Name() string { return t.name }

// Changed returns the index at which the result of Channels or Producers last changed. After a
// Restore it is the snapshot's index.
func (t *Topic) Changed() uint64 { return t.changed }

// Channels returns the names of the topic's channels, sorted. It is computed
// once per change, and shared.
func (t *Topic) Channels() []string {
	t.cache.channelsOnce.Do(func() { t.cache.channels = t.channels.Keys() })
	return t.cache.channels
}

// A TopicProducer describes a producer with respect to one topic.
type TopicProducer struct {
	ID           string          // its ProducerID
	Info         *fsmpb.Producer // as its newest session described it
	Active       bool            // any of its sessions that registered the topic is active
	TombstonedAt time.Time       // time of its tombstone for the topic; zero if there is none
}

// Producers returns the producers that have registered the topic, sorted by ID. It includes
// inactive and tombstoned producers, because hiding them depends on the caller's clock. The
// result is computed once per change and shared.
func (t *Topic) Producers() []TopicProducer {
	t.cache.producersOnce.Do(func() {
		producers := make([]TopicProducer, 0, t.listings.Len())
		t.listings.Scan(func(id string, l *listing) bool {
			producers = append(producers, TopicProducer{
				ID:           id,
				Info:         l.info,
				Active:       l.active(),
				TombstonedAt: t.tombstonedAt(id),
			})
			return true
		})
		t.cache.producers = producers
	})
	return t.cache.producers
}

// tombstonedAt returns the time of a producer's tombstone; zero: none.
func (t *Topic) tombstonedAt(producer string) time.Time {
	if at, set := t.tombstones.Get(producer); set {
		return time.Unix(0, at)
	}
	return time.Time{}
}

// Registrations yields the topic's producers under the empty channel name, and then the
// producers of each channel in name order. It omits channels without registrations.
func (t *Topic) Registrations() iter.Seq2[string, []TopicProducer] {
	return func(yield func(string, []TopicProducer) bool) {
		all := t.Producers()
		if len(all) > 0 && !yield("", all) {
			return
		}
		byChannel := make(map[string][]TopicProducer)
		for _, p := range all {
			l, _ := t.listings.Get(p.ID)
			var channels []string
			for _, h := range l.holdings {
				channels = mergeSorted(channels, h.channels)
			}
			for _, name := range channels {
				byChannel[name] = append(byChannel[name], p)
			}
		}
		t.channels.Scan(func(name string, _ channel) bool {
			return len(byChannel[name]) == 0 || yield(name, byChannel[name])
		})
	}
}

// Memo returns a slot in which a reader can cache its encoding of the topic. The registry
// never reads the slot. The slot is reset only when the result of Channels or Producers
// changes, so the cached value must depend on nothing else.
func (t *Topic) Memo() *atomic.Pointer[any] { return &t.cache.memo }

// A Producer is an nsqd that has at least one session, at one index.
type Producer struct {
	ID     string          // its ProducerID
	Info   *fsmpb.Producer // as its newest session described it
	Active bool            // any of its sessions is active
	State  string          // last reported state; empty if it accepts messages

	producer *producer
	view     *View
}

// Producers yields all producers, sorted by ID.
func (v *View) Producers() iter.Seq[*Producer] {
	return func(yield func(*Producer) bool) {
		v.producers.Scan(func(id string, p *producer) bool {
			return yield(&Producer{ID: id, Info: p.info, Active: p.active > 0, State: p.state, producer: p, view: v})
		})
	}
}

// Producer returns the producer of that ProducerID, or nil if it has no session.
func (v *View) Producer(id string) *Producer {
	p, known := v.producers.Get(id)
	if !known {
		return nil
	}
	return &Producer{ID: id, Info: p.info, Active: p.active > 0, State: p.state, producer: p, view: v}
}

// Orphaned reports whether all sessions of the producer are orphaned.
func (p *Producer) Orphaned() bool {
	return !slices.ContainsFunc(p.producer.sessions, func(id *SessionID) bool { return !p.view.orphaned(id) })
}

// Outdated reports whether an orphaned session of the same nsqd has a topic that session id
// has not registered. The nsqd has then deleted that topic without any member receiving the
// UNREGISTER.
func (v *View) Outdated(id SessionID) bool {
	own := v.session(id)
	if own == nil {
		return false
	}
	p, _ := v.producers.Get(own.producer)
	return slices.ContainsFunc(p.sessions, func(other *SessionID) bool {
		if !v.orphaned(other) {
			return false
		}
		s := v.session(*other)
		missing := false
		s.topics.Scan(func(topic string, _ struct{}) bool {
			missing = !own.topics.Contains(topic)
			return !missing
		})
		return missing && SameNsqd(own.info, s.info)
	})
}

// Namesakes returns one description for each connected nsqd that advertises this producer's
// address, in the order of connection. There are several only if different nsqds share the
// address.
func (p *Producer) Namesakes() []*fsmpb.Producer {
	var first []*session // the first session of each nsqd
	for _, id := range p.producer.sessions {
		s := p.view.session(*id)
		known := slices.ContainsFunc(first, func(other *session) bool {
			// An nsqd normally has one session with each member. Two in one incarnation therefore count as
			// two nsqds, unless their instance IDs prove otherwise.
			return SameProcess(other.info, s.info) || (SameNsqd(other.info, s.info) && !sameIncarnation(other.id, s.id))
		})
		if !known && !s.inactive && !p.view.orphaned(id) {
			first = append(first, s)
		}
	}
	namesakes := make([]*fsmpb.Producer, len(first))
	for i, s := range first {
		namesakes[i] = s.info
	}
	return namesakes
}

// Sessions returns the producer's sessions in the order in which they were opened.
func (p *Producer) Sessions() []SessionID {
	ids := make([]SessionID, len(p.producer.sessions))
	for i, id := range p.producer.sessions {
		ids[i] = *id
	}
	return ids
}

// Topics yields the topics that the producer has registered, sorted, each with
// the time of its tombstone there (zero: none).
func (p *Producer) Topics() iter.Seq2[string, time.Time] {
	return func(yield func(string, time.Time) bool) {
		for _, name := range p.view.topicsOf(p.producer) {
			var at time.Time
			if p.producer.tombstones > 0 {
				at = p.view.Topic(name).tombstonedAt(p.ID)
			}
			if !yield(name, at) {
				return
			}
		}
	}
}

// A Tombstone temporarily hides a producer from the lookups of a topic.
type Tombstone struct {
	Topic    string
	Producer string // its ProducerID
	Time     time.Time
}

// Tombstones yields all tombstones, sorted by topic, then producer.
func (v *View) Tombstones() iter.Seq[Tombstone] {
	return func(yield func(Tombstone) bool) {
		v.tombstoned.Scan(func(name string) bool {
			more := true
			v.Topic(name).tombstones.Scan(func(producer string, at int64) bool {
				more = yield(Tombstone{name, producer, time.Unix(0, at)})
				return more
			})
			return more
		})
	}
}

// A Session is one nsqd's connection to one node, at one index.
type Session struct {
	ID       SessionID
	Producer string          // its ProducerID
	Info     *fsmpb.Producer // as it described itself over this connection
	Inactive bool            // silent for longer than the inactivity timeout
	Replayed bool            // it has sent all its initial registrations
	Orphaned bool            // no process is known to hold its connection
	Topics   int             // number of registered topics
	Aside    int             // number of topics with set-aside registrations
}

// Session returns the session of that id, or nil if there is none.
func (v *View) Session(id SessionID) *Session {
	inc := v.incarnation(id.Node, id.Epoch)
	if inc == nil {
		return nil
	}
	s, ok := inc.sessions.Get(id.Serial)
	if !ok {
		return nil
	}
	return inc.view(s)
}

// Sessions yields the sessions of one incarnation of a node, by serial.
func (v *View) Sessions(node string, epoch uint64) iter.Seq[*Session] {
	return func(yield func(*Session) bool) {
		if inc := v.incarnation(node, epoch); inc != nil {
			inc.sessions.Scan(func(_ uint64, s *session) bool { return yield(inc.view(s)) })
		}
	}
}

func (inc *incarnation) view(s *session) *Session {
	return &Session{
		ID:       *s.id,
		Producer: s.producer,
		Info:     s.info,
		Inactive: s.inactive,
		Replayed: s.replayed,
		Orphaned: inc.orphaned,
		Topics:   s.topics.Len(),
		Aside:    s.aside.len(),
	}
}

// A Life describes an incarnation: one run of a member's process.
type Life struct {
	Node     string
	Epoch    uint64
	Orphaned bool
	// OrphanedAt is the index of the entry that orphaned the incarnation, and distinguishes one
	// orphaning from the next. It is 0 if the incarnation is not orphaned, or if it was restored from
	// a snapshot that did not store this index.
	OrphanedAt uint64
	Sessions   int    // number of sessions
	Sequence   uint64 // of its writer's last batch
}

// Lives returns the newest incarnation of each node that has ever written, and the
// earlier ones that still have sessions, sorted by node, then epoch.
func (v *View) Lives() []Life {
	var lives []Life
	v.nodes.Scan(func(_ string, n *node) bool {
		lives = slices.Grow(lives, len(n.incarnations))
		for _, inc := range n.incarnations {
			lives = append(lives, Life{inc.node, inc.epoch, inc.orphaned, inc.orphanedAt, inc.sessions.Len(), inc.sequence})
		}
		return true
	})
	return lives
}
