package pacing

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

// A Gauge measures the heap and the stacks of the process, for comparison with a memory limit. It is safe for
// concurrent use, and has no goroutine.
//
// Well below half of the limit, its value includes garbage, and it starts no collection. Above that, the value is the
// live memory. It can then be too low by about a sixteenth of the limit.
type Gauge struct {
	// High is the memory use in bytes above which the kernel throttles the process, or 0. It does not affect
	// the measurements, and is read-only once the Gauge is shared.
	High int64
	// SoftLimit is the collector's memory limit in bytes if SetFiles may lower it, and otherwise 0. It is read-only
	// once the Gauge is shared.
	SoftLimit int64

	// Read-only.
	limit, ballast int64
	started        time.Time

	measured atomic.Int64
	added    atomic.Int64 // since the measurement
	files    atomic.Int64 // see SetFiles
	staleAt  atomic.Int64 // when live memory may have become garbage, in nanoseconds since started

	measuring sync.Mutex
	collected int64 // bytes that remained after the Gauge's last collection; guarded by measuring
}

// Freeing messages allocates nothing, and so starts no collection. A Gauge therefore repeats a high measurement
// after minAge, or after ageFactor times the duration of a collection if that is longer.
const (
	minAge    = 100 * time.Millisecond
	ageFactor = 50
)

// NewGauge returns a Gauge for a positive limit. It does not count the heap ballast. Both sizes are in bytes.
func NewGauge(limit, ballast int64) *Gauge {
	return &Gauge{limit: limit, ballast: ballast, started: time.Now()}
}

var processGauge atomic.Pointer[Gauge]

// SetProcessGauge sets the result of ProcessGauge.
func SetProcessGauge(g *Gauge) { processGauge.Store(g) }

// ProcessGauge returns the daemon's Gauge. It returns nil in a program that embeds a server.
func ProcessGauge() *Gauge { return processGauge.Load() }

// Limit returns the memory limit in bytes.
func (g *Gauge) Limit() int64 { return g.limit }

// Heap returns the last measurement plus the bytes added since. It does not block.
func (g *Gauge) Heap() int64 { return g.measured.Load() + g.added.Load() }

// Used returns Heap plus the size of the files in memory. It does not block.
func (g *Gauge) Used() int64 { return g.Heap() + g.files.Load() }

// SetFiles sets the size in bytes of the process's files on tmpfs, which count towards the same limit. Calls must not
// overlap.
func (g *Gauge) SetFiles(n int64) {
	step := max(1, g.limit/64) // a change of the collector's limit stops the world
	if old := g.files.Swap(n); g.SoftLimit > 0 && old/step != n/step {
		debug.SetMemoryLimit(max(g.SoftLimit-n, g.SoftLimit/4))
	}
}

// Add reports an allocation of n bytes. It does not block.
func (g *Gauge) Add(n int64) { g.added.Add(n) }

// Refresh measures again if necessary. It may wait for a garbage collection, so that its callers cannot
// allocate faster than the Gauge measures.
func (g *Gauge) Refresh() {
	if g.outgrown() {
		g.measuring.Lock()
	} else if !g.stale() || !g.measuring.TryLock() {
		return
	}
	defer g.measuring.Unlock()

	if g.outgrown() || g.stale() {
		added := g.added.Load()
		g.measured.Store(g.measure())
		g.added.Add(-added)
	}
}

// outgrown reports whether the added bytes are too many to estimate.
func (g *Gauge) outgrown() bool { return g.added.Load() >= g.limit/64 }

func (g *Gauge) stale() bool {
	return g.Used() >= g.limit/2 && int64(time.Since(g.started)) >= g.staleAt.Load()
}

// measure returns the memory in use, in bytes. g.measuring is held.
//
// The collector counts an object twice if two of its workers mark it at once. Workers that scan the channels of
// one topic can count many shared bodies twice. The allocated bytes have no such error, and contain little garbage
// after runtime.GC, which waits for the sweep. The Gauge therefore confirms growth with its own collection.
func (g *Gauge) measure() int64 {
	marked, allocated := g.read()
	if allocated+g.files.Load() < g.limit/2-g.limit/16 { // garbage and added bytes together must not reach the half
		return allocated
	}

	live := min(marked, allocated)
	recent := allocated-live <= g.limit/16 && !g.stale()
	confirmed := live-g.collected <= g.limit/64
	if recent && confirmed {
		return live
	}

	began := time.Now()
	runtime.GC()
	g.staleAt.Store(int64(time.Since(g.started) + max(minAge, ageFactor*time.Since(began))))
	marked, allocated = g.read()
	g.collected = min(marked, allocated)
	return g.collected
}

// read returns the bytes that the last collection marked as live, and those that are allocated now.
func (g *Gauge) read() (marked, allocated int64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
	}
	metrics.Read(samples)
	others := int64(samples[2].Value.Uint64()) - g.ballast
	return int64(samples[0].Value.Uint64()) + others, int64(samples[1].Value.Uint64()) + others
}
