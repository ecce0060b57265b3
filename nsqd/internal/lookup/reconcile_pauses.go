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

// ignorePauses returns Paused and Ignored after the untrusted answer a. The accepted pauses stay, so
// that the first trusted answer is compared with the last trusted one.
func ignorePauses(a answer, last *clusterState) (accepted, ignored []string) {
	for name, paused := range pausesOf(a.Topic) {
		had := last.hasPause(name)
		if had {
			accepted = append(accepted, name)
		}
		// Polled nsqlookupds share one clusterState, so a missing pause may be another registry's.
		if last.hasIgnored(name) || (paused != had && (paused || a.Cluster != "")) {
			ignored = append(ignored, name)
		}
	}
	if a.Cluster == "" && last != nil {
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

// applyPauses adds the pauses that changed since the cluster's last answer to u, and returns
// all pauses of a. Because only changes count, a local pause or unpause stays in effect.
func (r *reconciler) applyPauses(a answer, last *clusterState, u *Update) (all []string) {
	for name, paused := range pausesOf(a.Topic) {
		// The answer may be older than a local pause or unpause, so it must not count as a change.
		overridden := last != nil && a.Cluster != "" && r.overridden[name] > 0
		if overridden {
			paused = last.hasPause(name)
		}
		if paused {
			all = append(all, name)
		}

		changed := false
		switch {
		case r.phase == phaseNew:
			changed = paused
		case paused && !overridden && last.hasIgnored(name):
			changed = true
		case a.Cluster == "": // polled answers have no order
		case r.phase == phaseAdopting: // it may have been unpaused here
		case last != nil:
			changed = paused != last.hasPause(name)
		default: // a cluster that has lost its data must unpause nothing
			changed = paused && !slices.ContainsFunc(r.clusters, func(c clusterState) bool { return c.hasPause(name) })
		}

		// A channel that is still to be created gets its pause with its creation.
		if changed && (name == "" || r.local[name]) {
			u.Paused[name] = paused
		} else if _, wanted := r.missing[name]; changed && wanted {
			r.missing[name] = paused
		}
	}

	slices.Sort(all)
	return all
}
