package queue

import (
	"errors"
	"fmt"
	"strings"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/queue/internal/datapath"
)

// A channel that the registry adds to an existing topic is a copy: upstream nsqd would not have it. A
// copy must take nothing from the other channels. It therefore receives messages only together with an
// ordinary channel, and until the topic has one, the topic keeps its backlog. A subscription or a
// request to create the channel makes it ordinary. Otherwise it is removed when the registry proves that it
// was deleted.

// hasOrdinaryChannelLocked reports whether any channel is not a copy.
func (t *Topic) hasOrdinaryChannelLocked() bool {
	for _, c := range t.channels {
		if !c.copied {
			return true
		}
	}
	return false
}

// adoptLocked makes a copy an ordinary channel.
func (t *Topic) adoptLocked(c *Channel) {
	c.copied = false
	t.noteCreatedLocked(c.name)
	t.subscription.ChannelCreated(c.name, false)
	t.updateDestinationsLocked()
}

// subscribe makes the topic follow the registry. saved is nil for a new topic.
func (t *Topic) subscribe(saved *datapath.SavedTopic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var held bool
	if saved == nil {
		t.subscription, held = t.env.lookupd.Subscribe(t.name, follower{t})
	} else {
		t.subscription, held = t.env.lookupd.Resume(t.name, follower{t}, saved.Subscription)
	}
	t.reportQueueLocked(nil)
	if held {
		t.starting++
		t.backlog.startingSlots = startingCapacity
	}
}

// A follower applies the registry's channels and pauses to a Topic.
type follower struct{ topic *Topic }

// Release implements lookup.Topic.
func (f follower) Release() { f.topic.start() }

// StateChanged implements lookup.Topic.
func (f follower) StateChanged() { f.topic.invalidateSaved() }

// Apply implements lookup.Topic.
func (f follower) Apply(next func() lookup.Update) error {
	t := f.topic
	t.mu.Lock()
	u := next()
	if u.Retain {
		t.retainLocked()
	}
	if t.destinations == nil { // the topic's backlog must reach all of the new channels
		t.starting++
		defer t.start()
	}
	var unlisted []*Channel
	for _, name := range u.Remove {
		if c := t.channels[name]; c != nil && !t.closing {
			t.detachLocked(c)
			unlisted = append(unlisted, c)
		}
	}
	for name, paused := range u.Paused {
		if !t.followPauseLocked(name, paused) {
			delete(u.Paused, name)
		}
	}
	if t.backlog.replication.log != nil { // the registry may now hold a pause that was local
		t.reportQueueLocked(nil)
		for _, c := range t.channels {
			t.reportQueueLocked(c)
		}
	}
	t.mu.Unlock()

	for name, paused := range u.Paused {
		t.logPause(name, paused)
	}
	if len(u.Skipped) > 0 {
		t.env.log.Warn("TOPIC("+t.name+"): the registry lists channels that may have been deleted on this nsqd; create them here if they are needed",
			"channels", strings.Join(u.Skipped, ","))
	}
	if len(u.Withheld) > 0 {
		t.env.log.Warn("TOPIC("+t.name+"): channels that were deleted elsewhere stay unregistered, so other nsqds store no messages for them; "+
			"if they are needed, start their consumers or run nsqctl channel create", "channels", strings.Join(u.Withheld, ","))
	}
	for _, c := range unlisted {
		t.removeCopy(c)
	}
	for _, name := range u.Register {
		t.registerAgain(name)
	}
	var errs []error
	for _, name := range u.Create {
		errs = append(errs, t.createListed(name))
	}
	if u.Save || u.Retain || len(u.Paused) > 0 || len(u.Create) > 0 {
		t.saveSoon("")
	}
	return errors.Join(errs...)
}

// createListed creates a channel of the registry, unless it was deleted in the meantime.
func (t *Topic) createListed(name string) error {
	c, ordinary, err := t.channel(name, false, byRegistry)
	if errors.Is(err, ErrClosing) {
		return nil
	}
	if err != nil {
		return err
	}
	t.mu.Lock()
	copied := c.copied
	t.mu.Unlock()
	switch {
	case ordinary:
		t.announce(name)
	case copied:
		t.env.log.Info("TOPIC(" + t.name + "): channel(" + name + ") is copied from the registry")
	default: // a client has created it first
		return nil
	}
	if t.subscription.Paused(name) {
		t.logPause(name, true)
	}
	return nil
}

// removeCopy deletes a detached copy of a channel that was deleted elsewhere.
func (t *Topic) removeCopy(c *Channel) {
	t.env.log.Info("TOPIC("+t.name+"): removing channel("+c.name+"), because it was deleted elsewhere and never had a consumer on this nsqd",
		"messages", c.unfinished())
	if err := t.discard(c); err != nil {
		t.env.log.Error(err.Error(), "topic", t.name, "channel", c.name)
	}
}

// followPauseLocked sets the pause of a channel, or of the topic if channel is empty, and reports
// whether it changed.
func (t *Topic) followPauseLocked(channel string, paused bool) (changed bool) {
	t.invalidateSaved()
	if channel == "" {
		changed = t.paused != paused
		t.paused, t.pausedAt = paused, t.pausedAt.after(paused)
		t.updateDestinationsLocked()
	} else if c := t.channels[channel]; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		changed = c.paused != paused
		c.paused, c.pausedAt = paused, c.pausedAt.after(paused)
		c.noteServiceLocked()
		c.wakeForBacklogLocked()
	}
	return changed
}

func (t *Topic) logPause(channel string, paused bool) {
	subject, fix := t.describePause(channel)
	if paused {
		t.env.log.Warn(subject + " is paused because the registry has a pause for it; to resume, run: " + fix)
	} else {
		t.env.log.Info(subject + " is unpaused because it was unpaused in the registry")
	}
}

// LogLocalUnpause logs how to clear the registry's pause of the topic, if it has one. It is called for a
// local unpause, which does not change the registry.
func (t *Topic) LogLocalUnpause() { t.logLocalUnpause("") }

// LogLocalUnpause is Topic.LogLocalUnpause for a channel.
func (c *Channel) LogLocalUnpause() { c.topic.logLocalUnpause(c.name) }

// logLocalUnpause is called after a local unpause, which does not change the registry.
func (t *Topic) logLocalUnpause(channel string) {
	if t.subscription.Paused(channel) {
		subject, fix := t.describePause(channel)
		t.env.log.Info(subject + " is unpaused on this nsqd; while the registry has a pause for it, new nsqds start it paused. To clear that pause, run: " + fix)
	}
}

// describePause returns the subject of a log line and the command that unpauses it everywhere.
func (t *Topic) describePause(channel string) (subject, fix string) {
	if channel == "" {
		return fmt.Sprintf("TOPIC(%s): topic", t.name), "nsqctl topic unpause " + wire.NameArguments("", t.name)
	}
	return fmt.Sprintf("TOPIC(%s): channel(%s)", t.name, channel), "nsqctl channel unpause " + wire.NameArguments("", t.name, channel)
}
