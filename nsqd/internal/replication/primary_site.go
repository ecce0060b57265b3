package replication

import (
	"slices"
	"strings"

	"nsqraft/internal/api/replicaset"
)

// A primary links only to the nsqds that its registry lists, with one exception: it remembers the address of its
// replica, so that it can restart without a registry. A backup of the data directory has that address too. If the
// backup ran in a test cluster and linked to the replica, the replica would record the test's finishes, and the
// original would then discard those messages. The address therefore applies only at the site where it was learned.

// A site describes where a primary runs. It has both the host name and the address, because a test host may have
// either of the original's.
type site struct {
	Hostname string `json:"hostname"`
	TCP      string `json:"tcp_address"`
	Lookupds string `json:"lookupds"`             // Options.Lookupds, sorted and separated by commas
	Cluster  string `json:"cluster_id,omitempty"` // empty if no nsqlookupd has reported one
}

// siteIn returns the site of this process as a part of the given cluster.
func (p *Primary) siteIn(cluster string) site {
	self := p.o.Self()
	return site{self.Hostname, self.TCP, strings.Join(slices.Sorted(slices.Values(p.o.Lookupds)), ","), cluster}
}

// rememberSite records the current site as the one to which placement.lastReplica applies. mu is held.
func (p *Primary) rememberSite() {
	var cluster string
	if clusters, _ := p.o.Clusters(); len(clusters) > 0 {
		cluster = clusters[0]
	}
	here := p.siteIn(cluster)
	p.dirty = p.dirty || here != p.placement.lastSite
	p.placement.lastSite = here
}

// unlistedReplica returns the replica's last address, if this process may link to it although the registry does not
// list it. mu is held.
func (p *Primary) unlistedReplica() (replica replicaset.Node, ok bool) {
	last := p.placement.lastSite
	if last != p.siteIn(last.Cluster) {
		return replicaset.Node{}, false
	}

	switch clusters, unreachable := p.o.Clusters(); {
	case last.Cluster == "", slices.Contains(clusters, last.Cluster):
		return p.placement.lastReplica, true
	case len(clusters) == 0: // an nsqlookupd that has not failed may still report another cluster
		return p.placement.lastReplica, unreachable
	}

	// The same addresses lead to another cluster. The site is forgotten, so that a restart during an outage of that
	// cluster does not use the address. After a disaster recovery, the new cluster lists the replica.
	p.placement.lastSite = site{}
	p.dirty = true
	return replicaset.Node{}, false
}
