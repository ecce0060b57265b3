package pacing

import (
	"runtime"
	"runtime/debug"
	"slices"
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

// The channels of a topic share their bodies like the queues here. With two cores, some collections count
// several bodies twice.
func TestGaugeCountsSharedMemoryOnce(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // the stacks of further threads would count
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	synctest.Test(t, func(t *testing.T) {
		const limit, bodySize, channels, rounds = 64 << 20, 128 << 10, 8, 300
		bodies := make([][]byte, limit/2/bodySize)
		for i := range bodies {
			bodies[i] = make([]byte, bodySize)
		}
		var queues [channels][][]byte
		for i := range queues {
			queues[i] = slices.Clone(bodies)
		}
		defer runtime.KeepAlive(&queues)

		runtime.GC()
		g := NewGauge(limit, 0)
		_, allocated := g.read()
		g.Add(allocated)
		check := func(collector string) {
			g.Refresh()
			if g.Used() > allocated+limit/32 {
				t.Fatalf("after a collection by %s, %d KiB count as %d", collector, allocated>>10, g.Used()>>10)
			}
		}

		for range rounds {
			check("the gauge")

			runtime.GC()
			runtime.KeepAlive(make([]byte, limit/20))
			g.Add(limit / 20)
			check("the runtime")

			time.Sleep(minAge)
		}
	})
}

func TestFilesCountAsUsedMemoryAndLowerTheCollectorsLimit(t *testing.T) {
	const limit = 64 << 30
	original := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(original)

	g := NewGauge(limit, 0)
	g.Add(100)
	g.SetFiles(limit / 8)
	if g.Heap() != 100 || g.Used() != 100+limit/8 || debug.SetMemoryLimit(-1) != original {
		t.Errorf("without a SoftLimit: the heap is %d, the use %d, and the collector's limit %d", g.Heap(), g.Used(), debug.SetMemoryLimit(-1))
	}
	g.SoftLimit = limit / 4 * 3
	for _, files := range []int64{limit / 2, 0} {
		g.SetFiles(files)
		if got := debug.SetMemoryLimit(-1); got != g.SoftLimit-files {
			t.Errorf("with %d bytes of files, the collector's limit is %d, want %d", files, got, g.SoftLimit-files)
		}
	}
}
