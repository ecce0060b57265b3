package queue

import (
	"time"

	"github.com/beorn7/perks/quantile"

	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/options"
)

// A latency estimates latency percentiles over a sliding window. The window has two halves: the
// current one, which receives samples, and the previous one. A nil latency records nothing. It is
// guarded by its channel's mutex.
type latency struct {
	opts   *options.Options
	begun  time.Time // start of the current half
	halves [2]*quantile.Stream
}

// newLatency returns a latency, or nil if no percentiles are configured.
func newLatency(o *options.Options) *latency {
	if len(o.E2EPercentiles) == 0 {
		return nil
	}
	return &latency{opts: o, begun: time.Now(), halves: [2]*quantile.Stream{newStream(o), newStream(o)}}
}

// newStream returns an estimator for the configured percentiles, or nil if there are none.
func newStream(o *options.Options) *quantile.Stream {
	if len(o.E2EPercentiles) == 0 {
		return nil
	}
	targets := make(map[float64]float64)
	for _, p := range o.E2EPercentiles {
		targets[p] = min((1-p)/10+0.0001, 0.01)
	}
	return quantile.NewTargeted(targets)
}

// add adds one sample, in nanoseconds.
func (l *latency) add(ns int64) {
	l.rotate()
	l.halves[0].Insert(float64(ns))
}

// rotate starts a new half window if the current one has expired.
func (l *latency) rotate() {
	half := l.opts.E2EWindow / 2
	for range 2 {
		if time.Since(l.begun) < half {
			return
		}
		l.halves[1], l.halves[0] = l.halves[0], newStream(l.opts)
		l.begun = l.begun.Add(half)
	}
	l.begun = time.Now() // idle for longer than the whole window
}

// mergeInto adds the samples of l to s.
func (l *latency) mergeInto(s *quantile.Stream) {
	if l == nil {
		return
	}
	l.rotate()
	for _, half := range l.halves {
		s.Merge(half.Samples())
	}
}

// latencyStats returns the configured percentiles of the samples in s.
func latencyStats(o *options.Options, s *quantile.Stream) stats.Latency {
	if len(o.E2EPercentiles) == 0 {
		return stats.Latency{}
	}
	stats := stats.Latency{Count: s.Count(), Percentiles: []map[string]float64{}}
	for _, p := range o.E2EPercentiles {
		stats.Percentiles = append(stats.Percentiles, map[string]float64{"quantile": p, "value": s.Query(p)})
	}
	return stats
}
