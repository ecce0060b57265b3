package replica

import (
	"context"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
)

// Backup returns a view of the registry and the header for its backup file. With a leader, the
// view includes every write acknowledged before the call. Without one, it is the local state. The
// error is ErrNotReady if there is no leader and the member is not ready to serve reads.
func (m *Member) Backup(ctx context.Context) (*fsm.View, *cluster.Backup, error) {
	now := time.Now()
	view, err := m.Consistent(ctx)
	consistent := err == nil
	if !consistent {
		if view, err = m.reads.readable(ctx); err != nil { // also if superseded: it may hold entries that the recovery lost
			return nil, nil, err
		}
	}
	counts := view.Counts()
	return view, &cluster.Backup{
		ClusterID: m.store.ClusterID(), NodeID: m.quorum.node, Time: now.UTC(),
		Index: view.Index(), Consistent: consistent, Topics: counts.Topics, Channels: counts.Channels,
	}, nil
}

// RecoveredFrom reports whether forced recoveries have derived this member's cluster from the cluster with that ID.
func (m *Member) RecoveredFrom(cluster string) bool { return m.lineage.replaced(cluster) }

// ClusterID returns the ID of this member's cluster, or "" if it has not joined one.
func (m *Member) ClusterID() string { return m.store.ClusterID() }
