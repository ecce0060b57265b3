package stats

import (
	"math"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"slices"
	"time"
)

// ReadMemory returns the Go runtime's memory statistics. Unlike runtime.ReadMemStats, which
// upstream nsqd uses, it does not stop the world.
func ReadMemory() Memory {
	sample := []runtimemetrics.Sample{
		{Name: "/gc/heap/objects:objects"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/unused:bytes"},
		{Name: "/gc/heap/goal:bytes"},
	}
	runtimemetrics.Read(sample)
	value := func(i int) uint64 {
		if sample[i].Value.Kind() != runtimemetrics.KindUint64 {
			return 0 // this runtime does not support the metric
		}
		return sample[i].Value.Uint64()
	}
	var gc debug.GCStats
	debug.ReadGCStats(&gc)
	slices.Sort(gc.Pause) // the last 256
	return Memory{
		HeapObjects:       value(0),
		HeapIdleBytes:     value(1) + value(2),
		HeapInUseBytes:    value(3) + value(4),
		HeapReleasedBytes: value(2),
		GCPauseUsec100:    pauseUsec(gc.Pause, 1),
		GCPauseUsec99:     pauseUsec(gc.Pause, 0.99),
		GCPauseUsec95:     pauseUsec(gc.Pause, 0.95),
		NextGCBytes:       value(5),
		GCTotalRuns:       uint32(gc.NumGC),
	}
}

// pauseUsec returns the quantile q of the sorted pauses in microseconds, using upstream's formula.
func pauseUsec(pauses []time.Duration, q float64) uint64 {
	if len(pauses) == 0 {
		return 0
	}
	i := min(int(math.Floor(q*float64(len(pauses))+0.5)), len(pauses)-1)
	return uint64(pauses[i].Microseconds())
}
