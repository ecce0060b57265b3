package queue

// noteUnsaved records a change of t.saved, or the creation or deletion of t, which the next persist must
// write. It returns the version of that change. The caller holds the mutex that guards the changed data.
func (t *Topic) noteUnsaved() (version int64) {
	t.invalidateSaved() // first, so that a write of the new version encodes t again
	return t.env.metadata.nextVersion()
}

// invalidateSaved is noteUnsaved for a change that does not require a write by itself.
func (t *Topic) invalidateSaved() {
	if !t.ephemeral {
		t.env.metadata.invalidate(t.name)
	}
}

// saved returns the topic's entry in nsqd.dat. Each change of it must call noteUnsaved or invalidateSaved.
func (t *Topic) saved() savedTopic {
	t.mu.Lock()
	defer t.mu.Unlock()
	saved := savedTopic{Name: t.name, Paused: t.paused, PausedAt: int64(t.pausedAt), DeadLetters: t.deadLetters, Subscription: t.subscription.State()}
	for _, c := range byName(t.channels) {
		if c.ephemeral {
			continue
		}
		c.mu.Lock()
		saved.Channels = append(saved.Channels, savedChannel{Name: c.name, Paused: c.paused, PausedAt: int64(c.pausedAt), Copied: c.copied})
		c.mu.Unlock()
	}
	return saved
}

// Saved implements topicSource.
func (tt *topicTable) Saved(name string) (savedTopic, bool) {
	if t := tt.find(name); t != nil {
		return t.saved(), true
	}
	return savedTopic{}, false
}

// DurableNames implements topicSource.
func (tt *topicTable) DurableNames() (names []string) {
	for _, t := range tt.sorted() {
		if !t.ephemeral {
			names = append(names, t.name)
		}
	}
	return names
}
