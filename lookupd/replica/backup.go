package replica

import (
	"context"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/cluster"
)

// Backup returns the registry, and what a file that holds it says of it. With a leader that
// is all that anybody was acknowledged before the call; without one it is what this member
// has. ErrNotReady: it has not caught up since its start, and there is no leader.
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
		ClusterID: m.store.cluster(), NodeID: m.quorum.node, Time: now.UTC(),
		Index: view.Index(), Consistent: consistent, Topics: counts.Topics, Channels: counts.Channels,
	}, nil
}

// ClusterID returns the id of the cluster that this member belongs to, "" while it belongs to
// none.
func (m *Member) ClusterID() string { return m.store.cluster() }
