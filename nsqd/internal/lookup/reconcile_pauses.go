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

// ignorePauses returns the sorted values of clusterState.Paused and clusterState.Ignored after the untrusted
// answer a. last is the cluster's previous state, or nil. The accepted pauses stay, so that the first trusted
// answer is compared with the last trusted one. The ignored names accumulate until that answer, so that a pause
// that was withdrawn and set again in the meantime still counts as a change.
func ignorePauses(a answer, last *clusterState) (accepted, ignored []string) {
	for name, paused := range pausesOf(a.Topic) {
		had := last.hasPause(name)
		if had {
			accepted = append(accepted, name)
		}
		newPause := paused && !had
		// Polled nsqlookupds share one clusterState, so a missing pause may be another registry's.
		newUnpause := !paused && had && a.Cluster != ""
		if last.hasIgnored(name) || newPause || newUnpause {
			ignored = append(ignored, name)
		}
	}
	if a.Cluster == "" && last != nil {
		// A name that this answer omits may have been paused by another polled nsqlookupd, so all pauses stay.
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

// applyPauses adds to u the pauses and unpauses that the trusted answer a has made since last, the previous
// answer of its cluster. last is nil if there is none. Because only changes count, a local pause or unpause
// stays in effect. The result is the sorted names with which the next answer is compared; "" is the topic.
func (r *reconciler) applyPauses(a answer, last *clusterState, u *Update) (all []string) {
	for name, paused := range pausesOf(a.Topic) {
		// The answer may be older than a local pause or unpause, so it must not count as a change.
		// The previous value is kept, so that a later answer still reveals a real change.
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
			// A new topic starts with all of the registry's pauses.
			changed = paused
		case paused && !overridden && last.hasIgnored(name):
			// The pause was made while the cluster was not trusted, and has not been applied yet.
			changed = true
		case a.Cluster == "":
			// Polled answers have no order, so a difference between two of them is no evidence of a change.
		case r.phase == phaseAdopting:
			// The topic has no record of earlier answers, and may have been unpaused here after this pause.
		case last != nil:
			changed = paused != last.hasPause(name)
		default:
			// This is the first answer of a cluster, which may have replaced one that lost its data. It must
			// unpause nothing. A pause that a known cluster has too is not new, and may have been undone here.
			changed = paused && !slices.ContainsFunc(r.clusters, func(c clusterState) bool { return c.hasPause(name) })
		}

		if !changed {
			continue
		}
		if exists := name == "" || r.local[name]; exists {
			u.Paused[name] = paused
		} else if _, wanted := r.missing[name]; wanted {
			r.missing[name] = paused // the channel gets its pause when it is created
		}
	}

	slices.Sort(all)
	return all
}
