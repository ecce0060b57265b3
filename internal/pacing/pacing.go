// Package pacing keeps large indexes from doubling the memory of a daemon.
//
// By default, the garbage collector lets the heap grow by its live size between cycles, which keeps
// the cost of marking proportional to the allocation. An index that has few pointers costs little to
// mark and needs no such headroom. A process without such an index keeps the default.
package pacing

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
)

var indexBytes atomic.Int64

// AddIndex adds n bytes, which may be negative, to the size of the process's indexes. It has no effect
// before Start.
func AddIndex(n int64) { indexBytes.Add(n) }

// Start adjusts the garbage collector after each cycle, for the rest of the process. ballast is the
// size of the heap ballast in bytes. The collector must have its default setting.
func Start(ballast int64) { afterCycle(&pacer{ballast: ballast, percent: defaultPercent}) }

const defaultPercent = 100

type pacer struct {
	ballast int64
	percent int // the collector's current setting
}

// afterCycle calls p.adjust when the next cycle has found a new object unreachable.
func afterCycle(p *pacer) { runtime.AddCleanup(new(*byte), (*pacer).adjust, p) }

func (p *pacer) adjust() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	if percent := percentFor(int64(live[0].Value.Uint64()), p.ballast, indexBytes.Load()); percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	afterCycle(p)
}

// percentFor returns the collector's setting for a live heap that includes the ballast and the
// indexes. All other objects keep their default headroom. The indexes replace up to half of the
// ballast's, and large ones get a quarter of their size.
func percentFor(live, ballast, index int64) int {
	index = min(index, live-ballast)
	if index <= 0 {
		return defaultPercent
	}
	headroom := live - ballast - index + max(ballast-index, ballast/2, index/4)
	return int(defaultPercent * headroom / live)
}
