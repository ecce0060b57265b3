package queue

import (
	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/datapath"
)

// isSaved reports whether nsqd.dat lists the named channel of t, or t itself if channel is empty. A change of any
// other name causes no write, and waits for none.
func (t *Topic) isSaved(channel string) bool { return !t.ephemeral && !wire.Ephemeral(channel) }

// noteUnsaved records the creation, change or deletion of the named channel, or of t if channel is empty, which the
// next persist must write. It returns the first version of nsqd.dat that is up to date. The caller holds the mutex
// that guards the changed data.
func (t *Topic) noteUnsaved(channel string) (version int64) {
	if !t.isSaved(channel) {
		return 0
	}
	t.invalidateSaved() // first, so that a write of the new version encodes t again
	return t.env.metadata.NextVersion()
}

// noteCreatedLocked is noteUnsaved for a name that is new or has become ordinary. It returns 0 for a name that is
// being loaded from nsqd.dat.
func (t *Topic) noteCreatedLocked(channel string) (version int64) {
	version = t.noteUnsaved(channel)
	if !t.env.metadata.IsLoaded() {
		return 0
	}
	t.namesListedFrom = max(t.namesListedFrom, version)
	return version
}

// saveSoon schedules a write of nsqd.dat for a change of the named channel, or of t if channel is empty.
func (t *Topic) saveSoon(channel string) {
	if t.isSaved(channel) {
		t.env.metadata.SaveSoon()
	}
}

// persistSetting is Metadata.PersistSetting for the named channel, or for t if channel is empty.
func (t *Topic) persistSetting(channel string) error {
	if !t.isSaved(channel) {
		return nil
	}
	return t.env.metadata.PersistSetting()
}

// AwaitCreation returns nil once the named channel of t, or t itself if channel is empty, survives a crash. It does
// not wait for an ephemeral name, or if the options let a crash lose messages in memory anyway. After an error, the
// name exists, and the write is retried in the background.
func (t *Topic) AwaitCreation(channel string) error {
	t.mu.Lock()
	listed := t.env.metadata.HasVersion(t.namesListedFrom)
	t.mu.Unlock()
	if listed || !t.isSaved(channel) || options.KeepsMessagesInMemory(t.env.opts) {
		return nil
	}
	return t.env.metadata.Persist()
}

// invalidateSaved is noteUnsaved for a change that does not require a write by itself.
func (t *Topic) invalidateSaved() {
	if !t.ephemeral {
		t.env.metadata.Invalidate(t.name)
	}
}

// saved returns the topic's entry in nsqd.dat. Each change of it must call noteUnsaved or invalidateSaved.
func (t *Topic) saved() datapath.SavedTopic {
	t.mu.Lock()
	defer t.mu.Unlock()
	saved := datapath.SavedTopic{
		Name: t.name, Paused: t.paused, PausedAt: int64(t.pausedAt),
		DeadLetters: t.deadLetters, Subscription: t.subscription.State(), Retention: t.savedRetentionLocked(),
	}
	for _, c := range byName(t.channels) {
		if c.ephemeral {
			continue
		}
		c.mu.Lock()
		saved.Channels = append(saved.Channels, datapath.SavedChannel{
			Name: c.name, Paused: c.paused, PausedAt: int64(c.pausedAt), Copied: c.copied,
		})
		c.mu.Unlock()
	}
	return saved
}

// Saved implements datapath.TopicSource.
func (tt *topicTable) Saved(name string) (datapath.SavedTopic, bool) {
	if t := tt.find(name); t != nil {
		return t.saved(), true
	}
	return datapath.SavedTopic{}, false
}

// DurableNames implements datapath.TopicSource.
func (tt *topicTable) DurableNames() (names []string) {
	for _, t := range tt.sorted() {
		if !t.ephemeral {
			names = append(names, t.name)
		}
	}
	return names
}
