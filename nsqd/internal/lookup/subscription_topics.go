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

// A new topic must know its channels before it passes on a message, or a channel that the registry lists would
// miss that message. Upstream nsqd makes the first publish wait for one query, and continues without the
// channels if that query fails. Here, the topic accepts messages and holds them while it collects the first
// answers of the nsqlookupds. The hold is bounded, so that delivery also works while they are down; waitLimit
// has the rules.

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
}

func newSource(address string) *source {
	return &source{address: address, retry: make(chan struct{}, 1), wake: make(chan struct{}, 1),
		urgent: make(map[string]bool), queued: make(map[string]bool)}
}

// interrupt records that the nsqlookupd may have restarted.
func (src *source) interrupt() { src.connection++ }

// ask queues the topic for the next request, and wakes the link. An urgent topic stays urgent.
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
	mark  mark // taken when the question was dequeued
	first bool // the topic has had no answer yet
}

// A deletedTopic has the channels that a topic had, or had deleted, when it was itself deleted.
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
	addresses  []string  // of the sources
	recovered  time.Time // when an outage of all sources last ended; zero for never
	created    uint64    // counts the new topics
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

// add returns a Subscription for the topic, and asks every source about it. isNew is false for a topic that was
// loaded from disk. held reports that the topic must keep its messages until Topic.Release.
func (t *topics) add(name string, topic Topic, state State, isNew bool) (s *Subscription, held bool) {
	s = &Subscription{
		topics: t, name: name, topic: topic, reconciler: newReconciler(state, t.mode),
		heard: make(map[*source]bool), queried: make(chan struct{}), isNew: state.Phase == phaseNew,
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
		t.waiting[s] = true
		s.held = state.Phase != phaseAdopting // an adopting topic takes missing channels for deleted ones
		t.schedule(s)
	} else {
		s.endFirstQuery()
	}

	for _, src := range t.sources {
		src.ask(name, true)
		if isNew && src.failing { // upstream nsqd would query it now, and it may have recovered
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

	// Subscription.State is nil without sources, so the stored state of every topic changes.
	if t.configured != (len(sources) > 0) {
		for _, s := range t.all {
			s.topic.StateChanged()
		}
	}
	t.sources = sources
	t.configured = len(sources) > 0
	t.scheduleWaiting()
}

// Clusters returns the distinct cluster IDs that the nsqlookupds have last reported, sorted. unreachable reports that
// there are nsqlookupds, and that the last attempt to query each of them has failed.
func (c *Client) Clusters() (ids []string, unreachable bool) {
	t := c.topics
	t.mu.Lock()
	defer t.mu.Unlock()
	unreachable = len(t.sources) > 0
	for _, src := range t.sources {
		if src.cluster != "" {
			ids = append(ids, src.cluster)
		}
		unreachable = unreachable && src.failing
	}
	slices.Sort(ids)
	return slices.Compact(ids), unreachable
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
		src.identified = true
		t.working(src)
	}
}

// working records that src has responded. mu is held.
func (t *topics) working(src *source) {
	if now := time.Now(); src.failing && t.outageAt(now) > 0 {
		t.recovered = now
	}
	src.failing = false
}

// streaming records that src has a new connection, which follows no topic yet.
func (t *topics) streaming(src *source, starting bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	src.followed = make(map[string]bool)
	src.starting = starting
	t.askAll(src)
}

// failed records that src cannot answer at present.
func (t *topics) failed(src *source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	src.followed = nil
	src.starting = false

	// The failure shortens a wait only if it is the first of an outage, or the first since a topic was created.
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

// received stores the event e as the newest answer of src about its topic, and schedules the topic, so that topics.run
// applies the answer. q is the question that e answers, or zero for a pushed change. If untrusted is set, the pauses in
// e will be ignored.
func (t *topics) received(src *source, e wire.SubscriptionEvent, q question, untrusted bool) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.working(src)
	src.cluster = e.Cluster
	if e.Topic == nil { // an acknowledgement, policies or a change of the protection
		return
	}
	s := t.all[e.Topic.Name]
	if s == nil { // the topic was deleted
		return
	}

	// A topic that is deleted and created again has a new Subscription, but events for the deleted topic may still be in
	// transit. The events of src are therefore dropped until src answers a question of s. That answer sets s.heard[src].
	//
	// A starting member is exempt. Its answers never set s.heard[src], so all its pushed changes would be dropped.
	answersQuestion := s == q.sub
	if !answersQuestion && !s.heard[src] && !src.starting {
		return
	}

	// A later answer may report a consumer that began to poll after the first publish.
	if isFirst := s.isNew && !s.heard[src] && (s.since.IsZero() || time.Since(s.since) < t.hold); isFirst && e.Awaited {
		s.awaited = true
	}

	// The names come from the network, and only durable channels are followed.
	e.Topic.Channels = slices.DeleteFunc(e.Topic.Channels, func(c wire.ChannelSettings) bool {
		return !wire.ValidChannel(c.Name) || wire.Ephemeral(c.Name)
	})
	a := answer{
		SubscriptionEvent: e,
		address:           src.address,
		connection:        src.connection,
		initial:           s.number > src.missed, // src has not failed since the topic was created
		untrusted:         untrusted,
	}

	// A starting member answers from a stored state that may be old. Its answer is kept apart, and useStored
	// applies it only if no ready member serves the topic.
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
	if answersQuestion {
		// q.mark identifies the local deletions and pauses that preceded the question. The answer is newer than those pauses,
		// so they no longer override the registry's.
		s.reconciler.answered(q.mark)
	}
	if e.Consistent {
		// Only the answer to a question is marked as consistent, so e.Index follows the local deletions in q.mark. The
		// reconciler stores the index, to recognize a channel that is declared again later. The index can also reveal that
		// the cluster was rolled back.
		s.reconciler.confirmed(e.Cluster, e.Index, q.mark)
		s.topic.StateChanged() // the stored index is part of Subscription.State
	}

	// A pushed change can replace a consistent answer that has not been applied yet. The change is newer than
	// that answer, so it counts as consistent too.
	replacesConsistent := !e.Requested && s.answers[src].Consistent
	a.Consistent = e.Consistent || replacesConsistent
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

// ready reports whether the answers for s are to be applied now. While s still waits for its first answers,
// ready schedules it for the end of that wait. A closed Subscription is never ready.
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
	isServingMember := func(src *source) bool { return s.heard[src] && src.followed != nil && !src.starting }
	if len(stored) == 0 || slices.ContainsFunc(t.sources, isServingMember) {
		return
	}
	maps.Copy(stored, s.answers)
	s.answers = stored
}

// waitLimit returns how long s may wait for its first answers, counted from s.since. Each source justifies a wait
// according to the chance that its answer adds a channel, and the longest wait applies. mu is held.
//
// querying reports that the topic waits for the first attempt of some source since the topic's creation. The client
// request that created the topic then keeps waiting too. querying is false if the topic waits only for retries.
func (t *topics) waitLimit(s *Subscription) (limit time.Duration, querying bool) {
	// A new topic without any answer also waits up to minHold for the retries of failed queries. That needs an
	// nsqlookupd to be configured. It is useless with CopyNone, because the channels that a retry finds would be
	// copies. An ephemeral topic does not wait, because it would drop the messages that exceed its memory queue.
	unanswered := len(s.answers) == 0 && s.reconciler.phase == phaseNew
	retryCanHelp := t.configured && t.mode != CopyNone
	if unanswered && retryCanHelp && !wire.Ephemeral(s.name) {
		// The time for which all sources had already been failing is subtracted, so that new topics do not wait at
		// all in a long outage.
		limit = minHold - t.outageAt(s.since)
	}

	for _, src := range t.sources {
		switch s.waitForSource(src, unanswered) {
		case noWait:
		case shortWait:
			limit = max(limit, shortHold)
			querying = true
		case fullWait:
			return t.hold, true // t.hold is at least minHold, so no other source can justify a longer wait
		}
	}
	return limit, querying
}

// A sourceWait is how long a topic waits for the first answer of one source.
type sourceWait int

const (
	noWait    sourceWait = iota
	shortWait            // up to shortHold
	fullWait             // up to topics.hold
)

// waitForSource returns how long s waits for the first answer of src. unanswered reports that the topic is new and has
// no answer from a ready nsqlookupd. topics.mu is held.
func (s *Subscription) waitForSource(src *source, unanswered bool) sourceWait {
	if src.failing {
		// The creation of a topic starts another attempt, and the nsqlookupd may have recovered. A topic without any
		// answer waits for that one attempt. Both numbers are values of topics.created, which counts the new topics.
		failedSinceCreation := src.missed >= s.number
		if unanswered && !failedSinceCreation {
			return shortWait
		}
		return noWait
	}

	// The stored answer of a starting member counts as an answer of src. It does not end the wait for retries in
	// topics.waitLimit, because the member may know more channels once it is ready.
	if _, stored := s.stored[src]; stored || s.heard[src] {
		return noWait
	}

	clusterAnswered := false // another member of the same cluster has answered
	for _, a := range s.answers {
		if src.cluster != "" && a.Cluster == src.cluster {
			if a.Consistent {
				return noWait // src would only repeat this answer
			}
			clusterAnswered = true
		}
	}

	// The answer of src is unlikely to add a channel if another member has answered, if the nsqlookupd has never
	// responded, or if the topic was loaded from disk with the channels of its earlier answers.
	if clusterAnswered || !src.identified || s.reconciler.phase == phaseFollowing {
		return shortWait
	}
	return fullWait // a request is in flight, and its answer may have a channel that no other answer has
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

// apply updates the topic and ends its hold. A failed update is retried. The hold then continues for up to
// minHold, so that a channel whose creation has failed briefly misses no message.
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
