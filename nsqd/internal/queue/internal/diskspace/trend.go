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
func (t *Trend) Run(ctx context.Context) {
	tick := time.NewTicker(trendInterval)
	defer tick.Stop()
	for {
		t.sample()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

func (t *Trend) sample() {
	t.mu.Lock()
	restarts := t.restarts
	t.mu.Unlock()
	size := t.size()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.imports > 0 || t.restarts != restarts {
		return
	}
	t.sizes = append(t.sizes, size)
	if len(t.sizes) > int(trendSpan/trendInterval) {
		t.sizes = t.sizes[1:]
	}
}

// Exclude discards the measurement, which starts again after end is called. A failover or a restore
// writes a backlog once, which is no trend.
func (t *Trend) Exclude() (end func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.imports++
	t.sizes = nil
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.imports--
		t.restarts++
	}
}

// Rate returns the growth during the last trendSpan, in bytes per second, or 0 if there was none. The
// time before the first sample counts as a time without growth.
func (t *Trend) Rate() int64 {
	size := t.size()
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.sizes) == 0 {
		return 0
	}
	return max(0, size-t.sizes[0]) / int64(trendSpan/time.Second)
}
