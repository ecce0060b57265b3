package lookup

import "nsqraft/internal/api/wire"

// Withheld reports whether the channel must not be registered, because it may have been deleted elsewhere.
// Update.Register or ChannelRequested reports the end of that state.
func (s *Subscription) Withheld(channel string) bool {
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	return s.reconciler.withheld[channel] != 0
}

// ChannelLoadedEmpty records that an ordinary channel of nsqd.dat has no messages. If the registry listed it
// before the restart, it may have been deleted since, and is Withheld. Call it before Client.Open.
func (s *Subscription) ChannelLoadedEmpty(channel string) {
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	if s.reconciler.wasInUse(channel) {
		s.topic.StateChanged()
		s.reconciler.withhold(channel)
	}
}

// ChannelInherited records that an ordinary channel exists only because a replica lists it. Unless the
// registry lists it as in use, it is Withheld.
func (s *Subscription) ChannelInherited(channel string) {
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	if !wire.Ephemeral(channel) && !s.reconciler.wasInUse(channel) {
		s.topic.StateChanged()
		s.reconciler.withhold(channel)
		s.topics.confirm(s)
	}
}

// ChannelRequested records that a consumer, an operator or recovered messages need the channel. It reports
// whether the channel was Withheld until now; the caller must then register it.
func (s *Subscription) ChannelRequested(channel string) (wasWithheld bool) {
	s.topics.mu.Lock()
	defer s.topics.mu.Unlock()
	if s.reconciler.withheld[channel] == 0 {
		return false
	}
	s.topic.StateChanged()
	delete(s.reconciler.withheld, channel)
	return true
}

// UnlistedChannels returns the Withheld channels that the registry does not list, in no particular order.
func (c *Client) UnlistedChannels() (all []Registration) {
	c.topics.mu.Lock()
	defer c.topics.mu.Unlock()
	for topic, s := range c.topics.all {
		for channel, reason := range s.reconciler.withheld {
			if reason == notListed {
				all = append(all, Registration{topic, channel})
			}
		}
	}
	return all
}
