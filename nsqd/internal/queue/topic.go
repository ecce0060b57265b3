package queue

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/origin"
	"nsqraft/nsqd/internal/queue/internal/datapath"
	"nsqraft/nsqd/internal/queue/internal/parallel"
)

// A Topic copies each published message to all of its channels. While it has no ordinary
// channel or is paused, it queues the messages itself.
type Topic struct {
	// Read-only.
	name         string
	env          *queueEnv
	table        *topicTable
	ephemeral    bool
	subscription *lookup.Subscription // changes of channels are reported to it under mu

	messages, bytes  atomic.Uint64 // published
	lastPublish      atomic.Int64  // Unix seconds; 0 for never
	retentionAborted atomic.Int64  // when a retention last ended early, in Unix seconds; 0 for never
	packer           packer

	// publishing counts the publishes in progress. None starts once closing is set.
	publishing sync.WaitGroup

	// putting is read-locked from the time messages enter the replication log until they are
	// queued in the topic or its channels. See excludePuts.
	putting iolock.RWMutex
	ids     idBlock

	dead deadLetterState

	mu           queueMutex
	backlog      backlog
	loans        loans
	channels     map[string]*Channel
	destinations []*Channel      // destinations of publishes; nil while the topic queues messages itself; replaced, never modified
	viewers      []*Channel      // see topic_viewers.go; nil unless destinations is nil and messages may flow
	busy         map[string]bool // channels that are being created or deleted
	busyChanged  *sync.Cond      // broadcast when busy changes
	startPaused  map[string]bool // the initialPauses of the channels that are still to be created
	paused       bool
	pausedAt     pauseStart
	deadLetters  bool // it is a dead-letter topic; see topic_viewers.go
	starting     int  // holds that keep messages in the topic until its channels are created
	flushing     bool // see flush
	closing      bool
	pumping      bool // runPump is running
	followers    followers
	receiving    int           // moves into the topic or its channels that are in progress
	pumpStopped  *sync.Cond    // broadcast when the pump or such a move ends
	pumpWake     chan struct{} // signals the pump to check the channels' capacity again

	retention *retention // nil unless the topic retains its first messages

	namesListedFrom int64 // the first version of nsqd.dat that lists the topic and all its durable channels
}

// initialPauses lists the pauses of a new topic and its future channels. The topic stores them, because the
// registry or a client can create a channel as soon as the topic exists.
type initialPauses struct {
	topic    bool
	channels map[string]bool // the topic takes ownership of the map
}

func newTopic(table *topicTable, name string, pauses initialPauses, starting bool) (*Topic, error) {
	env := table.env
	t := &Topic{
		name:        name,
		env:         env,
		table:       table,
		ephemeral:   wire.Ephemeral(name),
		channels:    make(map[string]*Channel),
		busy:        make(map[string]bool),
		paused:      pauses.topic,
		pausedAt:    pauseStart(0).after(pauses.topic),
		startPaused: pauses.channels,
		pumpWake:    make(chan struct{}, 1),
	}
	t.busyChanged, t.pumpStopped = sync.NewCond(&t.mu), sync.NewCond(&t.mu)
	t.followers.changed = sync.NewCond(&t.mu)

	var st *store
	var complete atomic.Bool
	if !t.ephemeral {
		defer env.health.Storing.Forget(env.health.Storing.Begin())
		var err error
		if t.dead.origins, err = origin.Open(env.dir.FS(), env.dir.Path(name+origin.Suffix)); err != nil {
			return nil, fmt.Errorf("open the origins of the dead letters in %s: %w", name, err)
		}
		letGo := func() error {
			if !complete.Load() { // on a slow disk, the queue's timer can fire now, but no message has moved yet
				return nil
			}
			return t.syncChannels()
		}
		if st, err = env.openStore(name, letGo); err != nil {
			return nil, err
		}
	}

	checkOnUnlock(&t.mu, t.checkLocked)
	t.backlog.init(&t.mu, st, env.memoryFor(st))
	t.backlog.limitMemory(env, nil)
	if st != nil {
		t.backlog.replication = queueLog{log: env.replication, queue: name}
	}
	if starting {
		t.starting = 1
		t.backlog.startingSlots = startingCapacity
	}
	if st != nil {
		st.Observe(t.observeSync)
	}
	complete.Store(true)
	return t, nil
}

// startingCapacity is how many messages an ephemeral topic holds beyond --mem-queue-size while it waits
// for its channels, which might otherwise miss them.
const startingCapacity = 10_000

// Name returns the topic's name.
func (t *Topic) Name() string { return t.name }

// enqueue queues messages in the topic itself. It is like Channel.enqueue.
func (t *Topic) enqueue(batch []chunk, place placement) (kept bool, err error) {
	inMemory, err := t.backlog.put(batch, place)
	if err != nil {
		return false, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.backlog.commitPutLocked(inMemory)
	t.showNewLocked(batch)
	t.startPumpLocked() // the first channel may have been created in the meantime
	t.backlog.enforceUnlocking(batch)
	return len(inMemory) > 0, nil
}

// updateDestinationsLocked recomputes t.destinations after a change of the topic's channels or state,
// and starts the pump if possible.
func (t *Topic) updateDestinationsLocked() {
	t.destinations, t.viewers = nil, nil
	t.updateDeadLettersLocked()
	switch {
	case t.paused || t.starting > 0 || t.flushing || t.closing:
	case !t.hasReceiverLocked():
		t.updateViewersLocked()
	default:
		t.destinations = t.withRetainedLocked(slices.Collect(maps.Values(t.channels)))
		if t.retention != nil {
			t.retention.useLocked()
		}
	}
	t.startPumpLocked()
	t.wakePump()
}

// withRetainedLocked appends the channel with the retained messages, if there is one.
func (t *Topic) withRetainedLocked(channels []*Channel) []*Channel {
	if c := t.retainedLocked(); c != nil {
		return append(channels, c)
	}
	return channels
}

// closeUnused marks the topic as closing unless it has ordinary channels, and reports whether it did.
func (t *Topic) closeUnused() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hasOrdinaryChannelLocked() || len(t.busy) > 0 {
		return false
	}
	t.closing = true
	return true
}

// SetPaused pauses or resumes the flow of messages to the channels, and saves the setting in
// nsqd.dat.
func (t *Topic) SetPaused(paused bool) error {
	t.markChannelsUsed()
	t.mu.Lock()
	t.subscription.PauseChanging("")
	t.paused, t.pausedAt = paused, t.pausedAt.after(paused)
	t.reportQueueLocked(nil)
	t.updateDestinationsLocked()
	t.noteUnsaved("")
	t.mu.Unlock()
	return t.persistSetting("")
}

// Empty drops the messages queued in the topic itself, and ends its retention. Its channels keep their messages.
func (t *Topic) Empty() error {
	t.endRetention()
	defer t.backlog.replication.save()
	defer t.excludePuts()()
	return t.backlog.empty(t.cancelLoansLocked)
}

// start releases one hold counted in t.starting. After the last, messages flow to the channels.
func (t *Topic) start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.starting--
	if t.starting == 0 {
		t.backlog.startingSlots = 0
	}
	t.updateDestinationsLocked()
}

// addChannels creates the missing channels of a replica. It holds the topic's queued messages until
// all of them exist.
func (t *Topic) addChannels(channels []datapath.SavedChannel) error {
	t.mu.Lock()
	t.starting++
	t.updateDestinationsLocked()
	t.mu.Unlock()
	defer t.start()
	for _, c := range channels {
		_, made, err := t.channel(c.Name, c.Paused, byReplica)
		if err != nil {
			return err
		}
		if made {
			t.announce(c.Name)
		}
	}
	return nil
}

// beginClose rejects new publishes, waits for those in progress and for the pump, and returns the
// remaining channels.
func (t *Topic) beginClose() []*Channel {
	t.mu.Lock()
	t.closing = true
	t.updateDestinationsLocked()
	t.mu.Unlock()
	t.endRetention()

	t.mu.Lock()
	for len(t.busy) > 0 {
		t.busyChanged.Wait()
	}
	for t.pumping || t.receiving > 0 {
		t.pumpStopped.Wait()
	}
	channels := t.withRetainedLocked(slices.Collect(maps.Values(t.channels)))
	t.mu.Unlock()
	t.publishing.Wait()
	return channels
}

// unregister reports the deletion of the topic and of its channels. The topic goes first, because the
// registry would otherwise take the channels as abandoned, and other nsqds would remove their copies.
func (t *Topic) unregister(channels []*Channel) {
	t.env.metadata.Changed(t.name, "", false)
	for _, c := range channels {
		if !c.copied {
			t.env.metadata.Changed(t.name, c.name, false)
		}
	}
}

// remove deletes the topic, its channels and all their messages.
func (t *Topic) remove() error {
	var errs []error
	channels := t.beginClose()
	defer t.unregister(channels)
	for _, c := range channels {
		errs = append(errs, c.remove())
	}
	errs = append(errs, t.backlog.empty(t.cancelLoansLocked))
	t.mu.Lock()
	t.backlog.stopEnforcingUnlocking()
	t.backlog.replication.deleted()
	t.mu.Unlock()
	t.backlog.replication.save()
	if t.backlog.store != nil {
		errs = append(errs, t.backlog.store.remove(), t.dead.origins.Remove())
	}
	return errors.Join(errs...)
}

// flush writes the memory-only messages of the topic and its channels to disk, and makes all later
// messages go to disk too. New publishes must already be rejected.
func (t *Topic) flush() error {
	t.mu.Lock()
	t.flushing = true
	t.updateDestinationsLocked()
	for t.pumping {
		t.pumpStopped.Wait()
	}
	channels := t.withRetainedLocked(slices.Collect(maps.Values(t.channels)))
	t.mu.Unlock()
	t.publishing.Wait()

	// The channels go first, because storing their borrowed messages ends the topic's loans.
	var errs []error
	for _, c := range channels {
		errs = append(errs, c.flush())
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	if b := &t.backlog; b.store != nil {
		b.moves.pauseUnlocking()
		defer b.moves.resume()
		b.acquireDiskUnlocking()
		t.recallLoansLocked(false)
		waiting := b.takeVolatileLocked()
		b.writing = int64(countOf(waiting))
		t.mu.Unlock()
		left, err := b.write(waiting)
		t.mu.Lock()
		b.writing = 0
		b.memory.pushAll(left)
		b.releaseDiskLocked()
		errs = append(errs, err)
	}

	t.flushing = false
	t.updateDestinationsLocked()
	return errors.Join(errs...)
}

// close closes the topic and its channels, and writes all their messages to disk.
func (t *Topic) close() error {
	err := parallel.Try(t.beginClose(), func(c *Channel) error {
		t.env.log.Info("CHANNEL(" + c.name + "): closing")
		return c.close()
	})
	t.mu.Lock()
	t.backlog.stopEnforcingUnlocking()
	t.backlog.moves.pauseUnlocking()
	t.backlog.acquireDiskUnlocking() // waits for a read in progress
	t.backlog.releaseDiskLocked()
	t.recallLoansLocked(true)
	left := t.backlog.memory.take()
	t.mu.Unlock()
	return errors.Join(err, t.backlog.close(left))
}
