package queue

import "nsqraft/nsqd/internal/queue/internal/datapath"

// noteUnsaved records a change of t.saved, or the creation or deletion of t, which the next persist must
// write. It returns the version of that change. The caller holds the mutex that guards the changed data.
func (t *Topic) noteUnsaved() (version int64) {
	t.invalidateSaved() // first, so that a write of the new version encodes t again
	return t.env.metadata.NextVersion()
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
		DeadLetters: t.deadLetters, Subscription: t.subscription.State(),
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
