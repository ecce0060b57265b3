package history

import (
	"maps"
	"slices"
)

// A Backlog is what an nsqd still had to deliver on a channel after the final reads. It includes
// the queued, in-flight and deferred messages of the channel and of its topic.
type Backlog struct {
	Node     string `json:"n"`
	Topic    string `json:"topic,omitempty"`
	Channel  string `json:"ch,omitempty"`
	Messages int    `json:"count,omitempty"`
	// Error is the reason why the nsqd's backlog is unknown, such as an unfinished failover. If it is set, only Node is valid.
	Error string `json:"e,omitempty"`
}

// finalBacklog attributes missing deliveries to messages that were still queued when the run
// ended. It adds up the backlogs of all nsqds, because a failover moves messages between them.
type finalBacklog struct {
	left    map[[2]string]int // the part of the backlog that is not yet attributed, by topic and channel
	unknown map[string]bool   // nsqds that did not report their backlog
	queued  int               // missing deliveries attributed to a backlog
	open    int               // missing deliveries that may be in an unknown backlog
}

func newFinalBacklog(all []Backlog) *finalBacklog {
	b := &finalBacklog{left: make(map[[2]string]int), unknown: make(map[string]bool)}
	for _, one := range all {
		b.left[[2]string{one.Topic, one.Channel}] += one.Messages
		if one.Error != "" {
			b.unknown[one.Node] = true
		}
	}
	return b
}

// excuses reports whether a message that never reached c may still be queued, and counts it.
func (b *finalBacklog) excuses(c channelAt) bool {
	switch key := [2]string{c.topic, c.channel}; {
	case b.left[key] > 0:
		b.left[key]--
		b.queued++
	case len(b.unknown) > 0:
		b.open++
	default:
		return false
	}
	return true
}

// report makes f inconclusive if any delivery was excused.
func (b *finalBacklog) report(f *finding) {
	if b.open > 0 {
		f.markInconclusive("%s may still be queued, because the backlog of %v is unknown",
			numbered(b.open, "missing delivery"), slices.Sorted(maps.Keys(b.unknown)))
	}
	if b.queued > 0 {
		f.markInconclusive("the run ended with %s still queued", numbered(b.queued, "delivery"))
	}
}
