package queue

import (
	"maps"
	"slices"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/options"
)

// AdvisesBatches reports whether a client that loads many messages into the named topic should use MPUB. That
// is so if each publish waits for the disk or the replica, and the topic has no ephemeral channel. Batches
// arrive faster than a consumer reads them, and an ephemeral channel would drop the excess.
//
// The topic need not exist, and is not created.
func (b *Broker) AdvisesBatches(name string) bool {
	t := b.FindTopic(name)
	if t == nil {
		return options.WritesPublishes(b.env.opts) && !wire.Ephemeral(name)
	}
	t.mu.Lock()
	channels := slices.Collect(maps.Values(t.channels)) // nil if there is none
	t.mu.Unlock()
	return t.awaitsDisk(channels) && !slices.ContainsFunc(channels, func(c *Channel) bool { return c.ephemeral })
}
