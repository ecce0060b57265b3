package queue

import (
	"errors"
	"fmt"

	"nsqraft/nsqd/internal/replication"
)

// Channel returns the named channel, and creates it if necessary. name must be valid. A channel that
// was copied from the registry becomes an ordinary one.
func (t *Topic) Channel(name string) (*Channel, error) {
	c, made, err := t.channel(name, false, byRequest)
	if made {
		t.announce(name)
	}
	return c, err
}

// announce logs, stores and registers a new ordinary channel. A withheld one is registered later.
func (t *Topic) announce(channel string) {
	t.env.log.Info("TOPIC(" + t.name + "): new channel(" + channel + ")")
	if t.subscription.Withheld(channel) {
		t.saveSoon(channel)
		return
	}
	t.env.metadata.Changed(t.name, channel, true)
}

// registersLocked reports whether the nsqd registers c, a channel of t.
func (t *Topic) registersLocked(c *Channel) bool {
	return !c.copied && !t.subscription.Withheld(c.name)
}

// noteRequestLocked registers the named channel, if it exists and was withheld.
func (t *Topic) noteRequestLocked(name string) {
	if t.subscription.ChannelRequested(name) && t.channels[name] != nil && !t.closing {
		t.noteUnsaved(name) // the channel survives a crash without this write, so no creation waits for it
		t.env.metadata.Changed(t.name, name, true)
	}
}

// A channelOrigin is the reason for creating a channel.
type channelOrigin int

const (
	byRequest     channelOrigin = iota // overrides an earlier deletion, and makes a copy ordinary
	byRegistry                         // fails with ErrClosing after a deletion; the subscription decides whether it is a copy
	byReplica                          // like byRequest, but no evidence that the channel is still used
	savedOrdinary                      // nsqd.dat lists it as an ordinary channel
	savedCopy                          // nsqd.dat lists it as a copy
)

// channel is Channel without announce. made reports that the topic has a new ordinary channel.
func (t *Topic) channel(name string, paused bool, origin channelOrigin) (c *Channel, made bool, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for t.busy[name] {
		t.busyChanged.Wait()
	}
	if t.closing {
		return nil, false, ErrClosing
	}

	c = t.channels[name]
	switch {
	case origin == byRequest:
		t.noteRequestLocked(name)
	case origin == byReplica && (c == nil || c.copied):
		t.subscription.ChannelInherited(name)
	}
	if c != nil {
		made = c.copied && origin != byRegistry && origin != savedCopy
		if made {
			t.adoptLocked(c)
		}
		return c, made, nil
	}

	copied := origin == savedCopy
	if origin == byRegistry {
		var wanted bool
		wanted, copied = t.subscription.Wants(name)
		if !wanted {
			return nil, false, ErrClosing
		}
	}

	paused = paused || t.startPaused[name]

	// Opening the files must not block publishes, so only the name stays reserved.
	t.busy[name] = true
	t.mu.Unlock()
	c, err = newChannel(t, name, paused, nil)
	t.mu.Lock()
	delete(t.busy, name)
	t.busyChanged.Broadcast()
	if err != nil {
		return nil, false, err
	}

	c.listedFrom = t.noteCreatedLocked(name)
	t.channels[name] = c
	c.copied = copied
	delete(t.startPaused, name)
	if origin == byRequest { // the topic's first answer may have arrived while the files were opened
		t.subscription.ChannelRequested(name)
	}
	c.Ref().followPolicy()
	if t.subscription.ChannelCreated(name, copied) {
		t.followPauseLocked(name, true)
	}
	t.beginBackfillLocked(c)
	t.reportQueueLocked(c)
	t.updateDestinationsLocked()
	return c, !copied, nil
}

// FindChannel returns the named channel, or nil if it does not exist.
func (t *Topic) FindChannel(name string) *Channel {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.channels[name]
}

// DeleteChannel deletes the channel with its messages and disconnects its consumers. An ephemeral
// topic is deleted with its last ordinary channel. The deletion is saved in nsqd.dat before DeleteChannel
// returns; a failed write is retried in the background. It returns ErrChannelNotFound if the
// channel does not exist.
func (t *Topic) DeleteChannel(name string) error {
	t.mu.Lock()
	for t.busy[name] {
		t.busyChanged.Wait()
	}
	// Also if there is no such channel: the subscription may be about to create it.
	t.subscription.ChannelDeleted(name)
	c, ok := t.channels[name]
	ok = ok && !t.closing
	if !t.closing && t.isSaved(name) {
		defer t.env.metadata.Persist() // persist logs a failure and retries
	}
	if ok {
		t.detachLocked(c)
	}
	t.mu.Unlock()
	if !ok {
		t.saveSoon(name)
		return ErrChannelNotFound
	}
	return t.discard(c)
}

// deleteIfUnused deletes an ephemeral channel, unless it has a consumer again or was already deleted.
func (t *Topic) deleteIfUnused(c *Channel) {
	t.mu.Lock()
	unused := !t.closing && t.channels[c.name] == c && c.closeUnused()
	if unused {
		t.detachLocked(c)
	}
	t.mu.Unlock()
	if !unused {
		return
	}
	if err := t.discard(c); err != nil {
		t.env.log.Error(err.Error(), "topic", t.name, "channel", c.name)
	}
}

// detachLocked removes the channel from the topic's map. Its name stays reserved until discard finishes.
func (t *Topic) detachLocked(c *Channel) {
	t.noteUnsaved(c.name)
	delete(t.channels, c.name)
	if t.retention != nil && !c.ephemeral {
		t.retention.deleted[c.name] = true
	}
	t.busy[c.name] = true
	t.updateDestinationsLocked()
}

// discard deletes the messages of a detached channel, disconnects its consumers and frees its name.
func (t *Topic) discard(c *Channel) error {
	t.env.log.Info("CHANNEL(" + c.name + "): deleting")
	err := c.remove()
	c.backlog.replication.save()
	t.mu.Lock()
	delete(t.busy, c.name)
	t.busyChanged.Broadcast()
	t.mu.Unlock()
	if c.copied { // no longer changes, because c is detached
		t.saveSoon(c.name)
		return err
	}
	t.env.metadata.Changed(t.name, c.name, false)
	if t.ephemeral && !t.leavesBacklog(c) {
		err = errors.Join(err, t.table.deleteIfUnused(t))
	}
	return err
}

// openStored is Channel for a name that comes from a replica or the rescue file, and may be that of the retained
// messages.
func (t *Topic) openStored(name string) (*Channel, error) {
	if name != replication.RetainedChannel {
		return t.Channel(name)
	}
	if c := t.retain(true); c != nil {
		return c, nil
	}
	return nil, fmt.Errorf("retain the first messages of %s: %w", t.name, ErrClosing)
}
