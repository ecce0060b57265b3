package fsm

import "slices"

// Forget removes from the Fork the names that base lacks and that no session of the Fork still registers. base is the
// committed View from which the Fork was made.
//
// Forget always examines the topic. If the topic stays, Forget examines the channel with the given name, or all
// channels if name is empty.
//
// A durable name normally outlives its registrations. Forget lets an uncommitted REGISTER and its UNREGISTER cancel
// out, as if the name had never been registered.
func (f *Fork) Forget(base *View, topic, name string) {
	r := &f.registry
	t, known := r.topics.Get(topic)
	if !known {
		return
	}
	// committed is nil if the topic exists only in the Fork. A dormant topic counts, because its channels must stay.
	committed := base.TopicOrDormant(topic)
	if committed == nil && !t.Registered() {
		r.dropTopic(r.ownTopic(t)) // with all its channels
		return
	}

	names := []string{name}
	if name == "" {
		names = t.channels.Keys() // not t.Channels, whose cached result the loop could make outdated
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
