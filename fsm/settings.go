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
		change.previous, change.depth = r.history, r.history.depth+1
	}
	r.history = change
}

// SettingsChanged returns the topics whose durable channels or pauses may differ between
// the two views, possibly with duplicates. Its cost is proportional to the result.
//
// If ok is false, any topic may differ. That happens across a Restore, and once in several
// thousand changes.
func (v *View) SettingsChanged(other *View) (topics []string, ok bool) {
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

// declareChannel applies CreateChannel. Unlike a registration, it records the index.
func (r *Registry) declareChannel(topic, name string) Result {
	before := r.counts.Channels
	t := r.createChannel(r.createTopic(topic), name)
	if r.counts.Channels > before {
		t.channels.Set(r.index, name, channel{name: name, declared: r.index})
	}
	return ResultOK
}

// Declared returns the index of the CreateChannel mutation that added the channel. It
// returns 0 if a registration added the channel, or if a snapshot of version 0.5.0 or earlier held it.
func (t *Topic) Declared(channel string) uint64 {
	c, _ := t.channels.Get(channel)
	return c.declared
}
