// Package pacing sets how much the heap of a daemon may grow between garbage collections.
//
// By default, the collector lets the heap grow by its live size, which keeps the cost of marking
// proportional to the allocation. Two cases need a different headroom:
//
//   - A small heap under load would be collected dozens of times per second. It gets an allowance,
//     which follows the allocation rate, because a needlessly large one costs page faults and cache
//     misses.
//   - An index that has few pointers costs little to mark, and needs little headroom. Queued messages
//     under a memory budget count as such an index.
package pacing

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"
)

var indexBytes atomic.Int64

// AddIndex adds n bytes, which may be negative, to the size of the process's indexes. It has no effect
// before Start.
func AddIndex(n int64) { indexBytes.Add(n) }

// Start adjusts the garbage collector after each cycle, for the rest of the process. ballast is the
// size of the heap ballast in bytes, and the largest allowance. It may be 0.
func Start(ballast int64) {
	p := &pacer{ballast: ballast, lastCycle: time.Now()}
	p.allowance = p.minAllowance()
	p.apply(ballast)
}

// The allowance doubles after a cycle that followed the previous one within shortInterval, and halves
// after a pause of longInterval.
const (
	shortInterval = 100 * time.Millisecond
	longInterval  = 4 * shortInterval
)

type pacer struct {
	ballast   int64
	allowance int64 // headroom in addition to the default, in bytes
	lastCycle time.Time
	percent   int // the collector's current setting
}

func (p *pacer) minAllowance() int64 { return p.ballast / 4 }

// apply sets the headroom for a live heap of this size, and schedules afterCycle for the next cycle.
func (p *pacer) apply(live int64) {
	if percent := p.percentFor(live, indexBytes.Load()); percent != p.percent {
		p.percent = percent
		debug.SetGCPercent(percent)
	}
	runtime.AddCleanup(new(*byte), (*pacer).afterCycle, p)
}

func (p *pacer) afterCycle() {
	now := time.Now()
	p.adapt(now.Sub(p.lastCycle))
	p.lastCycle = now
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	p.apply(int64(live[0].Value.Uint64()))
}

// adapt changes the allowance according to the interval between the last two cycles.
func (p *pacer) adapt(interval time.Duration) {
	switch {
	case interval < shortInterval:
		p.allowance = min(2*p.allowance, p.ballast)
	case interval > longInterval:
		p.allowance = max(p.allowance/2, p.minAllowance())
	}
}

// percentFor returns the collector's setting for a live heap that includes the ballast and the
// indexes. All other objects keep their default headroom. The indexes replace up to half of the
// allowance, and large ones get a quarter of their size.
func (p *pacer) percentFor(live, index int64) int {
	live = max(live, p.ballast, 1)
	index = max(0, min(index, live-p.ballast))
	headroom := live - p.ballast - index + max(p.allowance-index, p.allowance/2, index/4)
	return int(100 * headroom / live)
}
