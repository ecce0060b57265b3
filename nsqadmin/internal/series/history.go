package series

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
)

// A Metric is a quantity whose history is recorded.
type Metric int

const (
	Depth      Metric = iota // queued messages; for a topic, including its channels
	Published                // messages/s into the topic or channel
	Finished                 // messages/s out of the channel, or out of all channels of a topic
	InFlight                 // messages
	Requeued                 // messages/s requeued in the channel, or in all channels of a topic
	TimedOut                 // messages/s that timed out
	numMetrics               // number of metrics
)

// A Key identifies a topic or a channel. The zero key stands for the cluster-wide totals.
type Key struct{ Topic, Channel string }

// A Point is the value of a metric at one time. The value is NaN if it is unknown.
type Point struct {
	At    time.Time
	Value float64
}

// A sample is one value of each metric.
type sample [numMetrics]float64

// tiers defines the resolutions and retention of the history. The samples within one step are
// averaged.
var tiers = [...]struct {
	step  time.Duration
	slots int64
}{
	{2 * time.Second, 300},  // 10 minutes
	{12 * time.Second, 300}, // 1 hour
	{5 * time.Minute, 288},  // 24 hours
}

const (
	// maxSeries limits the number of keys with stored time series. Each takes about 22 kB, for
	// a total of 30,000 series and 110 MB. A key whose values are constant costs almost nothing
	// and does not count; see track.
	maxSeries = 5000
	// minIdleToEvict is how long a key must be constant before its history may be evicted for a
	// changing key.
	minIdleToEvict = time.Minute
	// maxGap is how long the last rate of a rarely polled nsqd remains in use. It is also the
	// longest gap between samples that is filled with the previous value.
	maxGap = 15 * time.Second
	// deletedRetention is how long the history of a deleted topic or channel is kept.
	deletedRetention = 10 * time.Minute
	// maxDeletedEphemeral limits the deleted ephemeral keys whose history is kept. Clients can create
	// such names at any rate, and most never return. Other keys have no such limit, because all keys
	// of an nsqd can be missing while it restarts.
	maxDeletedEphemeral = 200
)

// A History stores time series of topics and channels, sampled from Views.
//
// If more than maxSeries keys change, those that have been constant longest lose their history.
// If none has been constant for minIdleToEvict, new keys get no history until one has. Topics
// take priority over channels.
type History struct {
	nodes map[string]*rateTracker // by address; owned by the goroutine that calls Observe

	mu           sync.RWMutex
	tracks       map[Key]*track
	at           time.Time        // of the newest sample
	nodeTotals   map[string]Rates // of each nsqd whose rate is known, by address
	allocated    int              // tracks with rings
	lastSweep    time.Time
	lastEviction time.Time         // when evict last searched
	emptiedAt    map[Key]time.Time // when each channel was emptied through this nsqadmin
}

// A track is the history of one key. While its values are constant it has no rings, and last
// holds the values for the whole period from since.
type track struct {
	since, seen, changed time.Time
	last                 sample
	rings                *[len(tiers)]ring
}

// NewHistory returns an empty History.
func NewHistory() *History {
	return &History{
		tracks:    make(map[Key]*track),
		nodes:     make(map[string]*rateTracker),
		emptiedAt: make(map[Key]time.Time),
	}
}

// Observe records the values of v, which was seen at now. It ignores Views that arrive out of
// order.
func (h *History) Observe(v *clusterinfo.View, now time.Time) {
	h.mu.RLock()
	at := h.at
	emptied := maps.Clone(h.emptiedAt)
	h.mu.RUnlock()
	if !now.After(at) {
		return
	}

	rates, flows := h.rates(v, now, emptied) // without the lock, because a million counters take a long time
	h.mu.Lock()
	defer h.mu.Unlock()
	h.at = now
	h.nodeTotals = flows

	var all sample
	for _, t := range v.Topics {
		all[Depth] += float64(Backlog(t))
		all[InFlight] += float64(t.InFlight)
	}
	if len(flows) > 0 {
		rates[Key{}].storeIn(&all)
	} else {
		all[Published], all[Finished], all[Requeued], all[TimedOut] = math.NaN(), math.NaN(), math.NaN(), math.NaN()
	}
	h.put(Key{}, all)

	for _, t := range v.Topics {
		k := Key{Topic: t.Name}
		now := sample{Depth: float64(Backlog(t)), InFlight: float64(t.InFlight)}
		rates[k].storeIn(&now)
		h.put(k, now)
	}
	for _, t := range v.Topics {
		for _, c := range t.Channels {
			k := Key{t.Name, c.Name}
			now := sample{Depth: float64(c.Depth), InFlight: float64(c.InFlight)}
			rates[k].storeIn(&now)
			h.put(k, now)
		}
	}

	h.trimEphemeral()
	if now.Sub(h.lastSweep) > time.Minute {
		h.sweep()
	}
}

// Backlog returns the number of queued messages in a topic and its channels.
func Backlog(t *clusterinfo.Topic) int64 {
	n := t.Depth
	for _, c := range t.Channels {
		n += c.Depth
	}
	return n
}

// put adds a sample of k at h.at.
func (h *History) put(k Key, v sample) {
	t := h.tracks[k]
	if t == nil {
		t = &track{since: h.at, changed: h.at, last: v}
		h.tracks[k] = t
		if k == (Key{}) {
			h.allocate(t)
		}
	}
	t.seen = h.at
	if v != t.last { // NaN never compares equal, so unknown totals always count as changed
		if t.rings == nil {
			h.allocate(t)
		}
		t.changed = h.at
		t.last = v
	}
	if t.rings != nil {
		for i := range t.rings {
			t.rings[i].put(h.at, v)
		}
	}
}

// allocate allocates rings for t and fills them with its constant past values. It allocates
// nothing if maxSeries is reached and no track can be evicted.
func (h *History) allocate(t *track) {
	if h.allocated >= maxSeries && !h.evict() {
		t.since = h.at // the earlier values are lost
		return
	}
	h.allocated++
	t.rings = new([len(tiers)]ring)
	for i, tier := range tiers {
		r := &t.rings[i]
		r.step = tier.step
		for m := range r.values {
			r.values[m] = make([]float32, tier.slots)
		}
		r.fill(t.since, h.at, t.last)
	}
}

// evict frees the rings of up to a tenth of maxSeries tracks, starting with those that have
// been constant longest. It reports whether it evicted any.
func (h *History) evict() bool {
	if h.lastEviction.Equal(h.at) {
		return false // at most once per sample, because it scans every key
	}
	h.lastEviction = h.at
	var resting []*track
	for k, t := range h.tracks {
		if t.rings != nil && k != (Key{}) && h.at.Sub(t.changed) >= minIdleToEvict {
			resting = append(resting, t)
		}
	}
	slices.SortFunc(resting, func(a, b *track) int { return cmp.Compare(a.changed.UnixNano(), b.changed.UnixNano()) })
	resting = resting[:min(len(resting), maxSeries/10)]
	for _, t := range resting {
		t.rings, t.since = nil, t.changed
	}
	h.allocated -= len(resting)
	return len(resting) > 0
}

// trimEphemeral removes the tracks of deleted ephemeral keys, except the maxDeletedEphemeral newest.
func (h *History) trimEphemeral() {
	var deleted []Key
	for k, t := range h.tracks {
		if (wire.Ephemeral(k.Topic) || wire.Ephemeral(k.Channel)) && t.seen.Before(h.at) {
			deleted = append(deleted, k)
		}
	}
	if len(deleted) <= maxDeletedEphemeral {
		return
	}

	slices.SortFunc(deleted, func(a, b Key) int { return h.tracks[b].seen.Compare(h.tracks[a].seen) })
	for _, k := range deleted[maxDeletedEphemeral:] {
		if h.tracks[k].rings != nil {
			h.allocated--
		}
		delete(h.tracks, k)
	}
}

// sweep removes the tracks of deleted topics and channels, and frees the rings of keys that
// have been constant for the whole retention period.
func (h *History) sweep() {
	h.lastSweep = h.at
	coarsest := tiers[len(tiers)-1]
	reach := time.Duration(coarsest.slots) * coarsest.step
	for k, t := range h.tracks {
		constant := h.at.Sub(t.changed) > reach
		deleted := h.at.Sub(t.seen) > deletedRetention
		if t.rings != nil && k != (Key{}) && (constant || deleted) {
			t.rings, t.since = nil, t.changed
			h.allocated--
		}
		if deleted {
			delete(h.tracks, k)
		}
	}
	for k, at := range h.emptiedAt {
		if h.at.Sub(at) > deletedRetention {
			delete(h.emptiedAt, k)
		}
	}
}

// MarkEmptied records that a channel was emptied at the given time, so that its dropped messages
// are not counted as finished.
func (h *History) MarkEmptied(topic, channel string, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.emptiedAt[Key{topic, channel}] = at
}

// Series returns up to 300 evenly spaced points of a metric for the last span, oldest first. It
// uses the finest tier that covers span, and covers at most 24 hours. It returns nil if k has
// no history.
func (h *History) Series(k Key, m Metric, span time.Duration) []Point {
	h.mu.RLock()
	defer h.mu.RUnlock()

	t, all := h.tracks[k], h.tracks[Key{}]
	if t == nil || all == nil {
		return nil
	}

	i := tierFor(span)
	step := tiers[i].step
	newest := slotOf(h.at, step)
	n := min(int64((span+step-1)/step), tiers[i].slots)

	points := make([]Point, n)
	for j := range points {
		slot := newest - n + 1 + int64(j)
		p := &points[j]
		p.At = time.Unix(0, slot*int64(step))
		// The totals have a value whenever any data was available. Without one, nothing was
		// polled, and t must not appear to have been constant.
		p.Value = all.rings[i].at(slot, m)
		if !math.IsNaN(p.Value) {
			p.Value = t.value(i, slot, m)
		}
	}
	return points
}

// value returns the value of m in a slot of a tier, or NaN if it is unknown.
func (t *track) value(tier int, slot int64, m Metric) float64 {
	switch {
	case t.rings != nil:
		return t.rings[tier].at(slot, m)
	case slot < slotOf(t.since, tiers[tier].step) || slot > slotOf(t.seen, tiers[tier].step):
		return math.NaN()
	}
	return t.last[m]
}

// Latest returns the newest value of a metric; ok is false if it is not known.
func (h *History) Latest(k Key, m Metric) (value float64, ok bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	t, all := h.tracks[k], h.tracks[Key{}]
	if t == nil || !t.seen.Equal(h.at) || math.IsNaN(all.last[m]) {
		return 0, false
	}
	return t.last[m], true
}

// Growth returns the rate of change of k's depth over the last span, in messages/s. The result
// is 0 unless the depth moved in the same direction in each third of the span, which excludes
// single jumps. ok is false if the history is shorter than a tenth of span.
func (h *History) Growth(k Key, span time.Duration) (perSecond float64, ok bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	t, all := h.tracks[k], h.tracks[Key{}]
	if t == nil || all == nil {
		return 0, false
	}
	i := tierFor(span)
	step := tiers[i].step
	newest := slotOf(h.at, step)
	shortest := max(int64(span/10/step), 1)
	for slot := newest - min(int64(span/step), tiers[i].slots-1); slot <= newest-shortest; slot++ {
		if math.IsNaN(all.rings[i].at(slot, Depth)) {
			continue
		}
		if before := t.value(i, slot, Depth); !math.IsNaN(before) {
			return t.steadyChange(i, slot, newest, before) / (time.Duration(newest-slot) * step).Seconds(), true
		}
	}
	return 0, false
}

// steadyChange returns the change in depth since slot first, in which the depth was before. It
// returns 0 if the depth stalled or reversed in any third of that time.
func (t *track) steadyChange(tier int, first, newest int64, before float64) float64 {
	change := t.last[Depth] - before
	last := before
	for third := int64(1); third <= 3; third++ {
		now := t.last[Depth]
		if third < 3 {
			now = t.value(tier, first+(newest-first)*third/3, Depth)
		}
		if (now-last)*change <= 0 {
			return 0
		}
		last = now
	}
	return change
}

// tierFor returns the finest tier that covers span, or the coarsest if none does.
func tierFor(span time.Duration) int {
	i := 0
	for i < len(tiers)-1 && time.Duration(tiers[i].slots)*tiers[i].step < span {
		i++
	}
	return i
}

// A ring is a circular buffer of the most recent values of all metrics, indexed by time slot.
type ring struct {
	step   time.Duration
	values [numMetrics][]float32 // the value of a slot is at slot modulo length
	newest int64                 // slot; those up to len-1 before it are kept
	sum    sample                // of the newest slot
	n      [numMetrics]int
}

func slotOf(at time.Time, step time.Duration) int64 { return at.UnixNano() / int64(step) }

// fill fills an unused ring with v from since to now, and with NaN before.
func (r *ring) fill(since, now time.Time, v sample) {
	r.newest = slotOf(now, r.step)
	first := slotOf(since, r.step)
	for m := range r.values {
		for i := range int64(len(r.values[m])) {
			slot := r.newest - i
			value := float32(math.NaN())
			if slot >= first {
				value = float32(v[m])
			}
			r.values[m][r.index(slot)] = value
		}
	}
}

func (r *ring) index(slot int64) int64 { return slot % int64(len(r.values[0])) }

// put adds v to the mean of its slot. Skipped slots repeat the previous value if the gap is at
// most maxGap, and are otherwise unknown.
func (r *ring) put(at time.Time, v sample) {
	slot := slotOf(at, r.step)
	if slot < r.newest {
		return
	}
	if slot > r.newest {
		r.advance(slot)
	}
	for m := range v {
		if math.IsNaN(v[m]) {
			if r.n[m] == 0 {
				r.values[m][r.index(slot)] = float32(math.NaN())
			}
			continue
		}
		r.sum[m] += v[m]
		r.n[m]++
		r.values[m][r.index(slot)] = float32(r.sum[m] / float64(r.n[m]))
	}
}

func (r *ring) advance(slot int64) {
	skipped := slot - r.newest - 1
	short := time.Duration(skipped)*r.step <= maxGap
	for m := range r.values {
		fill := float32(math.NaN())
		if short {
			fill = r.values[m][r.index(r.newest)]
		}
		for i := range min(skipped, int64(len(r.values[m]))) {
			r.values[m][r.index(slot-1-i)] = fill
		}
	}
	r.newest = slot
	r.sum = sample{}
	r.n = [numMetrics]int{}
}

// at returns the value of m in a slot, NaN if it is not known.
func (r *ring) at(slot int64, m Metric) float64 {
	if slot > r.newest || slot <= r.newest-int64(len(r.values[m])) {
		return math.NaN()
	}
	return float64(r.values[m][r.index(slot)])
}
