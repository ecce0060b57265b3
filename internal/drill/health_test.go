package drill

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

// A laggingCluster is ready and has all its members, but n2 lacks committed entries until caughtUp.
type laggingCluster struct {
	*fakeCluster
	caughtUp time.Time
}

func (l laggingCluster) Cluster(ctx context.Context, node string) (*clusterinfo.Cluster, error) {
	c, err := l.fakeCluster.Cluster(ctx, node)
	if err == nil && (node != "n2" || time.Now().After(l.caughtUp)) {
		c.CommitIndex, c.AppliedIndex = 800, 800
	}
	return c, err
}

func TestLaggingMemberIsNotHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := laggingCluster{newFakeCluster(), time.Now().Add(5 * time.Second)}
		h := &health{env: l, nodes: l}
		if !await(t.Context(), time.Minute, h.healthy) {
			t.Fatal("the cluster never became healthy")
		}
		if early := time.Until(l.caughtUp); early > 0 {
			t.Errorf("the cluster was healthy %v before n2 had caught up", early)
		}
	})
}
