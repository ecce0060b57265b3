package clusterinfo

import (
	"slices"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
)

// DeadLetterTopics returns the dead-letter topics of the registry's policies, and of those that nsqds have.
func (v *View) DeadLetterTopics() map[string]bool {
	topics := make(map[string]bool)
	if stored := v.Policies(); stored != nil {
		for _, p := range stored.Policies {
			topics[p.DeadLetterTopic] = true
		}
	}

	add := func(s *policy.Status) {
		if s != nil && s.Applied != nil {
			topics[s.Applied.DeadLetterTopic] = true
		}
	}
	for _, t := range v.Topics {
		add(t.Policy)
		for _, c := range t.Channels {
			add(c.Policy)
			if slices.ContainsFunc(c.Nodes, func(on *ChannelOnNode) bool {
				return on.Stats.Progress != nil && on.Stats.Progress.DeadLetters
			}) {
				topics[t.Name] = true
			}
		}
	}
	return topics
}

// A DeadLetterSource is a topic that policies move dead letters out of, and none into. Its messages are live.
type DeadLetterSource struct {
	Topic        string
	Destinations []string // its dead-letter topics; not empty
}

func (s *DeadLetterSource) Error() string {
	return "topic " + s.Topic + " holds live messages; its dead letters are in " + format.List(s.Destinations)
}

// DeadLetterSource describes t, or returns nil if t is not such a source. If the named channel has a
// dead-letter topic, that is the first destination.
func (v *View) DeadLetterSource(t *Topic, channel string) *DeadLetterSource {
	var stored *policy.Set
	if v.Policies() != nil {
		stored = v.Policies().Set
	}

	s := &DeadLetterSource{Topic: t.Name}
	add := func(queue string, status *policy.Status) {
		policies := []*policy.Policy{stored.Resolve(t.Name, queue)}
		if status != nil {
			policies = append(policies, status.Applied)
		}
		for _, p := range policies {
			if p != nil && p.DeadLetterTopic != "" && !slices.Contains(s.Destinations, p.DeadLetterTopic) {
				s.Destinations = append(s.Destinations, p.DeadLetterTopic)
			}
		}
	}

	named := t.Channel(channel)
	if named != nil {
		add(channel, named.Policy)
	}
	for _, c := range t.Channels {
		add(c.Name, c.Policy)
	}
	add("", t.Policy)

	if s.Destinations == nil || v.DeadLetterTopics()[t.Name] {
		return nil
	}
	return s
}
