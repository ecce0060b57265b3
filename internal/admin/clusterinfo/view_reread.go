package clusterinfo

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

// Reread returns a View in which topic has its current nsqds and statistics, for Plan. A Poller's View can be
// half a minute old in a large cluster. The result has no other topics, unless topic is empty, which
// selects all.
//
// Reread asks the nsqlookupds and then the nsqds, and waits up to wait for each group. An nsqd that does not
// respond keeps its statistics from v.
func (c *Client) Reread(ctx context.Context, v *View, topic string, wait time.Duration) *View {
	nodes := make([]*Node, len(v.Nodes))
	for i, n := range v.Nodes {
		nodes[i] = n.withOnly(topic)
	}

	current := &View{Nodes: nodes}
	for _, p := range c.listedProducers(ctx, v, topic, wait) {
		if p.HTTPPort == 0 {
			continue
		}
		n := current.Node(p.HTTPAddress())
		if n == nil {
			n = &Node{Producer: *p, Address: p.HTTPAddress(), State: Unknown}
			nodes = append(nodes, n)
		}
		if topic != "" {
			n.Topics = []ProducerTopic{{Topic: topic}}
			if n.Stats != nil && len(n.Stats.Topics) == 0 {
				n.Stats.Topics = []*TopicStats{{Name: topic}}
			}
		}
	}

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var wg sync.WaitGroup
	for _, n := range nodes {
		if !n.Stale() || n.State == Unknown {
			wg.Go(func() { c.rereadNode(ctx, n, topic) })
		}
	}
	wg.Wait()

	slices.SortFunc(nodes, func(a, b *Node) int { return strings.Compare(a.Address, b.Address) })
	lookupds := make([]*Lookupd, len(v.Lookupds))
	for i, l := range v.Lookupds {
		lookupds[i] = l.withOnly(topic)
	}
	return NewView(time.Now(), lookupds, nodes)
}

// listedProducers returns the nsqds of topic, or all nsqds if it is empty, according to those nsqlookupds
// of v that respond within wait.
func (c *Client) listedProducers(ctx context.Context, v *View, topic string, wait time.Duration) (producers []*Producer) {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	var lookupds []string
	for _, l := range v.Lookupds {
		lookupds = append(lookupds, l.Address)
	}
	if topic == "" {
		producers, _ = c.Producers(ctx, lookupds)
	} else {
		producers, _ = c.TopicProducers(ctx, lookupds, topic)
	}
	return producers
}

// rereadNode updates the state and the statistics of n.
func (c *Client) rereadNode(ctx context.Context, n *Node, topic string) {
	stats, err := c.Stats(ctx, n.Address, StatsFilter{Topic: topic})
	if err != nil {
		n.State, n.Err = Suspect, err
		return
	}
	n.Stats = stats
	if n.State == Unknown {
		n.State = Up
	}
}

// withOnly returns a copy of n and its Stats without the other topics. An empty topic keeps all.
func (n *Node) withOnly(topic string) *Node {
	only := *n
	if topic == "" {
		return &only
	}
	only.Topics = firstMatch(n.Topics, func(t ProducerTopic) bool { return t.Topic == topic })
	if n.Stats != nil {
		stats := *n.Stats
		stats.Topics = firstMatch(stats.Topics, func(t *TopicStats) bool { return t.Name == topic })
		only.Stats = &stats
	}
	return &only
}

// withOnly returns l without the names of other topics. An empty topic keeps all.
func (l *Lookupd) withOnly(topic string) *Lookupd {
	if topic == "" {
		return l
	}
	only := *l
	only.Topics, only.Paused, only.Unregistered, only.RegistryOnly = nil, nil, nil, nil
	only.Channels = map[string][]string{topic: l.Channels[topic]}
	return &only
}

// firstMatch returns a new slice with the first element of list that matches, or nil.
func firstMatch[T any](list []T, matches func(T) bool) []T {
	if i := slices.IndexFunc(list, matches); i >= 0 {
		return []T{list[i]}
	}
	return nil
}
