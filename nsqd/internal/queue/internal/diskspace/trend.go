package diskspace

import (
	"context"
	"sync"
	"time"
)

const (
	// trendSpan is the period over which the growth of the disk queues is averaged, so that a short
	// burst predicts little.
	trendSpan     = 30 * time.Minute
	trendInterval = time.Minute
)

// A Trend measures how fast the backlog on disk grows. It is safe for concurrent use.
type Trend struct {
	size func() int64

	mu       sync.Mutex
	sizes    []int64 // one for each trendInterval of the last trendSpan, the oldest first
	imports  int     // calls of exclude that have not ended
	restarts uint64  // calls of exclude that have ended
}

// NewTrend returns a Trend of size, which returns the bytes in all disk queues.
func NewTrend(size func() int64) *Trend { return &Trend{size: size} }

// Run samples the size until ctx is done.
func (d *Trend) Run(ctx context.Context) {
	tick := time.NewTicker(trendInterval)
	defer tick.Stop()
	for {
		d.sample()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (d *Trend) sample() {
	d.mu.Lock()
	restarts := d.restarts
	d.mu.Unlock()
	size := d.size()
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.imports > 0 || d.restarts != restarts {
		return
	}
	d.sizes = append(d.sizes, size)
	if len(d.sizes) > int(trendSpan/trendInterval) {
		d.sizes = d.sizes[1:]
	}
}

// Exclude discards the measurement, which starts again after end is called. A failover or a restore
// writes a backlog once, which is no trend.
func (d *Trend) Exclude() (end func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.imports++
	d.sizes = nil
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.imports--
		d.restarts++
	}
}

// Rate returns the growth during the last trendSpan, in bytes per second, or 0 if there was none. The
// time before the first sample counts as a time without growth.
func (d *Trend) Rate() int64 {
	size := d.size()
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.sizes) == 0 {
		return 0
	}
	return max(0, size-d.sizes[0]) / int64(trendSpan/time.Second)
}
