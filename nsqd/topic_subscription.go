package nsqd

import (
	"errors"
	"fmt"
	"strings"

	"nsqraft/nsqd/internal/lookup"
)

// subscribe makes the topic follow the registry. saved is nil for a new topic.
func (t *Topic) subscribe(saved *savedTopic) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var held bool
	if saved == nil {
		t.subscription, held = t.env.lookupd.Subscribe(t.name, follower{t})
	} else {
		t.subscription, held = t.env.lookupd.Resume(t.name, follower{t}, saved.Subscription)
	}
	t.reportQueue(nil)
	if held {
		t.starting++
		t.backlog.readyCount = startingCapacity
	}
}

// A follower applies the registry's channels and pauses to a Topic.
type follower struct{ topic *Topic }

// Release implements lookup.Topic.
func (f follower) Release() { f.topic.start() }

// Apply implements lookup.Topic.
func (f follower) Apply(next func() lookup.Update) error {
	t := f.topic
	t.mu.Lock()
	u := next()
	if t.destinations == nil { // the topic's backlog must reach all of the new channels
		t.starting++
		defer t.start()
	}
	for name, paused := range u.Paused {
		if !t.followPause(name, paused) {
			delete(u.Paused, name)
		}
	}
	if t.backlog.replication.log != nil { // the registry may now hold a pause that was local
		t.reportQueue(nil)
		for _, c := range t.channels {
			t.reportQueue(c)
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
	var errs []error
	for _, name := range u.Create {
		_, made, err := t.channel(name, false, byRegistry)
		if made {
			t.announce(name)
			if t.subscription.Paused(name) {
				t.logPause(name, true)
			}
		} else if !errors.Is(err, ErrClosing) {
			errs = append(errs, err)
		}
	}
	if !t.ephemeral && (u.Save || len(u.Paused) > 0) {
		t.env.metadata.saveSoon()
	}
	return errors.Join(errs...)
}

// followPause sets the pause of a channel, or of the topic if channel is empty, and reports
// whether it changed. mu is held.
func (t *Topic) followPause(channel string, paused bool) (changed bool) {
	if channel == "" {
		changed, t.paused = t.paused != paused, paused
		t.updateDestinations()
	} else if c := t.channels[channel]; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		changed, c.paused = c.paused != paused, paused
		c.noteService()
		c.wakeForBacklog()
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
		return fmt.Sprintf("TOPIC(%s): topic", t.name), "nsqctl topic unpause " + t.name
	}
	return fmt.Sprintf("TOPIC(%s): channel(%s)", t.name, channel), "nsqctl channel unpause " + t.name + " " + channel
}
