package lookup

import (
	"slices"

	"nsqraft/internal/api/wire"
)

// A registration undoes the deletion of a channel, and makes the other nsqds copy it. An nsqd therefore
// withholds the registration of an ordinary channel whose name it has only inherited: from the registry, from
// nsqd.dat or from a replica. The channel receives messages as in upstream NSQ. It is registered when a
// request uses it, or when the registry confirms that it was not deleted.

// A withholding is the reason why a channel is not registered.
type withholding int

const (
	awaitsConfirmation withholding = iota + 1 // it may have been deleted, and a consistent answer must decide
	listedAsAbandoned                         // the registry reports that it was deleted on the nsqds that had it
	notListed                                 // the registry has deleted the name
)

// withhold withholds the registration of a channel, except under upstream's rule.
func (r *reconciler) withhold(name string) {
	if r.mode == CopyNone {
		return
	}
	if r.withheld == nil {
		r.withheld = make(map[string]withholding)
	}
	r.withheld[name] = awaitsConfirmation
}

// release ends the withholding of a channel, and adds it to the next Update.Register if it exists.
func (r *reconciler) release(name string) {
	delete(r.withheld, name)
	if r.local[name] {
		r.released = append(r.released, name)
		r.unsaved = true
	}
}

// wasInUse reports whether the newest answer of a cluster listed the channel as committed and not abandoned.
func (r *reconciler) wasInUse(name string) bool {
	_, found := slices.BinarySearch(r.inUse, name)
	return found
}

// localInUse returns the topic's channels for which wasInUse is true, sorted.
func (r *reconciler) localInUse() (names []string) {
	for _, name := range r.inUse {
		if r.local[name] {
			names = append(names, name)
		}
	}
	return names
}

// correctAbandonments returns the topic of a, without the abandonment of each channel that was in use after its
// last deletion. The registry reports such a channel as abandoned while the nsqds that had registered it are
// stopped or withhold it. a.Topic is not modified.
func (r *reconciler) correctAbandonments(a answer) *wire.TopicSettings {
	known := r.cluster(a.Cluster)
	usedAgain := func(c wire.ChannelSettings) bool {
		heardSinceDeletion := c.Deleted > 0 && known != nil && known.Index >= c.Deleted
		return heardSinceDeletion && r.wasInUse(c.Name)
	}
	if !slices.ContainsFunc(a.Topic.Channels, usedAgain) {
		return a.Topic
	}

	topic := *a.Topic
	topic.Channels = slices.Clone(topic.Channels)
	for i := range topic.Channels {
		if c := &topic.Channels[i]; usedAgain(*c) {
			c.Abandoned, c.Provisional, c.Deleted = false, false, 0
		}
	}
	return &topic
}

// noteInUse records the channels that a lists as in use. a does not lag.
func (r *reconciler) noteInUse(a answer) {
	if a.Cluster == "" || r.mode == CopyNone {
		return
	}
	before := r.localInUse()
	r.inUse = nil
	for _, c := range a.Topic.Channels {
		if !c.Pending && !c.Abandoned {
			r.inUse = append(r.inUse, c.Name)
		}
	}
	slices.Sort(r.inUse)
	r.unsaved = r.unsaved || !slices.Equal(before, r.localInUse())
}

// reviewWithheld applies the answer a to the withheld channels. a must not be lagging. A channel is released for
// registration if a current answer lists it, or if it is not listed and unaware is true. An abandoned channel is never
// released. For a channel that stays withheld, the reason is updated.
//
// unaware reports that a missing name in a is no evidence of a deletion, because the nsqlookupd is polled or its
// registry may have lost its data.
func (r *reconciler) reviewWithheld(a answer, unaware bool, u *Update) {
	if len(r.withheld) == 0 {
		return
	}
	channels := make(map[string]wire.ChannelSettings, len(a.Topic.Channels))
	for _, c := range a.Topic.Channels {
		channels[c.Name] = c
	}

	for name, before := range r.withheld {
		switch c, listed := channels[name]; {
		case c.Abandoned:
			// An abandoned channel is listed too, so this case comes first. A registration would end the
			// abandonment, even a provisional one, and thus undo the deletion.
			r.withheld[name] = listedAsAbandoned
		case listed && a.current(): // the registry confirms that the channel was not deleted
			r.release(name)
		case listed: // the answer is not current, and a partitioned member may still list a deleted channel
			r.withheld[name] = awaitsConfirmation
		case unaware: // not listed, but the registry may have lost the name, and only a registration restores it
			r.release(name)
		default: // not listed by a registry that would know the name, so the channel was deleted
			r.withheld[name] = notListed
		}

		// The nsqd logs the channels in u.Withheld. A channel is added only when it changes from unconfirmed to
		// deleted, so that later answers do not repeat the message. after is 0 if the channel was released.
		after := r.withheld[name]
		deletedElsewhere := after == listedAsAbandoned || after == notListed
		if before == awaitsConfirmation && deletedElsewhere {
			u.Withheld = append(u.Withheld, name)
		}
	}
}

// needsConfirmation reports whether a consistent answer could release a withheld channel.
func (r *reconciler) needsConfirmation() bool {
	for _, reason := range r.withheld {
		if reason == awaitsConfirmation {
			return true
		}
	}
	return false
}
