package fsm

import "slices"

// Forget removes the names that base lacks and that no session of the Fork has registered. It examines
// one channel, or the topic and all its channels if name is empty. base is the forked View.
//
// After a removal, this leaves the Fork as if the name had never been registered.
func (f *Fork) Forget(base *View, topic, name string) {
	r := &f.registry
	t, known := r.topics.Get(topic)
	if !known {
		return
	}
	committed := base.TopicOrDormant(topic)
	if committed == nil && t.listings.Len() == 0 {
		r.dropTopic(r.ownTopic(t))
		return
	}
	names := []string{name}
	if name == "" {
		names = t.channels.Keys() // Channels would cache an intermediate state
	}
	for _, name := range names {
		if t.channels.Contains(name) && (committed == nil || !committed.channels.Contains(name)) && !t.registers(name) {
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
