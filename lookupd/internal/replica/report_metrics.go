package replica

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// recentSlot and recentSlots define a three-minute window that advances in steps of 30 s.
	recentSlot  = 30 * time.Second
	recentSlots = 6

	// Each bucket ends 2^(1/8), or 9 %, above the one before, from 10 µs to 83 s.
	firstBucket      = 10 * time.Microsecond
	bucketsPerDouble = 8
	recentBuckets    = 23*bucketsPerDouble + 1
)

// recentHistogram is a histogram of the durations observed in the last 2.5 to 3 minutes. It is
// lock-free and uses at most 5 KB.
type recentHistogram struct {
	began time.Time
	slots [recentSlots]atomic.Pointer[timeSlot]
}

type timeSlot struct {
	number int64 // since began
	counts [recentBuckets]atomic.Uint32
}

func newRecentHistogram() *recentHistogram { return &recentHistogram{began: time.Now()} }

func (r *recentHistogram) slot() int64 { return int64(time.Since(r.began) / recentSlot) }

func (r *recentHistogram) observe(d time.Duration) {
	number := r.slot()
	place := &r.slots[number%recentSlots]
	slot := place.Load()
	if slot == nil || slot.number < number {
		fresh := &timeSlot{number: number}
		if place.CompareAndSwap(slot, fresh) {
			slot = fresh
		} else {
			slot = place.Load()
		}
	}
	slot.counts[bucketOf(d)].Add(1)
}

// p99 returns the 99th percentile, overestimated by at most 9 %, or 0 without samples.
func (r *recentHistogram) p99() time.Duration {
	oldest := r.slot() - recentSlots + 1
	var counts [recentBuckets]uint64
	var total uint64
	for i := range r.slots {
		slot := r.slots[i].Load()
		if slot == nil || slot.number < oldest {
			continue
		}
		for b := range slot.counts {
			n := uint64(slot.counts[b].Load())
			counts[b] += n
			total += n
		}
	}
	need := total - total/100
	var have uint64
	for b, n := range counts {
		have += n
		if n > 0 && have >= need {
			return bucketEnd(b)
		}
	}
	return 0
}

func bucketOf(d time.Duration) int {
	if d <= firstBucket {
		return 0
	}
	b := math.Ceil(bucketsPerDouble * math.Log2(float64(d)/float64(firstBucket)))
	return min(int(b), recentBuckets-1)
}

func bucketEnd(b int) time.Duration {
	return time.Duration(float64(firstBucket) * math.Exp2(float64(b)/bucketsPerDouble))
}

// A timing is a cumulative Prometheus histogram that also tracks recent percentiles.
type timing struct {
	prometheus.Histogram
	recent *recentHistogram
}

// Observe implements prometheus.Observer.
func (t timing) Observe(seconds float64) {
	t.Histogram.Observe(seconds)
	t.recent.observe(time.Duration(seconds * float64(time.Second)))
}

// Metrics holds the latency histograms of a Raft member, in seconds.
type Metrics struct {
	Apply    timing               // from proposing a batch to its result
	Fsync    timing               // one append to the log on disk
	Snapshot prometheus.Histogram // writing one snapshot
}

func NewMetrics() *Metrics {
	return &Metrics{
		Apply: timing{
			newRaftHistogram("apply", "Time to commit and apply one batch of registry changes, measured on the leader."),
			newRecentHistogram(),
		},
		Fsync:    timing{newRaftHistogram("fsync", "Time to append to the Raft log on disk, including fsync."), newRecentHistogram()},
		Snapshot: newRaftHistogram("snapshot", "Time to write one snapshot."),
	}
}

func newRaftHistogram(name, help string) prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{
		Name:    "nsqlookupd_raft_" + name + "_duration_seconds",
		Help:    help,
		Buckets: prometheus.ExponentialBuckets(.0002, 2, 16), // to 6.5 s
	})
}
