package main

import (
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/replicaset"
)

// checkZones warns of each primary whose replica shares its zone or region, although it prefers a running nsqd
// in another one. It also warns of a replica that is needlessly outside a preferred region.
func (d *doctor) checkZones(v *clusterinfo.View) {
	const hint = "a primary moves its replica automatically, but up to 5 minutes late if the other nsqd keeps restarting; " +
		"if this warning stays, check that the primary can reach the other nsqd, " +
		"and that the other nsqd has disk space for the copy (--copies-disk-percent)"

	for _, primary := range v.Nodes {
		replica, better := betterReplica(v, primary)
		if better == nil {
			continue
		}

		current := zoneDistance(primary, replica)
		switch shared, possible := sharedLocation(primary, replica), zoneDistance(primary, better); {
		case possible > current && shared != "":
			d.warn("zones", "nsqd "+primary.Address, hint,
				"it and its replica, nsqd %s, are both in %s, although nsqd %s is outside it", replica.Address, shared, better.Address)
		case possible < current && better.TopologyRegion == primary.TopologyRegion:
			d.warn("zones", "nsqd "+primary.Address, hint,
				"it runs with --copies-prefer-own-region, but its replica, nsqd %s, is in region %s, although nsqd %s is in region %s",
				replica.Address, replica.TopologyRegion, better.Address, better.TopologyRegion)
		}
	}
}

// betterReplica returns the replica of primary, and the nsqd whose location primary prefers most. Both are nil
// unless the replica responds and is placed worse than that nsqd.
func betterReplica(v *clusterinfo.View, primary *clusterinfo.Node) (replica, better *clusterinfo.Node) {
	own := primary.Replication()
	if primary.Stale() || own == nil || own.Keeper == "" {
		return nil, nil
	}
	replica = v.Responding(own.KeeperID, own.Keeper)
	if replica == nil {
		return nil, nil
	}

	preference := func(n *clusterinfo.Node) replicaset.Preference {
		return locationOf(primary).Preference(locationOf(n), own.PrefersOwnRegion)
	}
	better = replica
	for _, n := range v.Nodes {
		if canBeReplica(n) && preference(n) > preference(better) {
			better = n
		}
	}
	if better == replica {
		return nil, nil
	}
	return replica, better
}

// canBeReplica reports whether n is a registered nsqraft nsqd that responds, stores copies and is not draining.
func canBeReplica(n *clusterinfo.Node) bool {
	isNSQRaft := n.DataID() != ""
	storesCopies := n.Copies == nil || !n.Copies.StoresNone
	return n.State == clusterinfo.Up && n.GoneSince.IsZero() && isNSQRaft && storesCopies
}

// locationOf returns the labels of n that decide the placement of replicas.
func locationOf(n *clusterinfo.Node) replicaset.Node {
	at := replicaset.Node{Hostname: n.Hostname, Zone: n.TopologyZone, Region: n.TopologyRegion}
	if n.Copies != nil {
		at.Domain = n.Copies.FailureDomain
	}
	return at
}

// zoneDistance returns the distance between two nsqds, ignoring their hosts and failure domains.
func zoneDistance(a, b *clusterinfo.Node) replicaset.Distance {
	return locationOf(a).Distance(locationOf(b)) & (replicaset.OtherRegion | replicaset.OtherZone)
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
