package pacing

import (
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"
)

func TestGaugeCountsLiveMemoryButNeitherGarbageNorBallast(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	synctest.Test(t, func(t *testing.T) {
		const limit, step = 64 << 20, 256 << 10
		ballast := make([]byte, limit)
		defer runtime.KeepAlive(ballast)
		g := NewGauge(limit, limit)
		kept := make([][]byte, limit/step*3/4)
		allocate := func(i int) {
			kept[i] = make([]byte, step)
			g.Add(step)
			g.Refresh()
		}

		for range 2 * limit / step {
			allocate(0)
			if g.Used() >= limit/2 {
				t.Fatalf("garbage counts as %d MiB", g.Used()>>20)
			}
		}

		for i := range kept {
			allocate(i)
			if live := int64(i+1) * step; g.Used() < live-limit/16 {
				t.Fatalf("%d MiB count as %d", live>>20, g.Used()>>20)
			}
		}

		clear(kept)
		time.Sleep(minAge)
		g.Refresh()
		if g.Used() > limit/8 {
			t.Errorf("freed memory counts as %d MiB", g.Used()>>20)
		}
	})
}
