package lookup

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/wire"
)

const (
	// minHold is how long a new topic without any answer waits for retries, counted from the start
	// of the outage. It exceeds upstream's default request timeout.
	minHold = 7 * time.Second
	// shortHold bounds the wait for an answer that is unlikely to add a channel.
	shortHold = time.Second
	// queryWait bounds Subscription.AwaitFirstQuery, so that a hung nsqlookupd does not stall a publisher.
	queryWait = 250 * time.Millisecond
	// applyRetry is the delay after a topic has failed to create a channel.
	applyRetry = time.Second
)

// A source is one nsqlookupd as a provider of settings. topics.mu guards its fields.
type source struct {
	address        string          // read-only
	fallback       bool            // read-only; it belongs to a fallback link
	retry          chan struct{}   // holds one element if a new topic needs an attempt without the backoff
	wake           chan struct{}   // holds one element if topics are queued
	urgent, queued map[string]bool // topics to ask about or to remove; new topics are urgent
	followed       map[string]bool // topics that the stream follows; nil without a stream
	swept          string          // the last topic of the previous sweep

	identified bool   // it has answered IDENTIFY at least once
	failing    bool   // its last attempt failed
	starting   bool   // its stream is that of a member that is not ready
	cluster    string // "": unknown

	failingSince time.Time // valid while failing
	missed       uint64    // the value of topics.created at its last failure
	connection   uint64    // see answer.connection
	connected    time.Time // when connection last changed
}

func newSource(address string) *source {
	return &source{address: address, retry: make(chan struct{}, 1), wake: make(chan struct{}, 1),
		urgent: make(map[string]bool), queued: make(map[string]bool)}
}

// interrupt records that the nsqlookupd may have restarted.
func (src *source) interrupt() { src.connection, src.connected = src.connection+1, time.Now() }

func (src *source) ask(topic string, urgent bool) {
	if urgent {
		delete(src.queued, topic)
		src.urgent[topic] = true
	} else if !src.urgent[topic] {
		src.queued[topic] = true
	}
	signal(src.wake)
}

// A question is a request for the settings of one topic.
type question struct {
	sub   *Subscription
	mark  mark
	first bool // the topic has had no answer yet
}

type deletedTopic struct {
	name     string
	channels []string
}

// topics connects all Subscriptions to all sources.
type topics struct {
	log  hclog.Logger
	mode ChannelMode
	hold time.Duration // limit of a hold while a request is in flight
	wake chan struct{} // holds one element if Subscriptions are due

	mu         sync.Mutex
	configured bool // there are sources, or Open will add them
	sources    []*source
	addresses  []string // of the sources
	created    uint64   // counts the new topics
	all        map[string]*Subscription
	waiting    map[*Subscription]bool // collecting their first answers, to apply them together
	due        map[*Subscription]bool // to be examined by run
	deleted    []deletedTopic         // oldest first
}

func newTopics(c Config, log hclog.Logger) *topics {
	return &topics{
		log: log, mode: c.Channels, hold: max(minHold, c.RequestTimeout), wake: make(chan struct{}, 1), configured: len(c.Addresses) > 0,
		all: make(map[string]*Subscription), waiting: make(map[*Subscription]bool), due: make(map[*Subscription]bool),
	}
}

func (t *topics) add(name string, topic Topic, state State, isNew bool) (s *Subscription, held bool) {
	s = &Subscription{
		topics: t, name: name, topic: topic, reconciler: newReconciler(state, t.mode),
		heard: make(map[*source]bool), queried: make(chan struct{}),
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.all[name] = s
	if isNew {
		t.created++
		s.number = t.created
	}
	if i := slices.IndexFunc(t.deleted, func(d deletedTopic) bool { return d.name == name }); i >= 0 {
		s.reconciler.former = t.deleted[i].channels
		t.deleted = slices.Delete(t.deleted, i, i+1)
	}

	if t.configured {
		t.waiting[s], s.held = true, state.Phase != phaseAdopting
		t.schedule(s)
	} else {
		s.endFirstQuery()
	}

	for _, src := range t.sources {
		src.ask(name, true)
		if isNew && src.failing {
			signal(src.retry)
		}
	}
	return s, s.held
}

// setSources replaces the sources. A new one is asked about all topics.
func (t *topics) setSources(sources []*source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.addresses = nil
	for _, src := range sources {
		t.addresses = append(t.addresses, src.address)
		if !slices.Contains(t.sources, src) {
			t.askAll(src)
		}
	}

	for _, src := range t.sources {
		if !slices.Contains(sources, src) {
			for _, s := range t.all {
				delete(s.heard, src)
				delete(s.stored, src)
				if len(s.reconciler.copies) > 0 { // src may have been the last to list one
					t.confirm(s)
				}
			}
		}
	}

	if t.configured != (len(sources) > 0) {
		for _, s := range t.all {
			s.topic.StateChanged()
		}
	}
	t.sources, t.configured = sources, len(sources) > 0
	t.scheduleWaiting()
}

// askAll queues every topic. mu is held.
func (t *topics) askAll(src *source) {
	for name, s := range t.all {
		src.ask(name, s.reconciler.phase == phaseNew)
	}
}

// disconnected records that the registration connection to src has ended.
func (t *topics) disconnected(src *source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	src.interrupt()
}

// identified records that the HTTP address of src is known, and that it is about to be asked.
func (t *topics) identified(src *source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	src.interrupt()
	if !src.identified {
		src.identified, src.failing = true, false
	}
}

// streaming records that src has a new connection, which follows no topic yet.
func (t *topics) streaming(src *source, starting bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	src.followed, src.starting = make(map[string]bool), starting
	t.askAll(src)
}

// failed records that src cannot answer at present.
func (t *topics) failed(src *source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	src.followed, src.starting = nil, false
	if !src.failing || src.missed < t.created {
		t.scheduleWaiting()
	}
	if !src.failing {
		src.failing, src.failingSince = true, time.Now()
	}
	src.missed = t.created
}

// take dequeues up to limit topics: questions, and topics that the stream must stop following.
func (t *topics) take(src *source, limit int) (questions []question, removed []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, queue := range []map[string]bool{src.urgent, src.queued} {
		for name := range queue {
			if len(questions)+len(removed) == limit {
				signal(src.wake)
				return questions, removed
			}
			delete(queue, name)
			s := t.all[name]
			if s == nil {
				delete(src.followed, name)
				removed = append(removed, name)
				continue
			}
			questions = append(questions, question{s, s.reconciler.mark(src.cluster), s.reconciler.phase == phaseNew})
			if src.followed != nil {
				src.followed[name] = true
			}
		}
	}
	return questions, removed
}

// askAgain queues a question that has failed.
func (t *topics) askAgain(src *source, q question) {
	t.mu.Lock()
	defer t.mu.Unlock()
	src.ask(q.sub.name, q.first)
}

// sweep queues the next topics in rotation.
func (t *topics) sweep(src *source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	names := slices.Sorted(maps.Keys(t.all))
	start, found := slices.BinarySearch(names, src.swept)
	if found {
		start++
	}
	for i := range min(sweepSize, len(names)) {
		src.swept = names[(start+i)%len(names)]
		src.ask(src.swept, false)
	}
}

// confirm asks the streams about s again, to order their events after a local change. mu is held.
func (t *topics) confirm(s *Subscription) {
	for _, src := range t.sources {
		if src.followed[s.name] {
			src.ask(s.name, false)
		}
	}
}

// reconfirm queues the topics that still need a consistent answer.
func (t *topics) reconfirm(src *source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for name, s := range t.all {
		if s.reconciler.unconfirmed(src.address, src.cluster) {
			src.ask(name, false)
		}
	}
}

// received takes an event from src. q is the question that it answers, or zero. With untrusted, its
// pauses are ignored.
func (t *topics) received(src *source, e wire.SubscriptionEvent, q question, untrusted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	src.failing, src.cluster = false, e.Cluster
	if e.Topic == nil {
		return
	}
	s := t.all[e.Topic.Name]
	if s == nil || (s != q.sub && !s.heard[src] && !src.starting) {
		return // meant for a deleted topic of the same name
	}

	e.Topic.Channels = slices.DeleteFunc(e.Topic.Channels, func(c wire.ChannelSettings) bool {
		return !wire.ValidChannel(c.Name) || wire.Ephemeral(c.Name)
	})
	a := answer{SubscriptionEvent: e, address: src.address, connection: src.connection,
		settled: time.Since(src.connected) >= settleTime, initial: s.number > src.missed, untrusted: untrusted}

	if src.starting {
		if s.stored == nil {
			s.stored = make(map[*source]answer)
		}
		s.stored[src] = a
		t.schedule(s)
		return
	}

	delete(s.stored, src)
	s.heard[src] = true
	if s == q.sub {
		s.reconciler.answered(q.mark)
	}
	if e.Consistent {
		s.reconciler.confirmed(e.Cluster, e.Index, q.mark)
		s.topic.StateChanged()
	}

	a.Consistent = e.Consistent || (!e.Requested && s.answers[src].Consistent) // it is newer still
	if s.answers == nil {
		s.answers = make(map[*source]answer)
	}
	s.answers[src] = a
	t.schedule(s)
}

// schedule makes run examine s. mu is held.
func (t *topics) schedule(s *Subscription) {
	t.due[s] = true
	signal(t.wake)
}

func (t *topics) scheduleWaiting() {
	for s := range t.waiting {
		t.schedule(s)
	}
}

// scheduleAfter is schedule with a delay. mu is held.
func (t *topics) scheduleAfter(s *Subscription, delay time.Duration) {
	s.timer = time.AfterFunc(delay, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.schedule(s)
	})
}

// run applies answers to the topics until ctx ends.
func (t *topics) run(ctx context.Context) {
	for ctx.Err() == nil {
		t.mu.Lock()
		due := t.due
		t.due = make(map[*Subscription]bool)
		t.mu.Unlock()
		for s := range due {
			if ctx.Err() == nil && t.ready(s) {
				t.apply(s)
			}
		}
		select {
		case <-t.wake:
		case <-ctx.Done():
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.all {
		s.stopTimer()
	}
}

// ready reports whether the answers for s are to be applied now.
func (t *topics) ready(s *Subscription) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s.stopTimer()
	if t.waiting[s] {
		if s.since.IsZero() { // not in add: loading the other topics may take long
			s.since = time.Now()
		}
		limit, querying := t.waitLimit(s)
		if left := limit - time.Since(s.since); left > 0 {
			if !querying {
				s.endFirstQuery()
			}
			t.scheduleAfter(s, left)
			return false
		}
		delete(t.waiting, s)
	}
	t.useStored(s)
	return t.all[s.name] == s
}

// useStored adds the answers of starting members to those that are applied next. It discards
// them if a ready member serves the topic, because a starting member may have been offline for
// long, or may belong to a replaced cluster. mu is held.
func (t *topics) useStored(s *Subscription) {
	stored := s.stored
	s.stored = nil
	if len(stored) == 0 || slices.ContainsFunc(t.sources, func(src *source) bool {
		return s.heard[src] && src.followed != nil && !src.starting
	}) {
		return
	}
	maps.Copy(stored, s.answers)
	s.answers = stored
}

// waitLimit returns how long s waits for its first answers, given those it has. querying reports that an
// attempt is in progress whose answer would give ordinary channels. mu is held.
func (t *topics) waitLimit(s *Subscription) (limit time.Duration, querying bool) {
	unanswered := len(s.answers) == 0 && s.reconciler.phase == phaseNew
	// A retry can only add copies. An ephemeral topic would drop the messages that exceed its memory.
	if unanswered && t.configured && t.mode != CopyNone && !wire.Ephemeral(s.name) {
		limit = minHold - t.outageAt(s.since)
	}

	for _, src := range t.sources {
		represented, consistent := false, false // by another member of its cluster
		for _, a := range s.answers {
			if src.cluster != "" && a.Cluster == src.cluster {
				represented, consistent = true, consistent || a.Consistent
			}
		}

		_, stored := s.stored[src] // does not shorten minHold: the member may soon know more
		switch {
		case unanswered && src.failing && s.number > src.missed: // it may have recovered, and add has started a retry
			limit, querying = max(limit, shortHold), true
		case s.heard[src] || stored || src.failing || consistent:
		case represented || !src.identified || s.reconciler.phase == phaseFollowing:
			limit, querying = max(limit, shortHold), true
		default:
			return t.hold, true
		}
	}
	return limit, querying
}

// outageAt returns for how long all sources had been failing at the given time. It is 0 if any of them
// has worked since. mu is held.
func (t *topics) outageAt(when time.Time) time.Duration {
	if len(t.sources) == 0 {
		return 0
	}
	outage := time.Duration(math.MaxInt64)
	for _, src := range t.sources {
		if src.fallback && src.cluster == "" { // it has never answered, so its attempts do not restart the outage
			continue
		}
		if !src.failing {
			return 0
		}
		outage = min(outage, when.Sub(src.failingSince))
	}
	return max(0, outage)
}

// apply updates the topic and ends its hold.
func (t *topics) apply(s *Subscription) {
	err := s.topic.Apply(s.next)
	t.mu.Lock()
	s.endFirstQuery()
	if err != nil {
		t.scheduleAfter(s, applyRetry)
	}
	release := s.held && (err == nil || time.Since(s.since) >= minHold)
	s.held = s.held && !release
	unanswered := s.reconciler.phase == phaseNew
	t.mu.Unlock()
	if err != nil {
		t.log.Error("failed to create a channel listed in the registry, retrying", "topic", s.name, "err", err)
	}
	if !release {
		return
	}
	if unanswered {
		t.log.Warn("failed to query nsqlookupd for channels to pre-create for topic " + s.name +
			" - no response; the topic starts without them")
	}
	s.topic.Release()
}
