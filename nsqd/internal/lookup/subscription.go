package lookup

import (
	"maps"
	"slices"
	"time"

	"nsqraft/internal/api/wire"
)

// A Topic is the nsqd's side of a Subscription. One goroutine calls Apply and Release of all Topics.
type Topic interface {
	// Apply calls next once and carries out the Update. It must call next, set the pauses and
	// detach the removed copies under the lock that it holds for Subscription.State and
	// ChannelCreated. After an error, Apply is called again.
	Apply(next func() Update) error
	// Release ends the hold on the topic's messages. It is called at most once.
	Release()
	// StateChanged reports that the result of Subscription.State may have changed. It is called from any
	// goroutine, under the lock that State takes. It must not block or call the Subscription.
	StateChanged()
}

// A Subscription keeps one topic up to date with the registry. Its methods, except for
// AwaitFirstQuery, do not block. They call only StateChanged of the Topic.
// The caller must serialize them with the changes that they report.
type Subscription struct {
	topics *topics
	name   string
	topic  Topic
	number uint64 // the value of topics.created for a new topic; 0 for one that was loaded

	queried chan struct{} // closed by endFirstQuery

	// Guarded by topics.mu.
	reconciler *reconciler
	heard      map[*source]bool   // sources that have answered a question
	answers    map[*source]answer // the newest of each, not applied yet
	stored     map[*source]answer // as answers, from starting members; see useStored
	since      time.Time          // start of the wait for the first answers
	isNew      bool               // the topic had had no answer when it was added; read-only
	awaited    bool               // a first answer has reported waiting consumers
	retains    bool               // Update.Retain has been set
	held       bool               // Release is still to be called
	timer      *time.Timer        // for the next step of the wait, or a retry
}

// Subscribe follows a topic that was just created. If held is true, the topic must keep its
// messages from its channels until Release. A name may have one open Subscription.
func (c *Client) Subscribe(name string, topic Topic) (s *Subscription, held bool) {
	return c.topics.add(name, topic, State{Phase: phaseNew}, true)
}

// Resume is Subscribe for a topic that was loaded from disk, with its stored State or nil.
// The caller reports the topic's channels with ChannelCreated before Client.Open.
func (c *Client) Resume(name string, topic Topic, stored *State) (s *Subscription, held bool) {
	if stored == nil {
		stored = &State{Phase: phaseAdopting}
	}
	return c.topics.add(name, topic, *stored, false)
}

// AwaitFirstQuery returns when the nsqlookupds have answered or failed a new topic's first query, or
// after queryWait. The request that creates the topic calls it before its response, as in upstream nsqd.
// A channel that is created elsewhere after that response then counts as a copy. No lock may be held.
func (s *Subscription) AwaitFirstQuery() {
	select {
	case <-s.queried:
	case <-time.After(queryWait):
	}
}

// endFirstQuery ends AwaitFirstQuery. topics.mu is held.
func (s *Subscription) endFirstQuery() {
	select {
	case <-s.queried:
	default:
		close(s.queried)
	}
}

// State returns the state to store. It is nil if the nsqd has no nsqlookupd.
func (s *Subscription) State() *State {
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	if !s.topics.configured {
		return nil
	}
	return s.reconciler.state()
}

// DiscoverableFor returns for how long consumers have been able to find the topic, as far as the nsqd knows: the time
// since the end of the last outage of all nsqlookupds. It is 0 during an outage and before the topic's first answer.
func (s *Subscription) DiscoverableFor() time.Duration {
	t := s.topics
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.configured && (s.reconciler.phase == phaseNew || t.outageAt(time.Now()) > 0) {
		return 0
	}
	return time.Since(t.recovered)
}

// Wants reports whether a channel of Update.Create must still be created, and whether as a copy.
// wanted is false if the channel was deleted in the meantime.
func (s *Subscription) Wants(channel string) (wanted, copied bool) {
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	_, wanted = s.reconciler.missing[channel]
	_, copied = s.reconciler.copies[channel]
	return wanted, copied
}

// Paused reports whether the newest answer has a pause for the channel, or for the topic if
// channel is empty.
func (s *Subscription) Paused(channel string) bool {
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	clusters := s.reconciler.clusters
	return len(clusters) > 0 && slices.Contains(clusters[len(clusters)-1].Paused, channel)
}

// ChannelCreated records that the topic has the channel, and reports whether it starts paused.
// It is called again, without copied, when a copy becomes an ordinary channel.
func (s *Subscription) ChannelCreated(channel string, copied bool) (paused bool) {
	if wire.Ephemeral(channel) {
		return false
	}
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	s.topic.StateChanged()
	return s.reconciler.created(channel, copied)
}

// ChannelDeleted records a request to delete the channel, whether or not the topic had it.
// The Subscription creates it again only if an operator later adds it to the registry.
func (s *Subscription) ChannelDeleted(channel string) {
	if wire.Ephemeral(channel) {
		return
	}
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	s.topic.StateChanged()
	s.reconciler.remove(channel)
	s.topics.confirm(s)
}

// PauseChanging records a local request to pause or unpause the channel, or the topic if
// channel is empty. Events that are already in transit do not undo the request.
func (s *Subscription) PauseChanging(channel string) {
	if wire.Ephemeral(channel) {
		return
	}
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	s.reconciler.override(channel)
	s.topics.confirm(s)
}

// Close ends the Subscription of a deleted topic. A call to the Topic may still be running.
func (s *Subscription) Close() {
	t := s.topics
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, s.name)
	delete(t.due, s)
	delete(t.waiting, s)
	s.stopTimer()
	for _, src := range t.sources {
		delete(src.urgent, s.name)
		delete(src.queued, s.name)
		if src.followed[s.name] {
			src.ask(s.name, false)
		}
	}

	// Remember the channels for a new topic of the same name; see reconciler.startFollowing.
	channels := slices.Concat(s.reconciler.former, s.reconciler.deletedByAge(), slices.Collect(maps.Keys(s.reconciler.local)))
	if len(channels) > 0 {
		slices.Sort(channels)
		t.deleted = append(t.deleted[max(0, len(t.deleted)+1-keptDeletions):], deletedTopic{s.name, slices.Compact(channels)})
	}
}

func (s *Subscription) stopTimer() {
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}

// next consumes the collected answers.
func (s *Subscription) next() Update {
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	s.topic.StateChanged()
	deletionsBefore := s.reconciler.deletions
	answers := slices.Collect(maps.Values(s.answers))
	pushed := slices.ContainsFunc(answers, func(a answer) bool { return !a.Requested })
	u := s.reconciler.reconcile(answers, s.topics.addresses)
	s.answers = nil

	// Without an answer, the topic knows neither the waiting consumers nor its declared channels.
	u.Retain = !s.retains && (s.awaited || s.reconciler.phase == phaseNew)
	s.retains = s.retains || u.Retain

	// A new deletion needs a fence, and a pushed event cannot confirm a withheld channel. Both require a consistent
	// answer. If a requested answer was not consistent, the cluster may have no quorum, so the heartbeat asks again.
	recordedDeletion := s.reconciler.deletions != deletionsBefore
	if recordedDeletion || (pushed && s.reconciler.needsConfirmation()) {
		s.topics.confirm(s)
	}
	return u
}
