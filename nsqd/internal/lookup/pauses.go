package lookup

import (
	"slices"

	"nsqraft/internal/wire"
)

// applyPauses adds the pauses that changed since the cluster's last answer to u, and returns
// all pauses of a. Because only changes count, a local pause or unpause stays in effect.
func (r *reconciler) applyPauses(a wire.SubscriptionEvent, last *clusterState, u *Update) (all []string) {
	visit := func(name string, paused bool) {
		hadPause := func(c clusterState) bool {
			_, found := slices.BinarySearch(c.Paused, name)
			return found
		}
		if last != nil && a.Cluster != "" && r.overridden[name] > 0 {
			paused = hadPause(*last)
		}
		if paused {
			all = append(all, name)
		}
		changed := false
		switch {
		case r.phase == phaseNew:
			changed = paused
		case a.Cluster == "": // polled answers have no order
		case r.phase == phaseAdopting: // it may have been unpaused here
		case last != nil:
			changed = paused != hadPause(*last)
		default: // a cluster that has lost its data must unpause nothing
			changed = paused && !slices.ContainsFunc(r.clusters, hadPause)
		}
		if changed && (name == "" || r.local[name]) {
			u.Paused[name] = paused
		} else if _, wanted := r.missing[name]; changed && wanted {
			r.missing[name] = paused
		}
	}
	// Deleting a name from the registry drops its pause, but must not resume delivery.
	if a.Topic.Exists || a.Topic.Paused {
		visit("", a.Topic.Paused)
	}
	for _, c := range a.Topic.Channels {
		if !c.Pending {
			visit(c.Name, c.Paused)
		}
	}
	slices.Sort(all)
	return all
}
