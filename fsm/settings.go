package fsm

// A topic's settings are the part of the registry that nsqds follow: its durable channels
// and its pauses. This file tracks changes to them. The tracking is local to a process: it
// is in neither the snapshot nor the hash.

// maxHistory bounds the settings changes that a View keeps.
const maxHistory = 8192

// A settingsChange is an element of an immutable list, newest first. Views that derive from
// one another share the tail of the list.
type settingsChange struct {
	topic    string
	previous *settingsChange
	depth    int // number of earlier elements
}

// settingsChanged records a change to a channel, or to the topic if channel is empty.
func (r *Registry) settingsChanged(topic, channel string) {
	if ephemeral(channel) {
		return
	}
	change := &settingsChange{topic: topic}
	if r.history.depth < maxHistory {
		change.previous = r.history
		change.depth = r.history.depth + 1
	}
	r.history = change
}

// SettingsChanged returns the topics whose durable channels or pauses may differ between
// the two views, possibly with duplicates. Its cost is proportional to the result.
//
// If ok is false, any topic may differ. That happens across a Restore, and once in several
// thousand changes.
func (v *View) SettingsChanged(other *View) (topics []string, ok bool) {
	// Each step shortens the longer list, until both have reached their common tail.
	for a, b := v.history, other.history; a != b; a = a.previous {
		if a.depth < b.depth {
			a, b = b, a
		}
		if a.previous == nil {
			return nil, false
		}
		topics = append(topics, a.topic)
	}
	return topics, true
}

// declare applies CreateTopic and CreateChannel. Unlike a registration, it records the index in the
// channel, and the channel never expires.
func (r *Registry) declare(n queue, fence uint64) Result {
	if r.fencedOut(n.topic, n.channel, fence) {
		return ResultStale
	}
	existed := r.exists(n.topic, n.channel)
	t := r.createChannel(r.createTopic(n.topic), n.channel)
	if n.channel == "" || t.Declared(n.channel) > 0 {
		return ResultOK // only the first declaration of a channel is recorded
	}
	if existed && r.lifeCycleSince == 0 {
		return ResultOK // stored logs rely on this: before the life cycle, the declaration has no effect
	}

	r.pinChannel(n)
	t = r.mutableTopic(n.topic)
	c, _ := t.channels.Get(n.channel)
	c.declared = r.index
	t.channels.Set(r.index, c.name, c)
	r.settingsChanged(n.topic, n.channel)
	return ResultOK
}

// Declared returns the index of the first CreateChannel mutation for the channel. It returns 0 if
// only nsqds have registered the channel, or if a snapshot of version 0.5.0 or earlier held it. Before
// EnableLifeCycle, a CreateChannel counts only if it added the channel.
func (t *Topic) Declared(channel string) uint64 {
	c, _ := t.channels.Get(channel)
	return c.declared
}
