package main

import (
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/replicaset"
)

// checkZones warns of each primary whose replica shares its zone or region, although a running nsqd is in another one.
func (d *doctor) checkZones(v *clusterinfo.View) {
	const hint = "a primary moves its replica automatically; if this warning stays, check that the primary is upgraded, " +
		"that it can reach the other nsqd, and that the other nsqd has disk space for the copy (--copies-disk-percent)"

	for _, primary := range v.Nodes {
		own := primary.Replication()
		if primary.Stale() || own == nil || own.Keeper == "" {
			continue
		}
		replica := v.Responding(own.KeeperID, own.Keeper)
		if replica == nil {
			continue
		}

		best := replica
		for _, n := range v.Nodes {
			if canBeReplica(n) && zoneDistance(primary, n) > zoneDistance(primary, best) {
				best = n
			}
		}
		if shared := sharedLocation(primary, replica); best != replica && shared != "" {
			d.warn("zones", "nsqd "+primary.Address, hint,
				"it and its replica, nsqd %s, are both in %s, although nsqd %s is outside it", replica.Address, shared, best.Address)
		}
	}
}

// canBeReplica reports whether n is a registered nsqraft nsqd that responds and is not draining.
func canBeReplica(n *clusterinfo.Node) bool {
	return n.State == clusterinfo.Up && n.GoneSince.IsZero() && n.DataID() != ""
}

// zoneDistance returns the distance between two nsqds, ignoring their hosts and failure domains.
func zoneDistance(a, b *clusterinfo.Node) replicaset.Distance {
	from := replicaset.Node{Zone: a.TopologyZone, Region: a.TopologyRegion}
	return from.Distance(replicaset.Node{Zone: b.TopologyZone, Region: b.TopologyRegion})
}

// sharedLocation names the zone, or else the region, that both nsqds are known to be in. It returns "" if there is none.
func sharedLocation(a, b *clusterinfo.Node) string {
	switch {
	case a.TopologyZone != "" && b.TopologyZone != "" && zoneDistance(a, b) == 0:
		return "zone " + a.TopologyZone
	case a.TopologyRegion != "" && a.TopologyRegion == b.TopologyRegion:
		return "region " + a.TopologyRegion
	}
	return ""
}
