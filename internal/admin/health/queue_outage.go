package health

import (
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/progress"
)

// publishOutage returns the title and the advice if full queues refuse every publish to t, and otherwise
// empty strings. Free capacity does not help if the publishers stay connected to a full nsqd. A full
// dead-letter topic is no outage: its sources keep their messages.
func (e *evaluation) publishOutage(t *clusterinfo.Topic) (what, do string) {
	const remedy = "Start its consumers, delete the channel if it is unused, or raise the limit with `nsqctl policy update`."
	var full, free, failing, accepting bool
	for _, on := range t.Nodes {
		if on.Node.State != clusterinfo.Up {
			continue
		}
		refuses, retried := topicRefusal(on.Stats, on.Node.Clock())
		if refuses {
			full = true
			failing = failing || retried
		} else {
			free = true
			accepting = accepting || mayBeAccepting(on.Stats, on.Node.Clock())
		}
	}

	switch {
	case !full || e.deadLetterTopics[t.Name]:
	case !free:
		return "No nsqd accepts publishes for topic " + t.Name + ".",
			"A full queue that does not shrink refuses every publish to its topic. " + remedy
	case failing && !accepting:
		return "All publishes to topic " + t.Name + " fail.",
			"The publishers keep using an nsqd whose queue is full, for example through a proxy. " + remedy
	}
	return "", ""
}

// topicRefusal reports whether a queue of t refuses every publish, and whether publishers keep trying. now
// is in Unix seconds of the nsqd's clock.
func topicRefusal(t *clusterinfo.TopicStats, now int64) (refuses, retried bool) {
	refuses = progress.BlocksTopic(t.Policy, now)
	retried = refuses && progress.KeepsRejecting(t.Policy, now)
	for _, c := range t.Channels {
		if c.Policy != nil && new(c.State()).BlocksTopic(c.Policy, now) {
			refuses = true
			retried = retried || progress.KeepsRejecting(c.Policy, now)
		}
	}
	return refuses, retried
}

// mayBeAccepting reports whether t has accepted a publish within progress.Window, or at an unknown time.
func mayBeAccepting(t *clusterinfo.TopicStats, now int64) bool {
	return t.MessageCount > 0 && (t.LastPublish == 0 || elapsed(t.LastPublish, now) <= progress.Window)
}
