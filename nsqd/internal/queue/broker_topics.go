package queue

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/parallel"
)

// A topicTable owns the topics of a server. It creates, finds, deletes and closes them.
type topicTable struct {
	env      *queueEnv
	retrying atomic.Bool // see retryPumps

	mu          sync.RWMutex
	topics      map[string]*Topic
	busy        map[string]bool // topics that are being created or deleted
	busyChanged *sync.Cond      // uses mu; broadcast when busy changes
	closing     bool            // no more topics may be created
}

func newTopicTable(env *queueEnv) *topicTable {
	tt := &topicTable{env: env, topics: make(map[string]*Topic), busy: make(map[string]bool)}
	tt.busyChanged = sync.NewCond(&tt.mu)
	return tt
}

// close writes nsqd.dat and all messages to disk, and closes the topics.
func (tt *topicTable) close() error {
	tt.mu.Lock()
	tt.closing = true
	for len(tt.busy) > 0 {
		tt.busyChanged.Wait()
	}
	topics := slices.Collect(maps.Values(tt.topics))
	tt.mu.Unlock()

	var errs []error
	if tt.env.metadata.IsLoaded() { // otherwise this would overwrite a file that was not loaded
		errs = append(errs, tt.env.metadata.Save())
	}

	tt.env.log.Info("NSQ: closing topics")
	// Write all messages before syncing any, so that a kill during the slow fsyncs loses nothing.
	errs = append(errs, parallel.Try(topics, func(t *Topic) error {
		t.beginClose()
		if err := t.flush(); !datadir.IsFull(err) { // otherwise close tries again, and reports any loss
			return err
		}
		return nil
	}))
	errs = append(errs, parallel.Try(topics, (*Topic).close))

	err := errors.Join(append(errs, tt.env.disk.SaveRescued())...)

	// An exit that loses messages is not graceful. The next start reports it like a crash, which needs no write now.
	if _, lost := errors.AsType[*LossError](err); !lost {
		tt.env.dir.RecordExit()
	}
	return err
}

// registrations returns the topics and channels to register with the nsqlookupds. A draining nsqd
// has none.
func (tt *topicTable) registrations() []lookup.Registration {
	if tt.env.draining.Load() {
		return nil
	}
	var all []lookup.Registration
	for _, t := range tt.sorted() {
		all = append(all, lookup.Registration{Topic: t.name})
		t.mu.Lock()
		for _, c := range byName(t.channels) {
			if t.registersLocked(c) {
				all = append(all, lookup.Registration{Topic: t.name, Channel: c.name})
			}
		}
		t.mu.Unlock()
	}
	return all
}

// sorted returns the topics, sorted by name.
func (tt *topicTable) sorted() []*Topic {
	tt.mu.RLock()
	defer tt.mu.RUnlock()
	return byName(tt.topics)
}

// sorted returns the channels, sorted by name, and then the one with the retained messages.
func (t *Topic) sorted() []*Channel {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.withRetainedLocked(byName(t.channels))
}

func byName[T any](m map[string]T) []T {
	list := make([]T, 0, len(m))
	for _, name := range slices.Sorted(maps.Keys(m)) {
		list = append(list, m[name])
	}
	return list
}

// find returns the named topic, or nil if it does not exist.
func (tt *topicTable) find(name string) *Topic {
	tt.mu.RLock()
	defer tt.mu.RUnlock()
	return tt.topics[name]
}

// getOrCreate returns the named topic, and creates it if necessary. See nsqd.Server.Topic.
func (tt *topicTable) getOrCreate(name string) (*Topic, error) {
	if t := tt.find(name); t != nil {
		return t, nil
	}
	if tt.env.draining.Load() {
		return nil, ErrClosing
	}
	t, err := tt.create(name, initialPauses{})
	if err == nil {
		t.subscription.AwaitFirstQuery()
	}
	return t, err
}

// create is like getOrCreate, but also works during a drain. pauses apply only to a new topic.
func (tt *topicTable) create(name string, pauses initialPauses) (*Topic, error) {
	t, made, err := tt.open(name, pauses, false)
	if !made {
		return t, err
	}
	tt.env.log.Info("TOPIC(" + name + "): created")
	tt.env.metadata.Changed(name, "", true)
	return t, nil
}

// open is create without the log line and the registration. With loading, the caller must
// call Topic.subscribe, load the channels and call Topic.start.
func (tt *topicTable) open(name string, pauses initialPauses, loading bool) (t *Topic, made bool, err error) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	for tt.busy[name] {
		tt.busyChanged.Wait()
	}
	if tt.closing {
		return nil, false, ErrClosing
	}
	if t, ok := tt.topics[name]; ok {
		return t, false, nil
	}

	// Opening the files must not block other topics, so only the name stays reserved.
	tt.busy[name] = true
	tt.mu.Unlock()
	t, err = newTopic(tt, name, pauses, loading)
	tt.mu.Lock()
	delete(tt.busy, name)
	tt.busyChanged.Broadcast()
	if err != nil {
		return nil, false, err
	}

	t.mu.Lock()
	t.noteCreatedLocked("")
	t.mu.Unlock()
	if !loading {
		t.subscribe(nil)
	}
	t.Ref().followPolicy()
	if !loading { // otherwise start does this
		t.followDeadLetterPolicies()
	}
	tt.topics[name] = t
	return t, true, nil
}

// delete deletes the topic with its channels and messages, and disconnects its consumers. See
// nsqd.Server.DeleteTopic.
func (tt *topicTable) delete(name string) error {
	tt.mu.Lock()
	t, ok := tt.topics[name]
	ok = ok && !tt.closing
	if ok {
		tt.detachLocked(t)
	}
	tt.mu.Unlock()
	if !ok {
		return ErrTopicNotFound
	}
	if !t.ephemeral {
		defer tt.env.metadata.Persist() // persist logs a failure and retries
	}
	return tt.discard(t)
}

// deleteIfUnused deletes an ephemeral topic, unless it has a channel again or was already deleted.
func (tt *topicTable) deleteIfUnused(t *Topic) error {
	tt.mu.Lock()
	unused := !tt.closing && tt.topics[t.name] == t && t.closeUnused()
	if unused {
		tt.detachLocked(t)
	}
	tt.mu.Unlock()
	if !unused {
		return nil
	}
	return tt.discard(t)
}

// detachLocked removes the topic from the table. Its name stays reserved until discard finishes.
func (tt *topicTable) detachLocked(t *Topic) {
	t.noteUnsaved("")
	delete(tt.topics, t.name)
	tt.busy[t.name] = true
}

// discard deletes the channels and messages of a detached topic, and frees its name.
func (tt *topicTable) discard(t *Topic) error {
	tt.env.log.Info("TOPIC(" + t.name + "): deleting")
	err := t.remove()
	t.subscription.Close()
	tt.mu.Lock()
	delete(tt.busy, t.name)
	tt.busyChanged.Broadcast()
	tt.mu.Unlock()
	return err
}

// retryPumps restarts the pumps of all topics after readRetry. It is called when a topic has failed
// to move messages to its channels.
func (tt *topicTable) retryPumps() {
	if tt.retrying.Swap(true) {
		return
	}
	tt.env.background.Go(func() {
		if !ctxtime.Sleep(tt.env.stopping, readRetry) {
			return
		}
		tt.retrying.Store(false) // first, so that a pump that fails at once is retried too
		for _, t := range tt.sorted() {
			t.mu.Lock()
			t.startPumpLocked()
			t.mu.Unlock()
		}
	})
}

// reclaimSpace removes the consumed segments of all disk queues, including idle ones.
func (tt *topicTable) reclaimSpace() {
	for _, s := range tt.stores() {
		s.GiveBack()
	}
}

// stores returns the stores of all durable topics and channels.
func (tt *topicTable) stores() (stores []*store) {
	for _, t := range tt.sorted() {
		stores = append(stores, t.backlog.store)
		for _, c := range t.sorted() {
			stores = append(stores, c.backlog.store)
		}
	}
	return slices.DeleteFunc(stores, func(s *store) bool { return s == nil })
}

// flush writes all memory-only messages to disk. New publishes must already be rejected.
func (tt *topicTable) flush() error { return parallel.Try(tt.sorted(), (*Topic).flush) }

// subscribeTries bounds how often SUB recreates a topic or channel that is deleted concurrently. An
// ephemeral one is deleted whenever its last consumer leaves.
const subscribeTries = 10

// subscribe adds the consumer to the named channel, and creates the topic and the channel if
// necessary.
func (tt *topicTable) subscribe(topic, channel string, co *Consumer) error {
	for range subscribeTries {
		t, err := tt.getOrCreate(topic)
		if err != nil {
			return err
		}
		ch, err := t.Channel(channel)
		if errors.Is(err, ErrClosing) {
			continue
		}
		if err != nil {
			return err
		}
		switch err := ch.subscribe(co, tt.env.opts.MaxChannelConsumers); {
		case err == nil:
			return nil
		case errors.Is(err, errTooMany):
			return fmt.Errorf("consumers for %s:%s exceeds limit of %d", topic, channel, tt.env.opts.MaxChannelConsumers)
		}
	}
	return errors.New("to deleted topic/channel")
}

// load creates the topics and channels listed in nsqd.dat.
func (tt *topicTable) load() error { return tt.env.dir.LoadTopics(tt.loadTopic) }

func (tt *topicTable) loadTopic(saved datapath.SavedTopic) error {
	if !wire.ValidTopic(saved.Name) {
		tt.env.log.Warn("skipping creation of invalid topic " + saved.Name)
		return nil
	}

	t, made, err := tt.open(saved.Name, initialPauses{topic: saved.Paused}, true)
	if err != nil {
		return err
	}
	if made { // the file may name a topic twice
		t.mu.Lock()
		t.deadLetters = saved.DeadLetters
		t.pausedAt.restore(saved.PausedAt)
		t.mu.Unlock()
		t.subscribe(&saved)
		defer t.start()
	}

	for _, sc := range saved.Channels {
		if !wire.ValidChannel(sc.Name) {
			tt.env.log.Warn("skipping creation of invalid channel " + sc.Name)
			continue
		}
		origin := savedOrdinary
		if sc.Copied {
			origin = savedCopy
		}
		c, _, err := t.channel(sc.Name, sc.Paused, origin)
		if err != nil {
			return err
		}
		c.mu.Lock()
		c.pausedAt.restore(sc.PausedAt)
		c.mu.Unlock()
		if !sc.Copied && c.unfinished() == 0 && t.Ref().unfinished() == 0 {
			t.subscription.ChannelLoadedEmpty(sc.Name)
		}
	}
	if made {
		t.loadRetention(saved.Retention)
	}
	return nil
}

// diskBytes returns the size of the messages in all disk queues.
func (tt *topicTable) diskBytes() (bytes int64) {
	for _, s := range tt.stores() {
		bytes += s.Bytes()
	}
	return bytes
}
