package nsqadmin

import (
	"slices"
	"strings"
	"time"

	"nsqraft/internal/clusterinfo"
)

// minBetween is the minimum interval between two responses from which a rate is computed. Over
// a shorter interval, a few messages would look like a high rate.
const minBetween = 250 * time.Millisecond

// A flow holds the rates of a topic or channel, in messages/s.
type flow struct{ published, finished, requeued, timedOut float64 }

func (f flow) plus(g flow) flow {
	return flow{f.published + g.published, f.finished + g.finished, f.requeued + g.requeued, f.timedOut + g.timedOut}
}

// in stores the rates in s.
func (f flow) in(s *sample) {
	s[published], s[finished], s[requeued], s[timedOut] = f.published, f.finished, f.requeued, f.timedOut
}

// nodeRates holds the rates of one nsqd, computed from its last two responses.
type nodeRates struct {
	stats *clusterinfo.NodeStats // the newest
	at    time.Time              // when stats was received
	known bool                   // there have been two responses
	rates map[key]flow           // the non-zero rates of topics and channels
}

// rates returns the rates of each topic and channel, summed over all nsqds, with the totals
// under the zero key. A missing key has zero rates. nodes holds the totals of each nsqd that
// has responded twice and is still reachable.
//
// An nsqd's rate is the increase of its counters between its last two responses, however far
// apart they are. An nsqd that was silent for a minute returns with the mean of that minute.
// Until then, its last rate is used for up to hold.
func (h *history) rates(v *clusterinfo.View, now time.Time, emptied map[key]time.Time) (sums map[key]flow, nodes map[string]flow) {
	sums, nodes = make(map[key]flow), make(map[string]flow)
	listed := make(map[string]bool, len(v.Nodes))
	for _, n := range v.Nodes {
		listed[n.Address] = true
		nr := h.nodes[n.Address]
		if nr == nil {
			nr = new(nodeRates)
			h.nodes[n.Address] = nr
		}
		if n.Stats != nil && n.StatsAt.Sub(nr.at) >= minBetween {
			nr.take(n.Stats, n.StatsAt, emptied)
		}
		if !nr.known || n.State == clusterinfo.Down || now.Sub(nr.at) > hold {
			continue
		}
		var all flow
		for k, r := range nr.rates {
			sums[k] = sums[k].plus(r)
			if k.channel == "" {
				all = all.plus(r)
			}
		}
		nodes[n.Address] = all
		sums[key{}] = sums[key{}].plus(all)
	}
	for address := range h.nodes {
		if !listed[address] {
			delete(h.nodes, address)
		}
	}
	return sums, nodes
}

// nodeFlow returns the total rates of one nsqd. ok is false until it has responded twice, and
// when it has not responded recently.
func (h *history) nodeFlow(address string) (sum flow, ok bool) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	sum, ok = h.flows[address]
	return sum, ok
}

// take computes the rates between the previous response and stats, and stores stats.
func (nr *nodeRates) take(stats *clusterinfo.NodeStats, at time.Time, emptied map[key]time.Time) {
	old, from := nr.stats, nr.at
	nr.stats, nr.at = stats, at
	if old == nil {
		return
	}
	restarted := stats.StartTime != old.StartTime
	seconds := at.Sub(from).Seconds()
	was := nr.rates
	nr.known, nr.rates = true, make(map[key]flow)
	next := walk(old.Topics, func(t *clusterinfo.TopicStats) string { return t.Name })
	for _, t := range stats.Topics {
		before := next(t.Name)
		if before == nil || restarted {
			before = new(clusterinfo.TopicStats) // all its messages arrived since the previous response
		}
		r := flow{published: rise(before.MessageCount, t.MessageCount) / seconds}
		nextChannel := walk(before.Channels, func(c *clusterinfo.ChannelStats) string { return c.Name })
		for _, c := range t.Channels {
			k := key{t.Name, c.Name}
			cr := channelRate(nextChannel(c.Name), c, seconds)
			if emptied[k].After(from) { // keep the previous rate: dropped messages were not finished
				cr.finished = was[k].finished
			}
			if cr != (flow{}) {
				nr.rates[k] = cr
			}
			r.finished += cr.finished
			r.requeued += cr.requeued
			r.timedOut += cr.timedOut
		}
		if r != (flow{}) {
			nr.rates[key{topic: t.Name}] = r
		}
	}
}

// channelRate returns a channel's rates between two responses. before is nil if the channel is
// new or the nsqd has restarted.
func channelRate(before, c *clusterinfo.ChannelStats, seconds float64) flow {
	if before == nil || c.MessageCount < before.MessageCount {
		// Its queued messages may predate the counters, so the outgoing rates are unknown.
		return flow{published: float64(max(c.MessageCount, 0)) / seconds}
	}
	return flow{
		published: rise(before.MessageCount, c.MessageCount) / seconds,
		finished:  max(0, float64(gone(c)-gone(before))) / seconds,
		requeued:  rise(before.RequeueCount, c.RequeueCount) / seconds,
		timedOut:  rise(before.TimeoutCount, c.TimeoutCount) / seconds,
	}
}

// gone returns the number of messages that have entered a channel and left it again, either
// finished or dropped.
func gone(c *clusterinfo.ChannelStats) int64 {
	return c.MessageCount - c.Depth - c.InFlightCount - c.DeferredCount
}

// rise returns the increase of a counter. A counter that decreased is assumed to have been
// reset.
func rise(before, now int64) float64 {
	if now < before {
		return float64(max(now, 0))
	}
	return float64(now - before)
}

// walk returns a function that finds an element of list by name. It is fastest when names are
// requested in sorted order, which is the order in which nsqds send them.
func walk[T any](list []*T, name func(*T) string) func(string) *T {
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
