package health

import (
	"slices"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

func TestRemovalOfACopiedChannelAtRestartIsNotALoss(t *testing.T) {
	for _, copied := range []bool{false, true} {
		checker, at := new(Checker), time.Date(2026, 3, 14, 15, 0, 0, 0, time.UTC)
		lost := func(started time.Time, channels ...*clusterinfo.ChannelStats) bool {
			at = at.Add(time.Minute)
			stats := &clusterinfo.NodeStats{StartTime: started.Unix(), Topics: []*clusterinfo.TopicStats{{Name: "t", Channels: channels}}}
			v := clusterinfo.NewView(at, nil, []*clusterinfo.Node{{Address: "a:4151", State: clusterinfo.Up, Stats: stats}})
			return slices.ContainsFunc(checker.Check(v).Problems, func(p Problem) bool { return p.Kind == KindMessagesLost })
		}
		kept, removed, started := &clusterinfo.ChannelStats{Name: "kept", Depth: 70}, &clusterinfo.ChannelStats{Name: "removed", Depth: 70, Copied: copied}, at
		lost(started, kept, removed)
		lost(started, kept, removed)
		if got := lost(at, kept); got == copied {
			t.Errorf("copied %t: loss reported = %t, want %t", copied, got, !copied)
		}
	}
}
