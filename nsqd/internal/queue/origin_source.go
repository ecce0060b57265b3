package queue

// IsDeadLetterSource reports whether a policy moves dead letters out of q's topic or one of its channels,
// and no policy moves any into it. The messages of such a topic are live.
func (q Ref) IsDeadLetterSource() bool {
	t := q.topic
	policies := t.env.policies.Load()
	if policies.IsDeadLetterTopic(t.name) {
		return false
	}
	hasDestination := func(channel string) bool {
		p := policies.Resolve(t.name, channel)
		return p != nil && p.DeadLetterTopic != ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for channel := range t.channels {
		if hasDestination(channel) {
			return true
		}
	}
	return hasDestination("")
}
