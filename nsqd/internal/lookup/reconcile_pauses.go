package lookup

import (
	"iter"
	"slices"

	"nsqraft/internal/api/wire"
)

// forward passes an event of l to the topics. q is the question that it answers, or zero.
func (l *link) forward(e wire.SubscriptionEvent, q question) {
	untrusted := e.Topic != nil && l.client.trust.withholdsPauses(l)
	if untrusted && l.isNsqraft() && l.client.topics.changesPauses(e) {
		l.client.trust.ignore(l, "pauses")
	}
	l.client.topics.received(l.source, e, q, untrusted)
}

// changesPauses reports whether a has other pauses than its topic last accepted from that cluster.
func (t *topics) changesPauses(a wire.SubscriptionEvent) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.all[a.Topic.Name]
	if s == nil {
		return false
	}
	last := s.reconciler.cluster(a.Cluster)
	for name, paused := range pausesOf(a.Topic) {
		if paused != last.hasPause(name) {
			return true
		}
	}
	return false
}

// refresh asks src about all topics again.
func (t *topics) refresh(src *source) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.askAll(src)
}

// pausesOf yields whether each committed channel is paused, and under the name "" the topic.
// Deleting a name from the registry drops its pause, but must not resume delivery, so such a name
// is not yielded.
func pausesOf(topic *wire.TopicSettings) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		if (topic.Exists || topic.Paused) && !yield("", topic.Paused) {
			return
		}
		for _, c := range topic.Channels {
			if !c.Pending && !yield(c.Name, c.Paused) {
				return
			}
		}
	}
}

// hasPause reports whether name is in Paused. c may be nil.
func (c *clusterState) hasPause(name string) bool { return c != nil && containsSorted(c.Paused, name) }

// hasIgnored reports whether name is in Ignored. c may be nil.
func (c *clusterState) hasIgnored(name string) bool {
	return c != nil && containsSorted(c.Ignored, name)
}

func containsSorted(names []string, name string) bool {
	_, found := slices.BinarySearch(names, name)
	return found
}

// followPauses adds the pauses of a that apply to u, and records a as the newest answer of its
// cluster. last is the previous one, or nil. It clears the pauses of an untrusted answer, so that no
// channel is created paused.
func (r *reconciler) followPauses(a answer, last *clusterState, u *Update) *clusterState {
	var accepted, ignored []string
	if a.untrusted {
		accepted, ignored = ignorePauses(a, last)
		for i := range a.Topic.Channels {
			a.Topic.Channels[i].Paused = false
		}
	} else {
		accepted = r.applyPauses(a, last, u)
		ignored = r.stillIgnored(a, last)
	}
	c := r.record(a.SubscriptionEvent, accepted)
	r.unsaved = r.unsaved || !slices.Equal(c.Ignored, ignored)
	c.Ignored = ignored
	return c
}

// ignorePauses records the pauses of the untrusted answer a without applying them. last is the previous state of the
// answer's cluster, or nil. Both results are sorted names, in which "" is the topic.
//
// accepted replaces last.Paused. It has the pauses of the last trusted answer, so that the next trusted answer reveals
// the changes since then.
//
// ignored replaces last.Ignored. It has the names whose pause has changed since the last trusted answer. A name stays
// in ignored even if its pause changes back. A pause that was withdrawn and set again is thus applied once the cluster
// is trusted.
//
// The registry deletes a pause together with its name, so both results normally drop a name that a omits.
//
// All polled nsqlookupds share one clusterState, whose cluster ID is empty. A pause in last may then come from another
// registry than a. A polled answer therefore shows no unpause, and drops no name from accepted.
func ignorePauses(a answer, last *clusterState) (accepted, ignored []string) {
	for name, paused := range pausesOf(a.Topic) {
		had := last.hasPause(name) // in the last trusted answer
		if had {
			accepted = append(accepted, name)
		}
		newPause := paused && !had
		newUnpause := !paused && had && a.Cluster != ""
		if last.hasIgnored(name) || newPause || newUnpause {
			ignored = append(ignored, name)
		}
	}
	if a.Cluster == "" && last != nil {
		// Only accepted keeps the omitted names. An ignored pause of such a name is forgotten until an untrusted answer
		// reports the pause again.
		accepted = last.Paused
	}
	slices.Sort(ignored)
	return slices.Sorted(slices.Values(accepted)), ignored
}

// stillIgnored returns Ignored after the trusted answer a, which does not count for the names that
// have a local request in transit.
func (r *reconciler) stillIgnored(a answer, last *clusterState) []string {
	if last == nil || a.Cluster == "" {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(last.Ignored), func(name string) bool { return r.overridden[name] == 0 })
}

// applyPauses adds to u the pauses and unpauses that the trusted answer a has made since last, the previous answer of
// its cluster. last is nil if there is none. Because only changes count, a local pause or unpause stays in effect. The
// result is the sorted names that count as paused, with which the next answer is compared. The name "" is the topic.
func (r *reconciler) applyPauses(a answer, last *clusterState, u *Update) (all []string) {
	// An override keeps the cluster's previous value, so it needs a previous answer. A cluster's first answer can thus
	// pause a name despite a local request. If that pause is outdated, a later answer undoes it as a change. Polled
	// answers, which have no cluster ID, are never overridden.
	canOverride := last != nil && a.Cluster != ""

	for name, paused := range pausesOf(a.Topic) {
		var changed bool
		if canOverride && r.overridden[name] > 0 {
			// The name was recently paused or unpaused on this nsqd, and a may be older than that request. The previous
			// value stays, so that a later answer still reveals a real change.
			paused = last.hasPause(name)
			changed = paused && r.phase == phaseNew // a new topic starts with all of the registry's pauses
		} else {
			changed = r.pauseChanged(a.Cluster, last, name, paused)
		}
		if paused {
			all = append(all, name)
		}
		if !changed {
			continue
		}

		// A channel that the topic neither has nor wants needs no change. If the topic wants the channel later,
		// reconciler.want takes the pause from the answer that lists it.
		if exists := name == "" || r.local[name]; exists {
			u.Paused[name] = paused
		} else if _, wanted := r.missing[name]; wanted {
			r.missing[name] = paused // the channel gets its pause when it is created
		}
	}

	slices.Sort(all)
	return all
}

// pauseChanged reports whether paused, the value of name in a trusted answer, is a change that the topic must apply.
// cluster is the answer's cluster ID, which is empty for a polled nsqlookupd. last is the previous answer of that
// cluster, or nil; its methods accept nil.
func (r *reconciler) pauseChanged(cluster string, last *clusterState, name string, paused bool) bool {
	if r.phase == phaseNew {
		return paused // a new topic starts with all of the registry's pauses
	}
	// A pause that was made while the cluster was not trusted has not been applied yet. An ignored unpause needs no such
	// rule: last still has the pause, so the comparison below finds the change.
	if paused && last.hasIgnored(name) {
		return true
	}

	// Any other change must follow from a comparison with earlier answers.
	if cluster == "" {
		return false // polled answers have no order, so a difference between two of them is no evidence of a change
	}
	if r.phase == phaseAdopting {
		// The topic has no record of earlier answers. The registry's pause may be an old one that a local request has
		// undone since.
		return false
	}
	if last != nil {
		return paused != last.hasPause(name)
	}

	// This is the first answer of a cluster, which may be an empty replacement for a cluster that lost its data. The
	// answer must therefore unpause nothing. A pause that another known cluster has too is not new, and a local request
	// may have undone it.
	return paused && !slices.ContainsFunc(r.clusters, func(c clusterState) bool { return c.hasPause(name) })
}
