package api

import (
	"slices"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/presence"
)

// markRevived reports the channels as provisionally abandoned that were deleted from the registry and have
// returned without evidence of use. Upstream nsqd also registers the names that it has only inherited, from its
// nsqd.dat or from a partitioned member. nsqds make no new copy of such a channel, and remove none.
func markRevived(v *fsm.View, topic *wire.TopicSettings) {
	for i := range topic.Channels {
		c := &topic.Channels[i]
		byOperator := c.Declared > 0 || c.Paused
		deleted := v.DeletedAt(topic.Name, c.Name)
		revived := deleted > 0 && !c.Abandoned
		if revived && !byOperator && !registeredByNsqraft(v, topic.Name, c.Name) {
			c.Abandoned = true
			c.Provisional = true
			c.Deleted = deleted
		}
	}
}

// registeredByNsqraft reports whether an nsqd of this project has registered the channel.
func registeredByNsqraft(v *fsm.View, topic, channel string) bool {
	t := v.Topic(topic)
	if t == nil {
		return false
	}
	holds := func(id fsm.SessionID) bool { return v.Holds(id, topic, channel) }
	for _, p := range t.Producers() {
		if presence.IsNsqraft(p.Info) && slices.ContainsFunc(v.Producer(p.ID).Sessions(), holds) {
			return true
		}
	}
	return false
}
