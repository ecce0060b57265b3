package fsm

import "slices"

// Forget removes the names that exist only because of registrations in the Fork that have ended since.
// These are the names that base, the forked View, lacks and that no session of the Fork has registered.
// Forget examines one channel, or the topic and all its channels if name is empty.
//
// A durable name normally outlives its registrations. Forget lets an uncommitted REGISTER and its
// UNREGISTER cancel out, as if the name had never been registered.
func (f *Fork) Forget(base *View, topic, name string) {
	r := &f.registry
	t, known := r.topics.Get(topic)
	if !known {
		return
	}
	committed := base.TopicOrDormant(topic)
	if committed == nil && !t.Registered() {
		r.dropTopic(r.ownTopic(t)) // with all its channels
		return
	}

	names := []string{name}
	if name == "" {
		names = t.channels.Keys() // Topic.Channels would cache a list that the loop may change
	}
	for _, name := range names {
		onlyInFork := t.channels.Contains(name) && (committed == nil || !committed.channels.Contains(name))
		if onlyInFork && !t.registers(name) {
			t = r.ownTopic(t)
			r.dropChannel(t, name)
		}
	}
}

// registers reports whether any session has registered the channel.
func (t *Topic) registers(channel string) (found bool) {
	t.listings.Scan(func(_ string, l *listing) bool {
		found = slices.ContainsFunc(l.holdings, func(h holding) bool { return h.has(channel) })
		return !found
	})
	return found
}
