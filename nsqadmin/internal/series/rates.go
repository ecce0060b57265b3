package series

import (
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

// minRateInterval is the minimum interval between two responses from which a rate is computed. Over
// a shorter interval, a few messages would look like a high rate.
const minRateInterval = 250 * time.Millisecond

// Rates holds the rates of a topic or channel, in messages/s.
type Rates struct{ Published, Finished, Requeued, TimedOut float64 }

func (r Rates) plus(g Rates) Rates {
	return Rates{r.Published + g.Published, r.Finished + g.Finished, r.Requeued + g.Requeued, r.TimedOut + g.TimedOut}
}

// storeIn stores the rates in s.
func (r Rates) storeIn(s *sample) {
	s[Published], s[Finished], s[Requeued], s[TimedOut] = r.Published, r.Finished, r.Requeued, r.TimedOut
}

// rateTracker holds the rates of one nsqd, computed from its last two responses.
type rateTracker struct {
	stats *clusterinfo.NodeStats // the newest
	at    time.Time              // when stats was received
	valid bool                   // there have been two responses
	rates map[Key]Rates          // the non-zero rates of topics and channels
}

// rates returns the rates of each topic and channel, summed over all nsqds, with the totals
// under the zero key. A missing key has zero rates. nodes holds the totals of each nsqd that
// has responded twice and is still reachable.
//
// An nsqd's rate is the increase of its counters between its last two responses, however far
// apart they are. An nsqd that was silent for a minute returns with the mean of that minute.
// Its last rate is used for up to maxGap, but not after a failed poll: its clients move to other
// nsqds, and would count twice.
func (h *History) rates(v *clusterinfo.View, now time.Time, emptied map[Key]time.Time) (sums map[Key]Rates, nodes map[string]Rates) {
	sums, nodes = make(map[Key]Rates), make(map[string]Rates)
	listed := make(map[string]bool, len(v.Nodes))
	for _, n := range v.Nodes {
		listed[n.Address] = true
		nr := h.nodes[n.Address]
		if nr == nil {
			nr = new(rateTracker)
			h.nodes[n.Address] = nr
		}
		if n.Stats != nil && n.StatsAt.Sub(nr.at) >= minRateInterval {
			nr.update(n.Stats, n.StatsAt, emptied)
		}

		if !nr.valid || n.Stale() || now.Sub(nr.at) > maxGap {
			continue
		}
		var all Rates
		for k, r := range nr.rates {
			sums[k] = sums[k].plus(r)
			if k.Channel == "" {
				all = all.plus(r)
			}
		}
		nodes[n.Address] = all
		sums[Key{}] = sums[Key{}].plus(all)
	}

	for address := range h.nodes {
		if !listed[address] {
			delete(h.nodes, address)
		}
	}
	return sums, nodes
}

// NodeRates returns the total rates of one nsqd. ok is false until it has responded twice, and
// when it has not responded recently.
func (h *History) NodeRates(address string) (sum Rates, ok bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	sum, ok = h.nodeTotals[address]
	return sum, ok
}

// update computes the rates between the previous response and stats, and stores stats.
func (t *rateTracker) update(stats *clusterinfo.NodeStats, at time.Time, emptied map[Key]time.Time) {
	old, from := t.stats, t.at
	t.stats, t.at = stats, at
	if old == nil {
		return
	}

	restarted := stats.StartTime != old.StartTime
	elapsed := at.Sub(from)
	was := t.rates
	t.valid = true
	t.rates = make(map[Key]Rates)

	next := finderByName(old.Topics, func(topic *clusterinfo.TopicStats) string { return topic.Name })
	for _, topic := range stats.Topics {
		before := next(topic.Name)
		if before == nil || restarted {
			before = new(clusterinfo.TopicStats) // all its messages arrived since the previous response
		}
		r := Rates{Published: resetRate(before.MessageCount, topic.MessageCount, elapsed)}

		nextChannel := finderByName(before.Channels, func(c *clusterinfo.ChannelStats) string { return c.Name })
		for _, c := range topic.Channels {
			k := Key{topic.Name, c.Name}
			cr := channelRate(nextChannel(c.Name), c, elapsed)
			if c.FinishCount == nil && emptied[k].After(from) { // keep the previous rate: the estimate includes dropped messages
				cr.Finished = was[k].Finished
			}
			if cr != (Rates{}) {
				t.rates[k] = cr
			}
			r.Finished += cr.Finished
			r.Requeued += cr.Requeued
			r.TimedOut += cr.TimedOut
		}

		if r != (Rates{}) {
			t.rates[Key{Topic: topic.Name}] = r
		}
	}
}

// channelRate returns a channel's rates between two responses. before is nil if the channel is
// new or the nsqd has restarted.
func channelRate(before, c *clusterinfo.ChannelStats, elapsed time.Duration) Rates {
	if before == nil || c.MessageCount < before.MessageCount {
		// Its queued messages may predate the counters, so the outgoing rates are unknown.
		return Rates{Published: clusterinfo.Rate(0, c.MessageCount, elapsed)}
	}
	return Rates{
		Published: resetRate(before.MessageCount, c.MessageCount, elapsed),
		Finished:  clusterinfo.Rate(before.Finished(), c.Finished(), elapsed),
		Requeued:  resetRate(before.RequeueCount, c.RequeueCount, elapsed),
		TimedOut:  resetRate(before.TimeoutCount, c.TimeoutCount, elapsed),
	}
}

// resetRate is like clusterinfo.Rate, but assumes that a counter that decreased was reset to 0.
func resetRate(before, now int64, elapsed time.Duration) float64 {
	if now < before {
		before = 0
	}
	return clusterinfo.Rate(before, now, elapsed)
}

// finderByName returns a function that finds an element of list by name. It is fastest when names
// are requested in sorted order, which is the order in which nsqds send them.
func finderByName[T any](list []*T, name func(*T) string) func(string) *T {
	byName := func(a, b *T) int { return strings.Compare(name(a), name(b)) }
	if !slices.IsSortedFunc(list, byName) {
		list = slices.SortedFunc(slices.Values(list), byName)
	}
	i := 0
	return func(want string) *T {
		if i == len(list) || name(list[i]) != want {
			found := false
			i, found = slices.BinarySearchFunc(list, want, func(e *T, want string) int { return strings.Compare(name(e), want) })
			if !found {
				return nil
			}
		}
		i++
		return list[i-1]
	}
}
