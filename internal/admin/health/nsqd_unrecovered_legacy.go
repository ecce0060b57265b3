package health

import (
	"slices"

	"nsqraft/internal/api/cluster"
)

// legacyUnrecovered returns the absent primaries that were replaced together with their replicas. It stands in
// for cluster.Status.Unrecovered, which members of version 0.9.0 and earlier omit.
func (e *evaluation) legacyUnrecovered() (all []cluster.Unrecovered) {
	if len(e.cluster.Unrecovered) > 0 {
		return nil
	}
	replaced := func(id, address string) bool {
		n := e.view.Node(address)
		return n != nil && !n.Is(id, address) && e.view.Responding(id, address) == nil
	}

	for _, a := range e.cluster.Absent {
		i := slices.IndexFunc(e.cluster.Kept, func(c cluster.Copy) bool { return c.ID == a.ID && !c.Taken })
		if i < 0 || a.WrittenOff || e.view.At.Sub(a.Since) >= lossReportedFor {
			continue
		}
		if c := e.cluster.Kept[i]; replaced(a.ID, a.NSQD) && replaced(c.KeeperID, c.Keeper) {
			all = append(all, cluster.Unrecovered{NSQD: a.NSQD, ID: a.ID, Since: a.Since, Messages: a.Messages,
				Cause: cluster.ReplicaMissing, Replica: c.Keeper, Replaced: true})
		}
	}
	return all
}
