package replica

import (
	"testing"
	"time"
)

func TestSlowDiskIsReportedWithoutALeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		check := func(wantMS float64, line string) {
			t.Helper()
			for _, m := range n.ClusterStatus(t.Context()).Members {
				if m.ID == n.id && m.SlowWriteMS != wantMS {
					t.Errorf("slow_write_ms is %v, want %v", m.SlowWriteMS, wantMS)
				}
			}
			if got := c.logged.count(line); got != 1 {
				t.Errorf("%q was logged %d times, want once", line, got)
			}
		}
		n.disk.slow.Store(int64(150 * time.Millisecond))
		c.createTopic(n.id, "orders")
		time.Sleep(time.Second)
		c.net.Isolate(n.id)
		time.Sleep(2 * diskProbeInterval)
		check(150, "the disk of --data-path is slow")
		n.disk.slow.Store(0)
		time.Sleep(2*diskProbeInterval + diskRecovery)
		check(0, "the disk of --data-path has recovered")
	})
}
