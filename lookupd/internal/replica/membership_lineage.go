package replica

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

// maxLineage bounds the ids and the addresses of a lineage. The oldest are dropped.
const maxLineage = 64

// lineageKey holds a peerpb.Lineage in the stable store.
var lineageKey = []byte("NsqraftFormerClusters")

// A lineage records the clusters that recoveries have replaced with this one. Every member
// stores it, so that a split is still detected when the recovered member is gone. It is a
// set that only grows, so members merge it directly instead of using the Raft log.
type lineage struct {
	store   *storage.Store
	current atomic.Pointer[peerpb.Lineage] // immutable, never nil
	saving  chan struct{}                  // full while a merge writes; readers do not wait
}

func loadLineage(store *storage.Store) (*lineage, error) {
	stored := new(peerpb.Lineage)
	data, err := store.Log.GetOptional(lineageKey)
	if err == nil {
		err = proto.Unmarshal(data, stored)
	}
	if err != nil {
		return nil, fmt.Errorf("read the former cluster IDs: %w", err)
	}
	stored.Clusters = union(stored.Clusters, []string{store.Identity().Former}) // a stored identity may predate the lineage
	l := &lineage{store: store, saving: make(chan struct{}, 1)}
	l.current.Store(stored)
	return l, nil
}

// union returns a followed by the non-empty strings of b that a lacks, limited to maxLineage.
func union(a, b []string) []string {
	a = slices.Clone(a)
	for _, s := range b {
		if s != "" && !slices.Contains(a, s) {
			a = append(a, s)
			a = a[max(0, len(a)-maxLineage):]
		}
	}
	return a
}

// merge adds other, which may be nil, and saves the result if it has changed.
func (l *lineage) merge(ctx context.Context, other *peerpb.Lineage) error {
	select {
	case l.saving <- struct{}{}:
		defer func() { <-l.saving }()
	case <-ctx.Done():
		return ctx.Err()
	}
	old := l.current.Load()
	merged := &peerpb.Lineage{Clusters: union(old.Clusters, other.GetClusters()), Addresses: union(old.Addresses, other.GetAddresses())}
	if proto.Equal(merged, old) {
		return nil
	}
	data, err := proto.Marshal(merged)
	if err == nil {
		err = l.store.Log.Set(lineageKey, data)
	}
	if err != nil {
		return fmt.Errorf("save the former cluster IDs: %w", err)
	}
	l.current.Store(merged)
	return nil
}

// replaced reports whether this member's cluster was recovered from cluster. A recovery adds
// the current id before it takes effect, so that id does not count.
func (l *lineage) replaced(cluster string) bool {
	return slices.Contains(l.current.Load().Clusters, cluster) && cluster != l.store.ClusterID()
}

// recoveredFrom reports whether the cluster of the member with status st has replaced cluster.
func recoveredFrom(st *peerpb.StatusResponse, cluster string) bool {
	// Former names only the last recovery. The lineage has all of them, but may also have the member's current
	// cluster; see lineage.replaced.
	inLineage := st.Cluster != cluster && slices.Contains(st.Lineage.GetClusters(), cluster)
	return cluster != "" && (st.Former == cluster || inLineage)
}

// spreadLineage sends the lineage of a recovered cluster to its current and former members, and examines their
// responses for a split. A split exists if a member still runs in a replaced cluster, or in another cluster that was
// recovered from a replaced one. Such members are recorded, so that /cluster reports them.
func (m *membership) spreadLineage(ctx context.Context) {
	lineage := m.lineage.current.Load()
	own := m.store.ClusterID()
	if own == "" {
		return // this member has not joined a cluster yet
	}
	// Only a cluster that a recovery has created can be split. A non-empty lineage does not prove a recovery, because
	// the method recover stores the current cluster's ID before the recovery takes effect. The method replaced is true
	// for every ID in the lineage except the current one.
	if !slices.ContainsFunc(lineage.Clusters, m.lineage.replaced) {
		return
	}

	req := &peerpb.StatusRequest{Cluster: own, Address: m.opts.address(), Lineage: lineage}
	for _, st := range m.survey(ctx, append(m.knownAddresses(), lineage.Addresses...), req) {
		// A node serves no registry if it is empty, or if Out gives a reason for its removal. Neither such a node
		// nor a member of this cluster can be the other side of a split.
		inNoCluster := st.Empty || st.Out != ""
		if st.Cluster == own || inNoCluster {
			continue
		}
		if m.leftBehind(st) {
			continue // the responder's cluster has replaced this one, so this member is the outdated side
		}
		// The responder is related if it runs in a cluster of the lineage, or in a cluster that was recovered from a
		// cluster of the lineage. Otherwise, an unrelated cluster now uses the address, which is not a split.
		related := slices.ContainsFunc(lineage.Clusters, func(id string) bool { return st.Cluster == id || recoveredFrom(st, id) })
		if related {
			m.splitMembers.record(st.Node)
		}
	}
}

// receiveLineage handles a request of spreadLineage. It ignores other status requests.
func (m *membership) receiveLineage(ctx context.Context, req *peerpb.StatusRequest) {
	switch {
	case req.Cluster == "":
	case req.Cluster != m.store.ClusterID():
		m.leftBehind(&peerpb.StatusResponse{Cluster: req.Cluster, Address: req.Address, Lineage: req.Lineage})
	default:
		if err := m.lineage.merge(ctx, req.Lineage); err != nil {
			m.log.Warn("cannot save the former cluster IDs received from another member", "err", err)
		}
	}
}

// superseded reports whether a recovered cluster has replaced this member's, which has no
// leader. Clients must then use the recovered cluster: this registry will never catch up.
func (m *membership) superseded() bool {
	if m.recoveredBy.Load() == nil {
		return false
	}
	known, _ := m.quorum.knownLeader()
	return !known
}
