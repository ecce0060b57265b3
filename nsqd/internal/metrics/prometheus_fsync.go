package metrics

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Fsyncs is the histogram of a server's fsync latency. It exists before the Registry, because a start
// already syncs files.
type Fsyncs struct{ histogram prometheus.Histogram }

// NewFsyncs returns an empty histogram.
func NewFsyncs() Fsyncs {
	return Fsyncs{prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "nsqd_fsync_duration_seconds",
		Help:    "Duration of the fsync calls in the data directory that have returned.",
		Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 10},
	})}
}

// Observe records one fsync.
func (f Fsyncs) Observe(d time.Duration) { f.histogram.Observe(d.Seconds()) }
