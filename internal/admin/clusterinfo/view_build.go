package clusterinfo

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/api/replicaset"
)

// A listed is an nsqd merged from all nsqlookupds' listings, with the nsqlookupds that list it.
type listed struct {
	producer *Producer
	lookupds []string
}

// A membership is the set of nsqds that the nsqlookupds list.
type membership struct {
	responses []daemonResponse[[]*Producer] // the responses that it was built from
	nodes     map[string]*listed            // by HTTP address
}

// builtFrom reports whether m was built from heard. It compares the slices by identity, not by content.
func (m *membership) builtFrom(heard []daemonResponse[[]*Producer]) bool {
	return slices.EqualFunc(m.responses, heard, func(a, b daemonResponse[[]*Producer]) bool {
		return a.address == b.address && len(a.value) == len(b.value) && (len(a.value) == 0 || &a.value[0] == &b.value[0])
	})
}

func newMembership(heard []daemonResponse[[]*Producer]) membership {
	m := membership{heard, make(map[string]*listed)}
	for _, p := range mergeProducers(heard) {
		if address := p.HTTPAddress(); p.HTTPPort != 0 && m.nodes[address] == nil {
			m.nodes[address] = &listed{producer: p}
		}
	}
	for _, h := range heard {
		for _, p := range h.value {
			if n := m.nodes[p.HTTPAddress()]; n != nil && !slices.Contains(n.lookupds, h.address) {
				n.lookupds = append(n.lookupds, h.address)
			}
		}
	}
	return m
}

// reconcile starts polling newly listed nsqds, and stops polling nsqds that have been gone long
// enough. Only Run calls it.
func (p *Poller) reconcile(now time.Time) {
	p.mu.Lock()
	var heard []daemonResponse[[]*Producer]
	strays := make(map[string]bool)
	absent := make(map[string]time.Time)
	recordsAbsences := false
	for _, l := range p.lookupds {
		if l.state == Down || l.answeredAt.IsZero() {
			continue
		}
		heard = append(heard, daemonResponse[[]*Producer]{l.address, l.answer.producers})
		if l.answer.cluster != nil {
			recordsAbsences = recordsAbsences || (l.state == Up && l.answer.cluster.Leader != "")
			for _, address := range l.answer.cluster.Strays {
				strays[address] = true
			}
			for _, a := range l.answer.cluster.Absent {
				absent[a.NSQD] = a.Since
			}
		}
	}
	p.mu.Unlock()
	// While no nsqlookupd responds, the last membership remains valid.
	if len(heard) > 0 && !p.members.builtFrom(heard) {
		p.members = newMembership(heard) // without mu: a registry may be large
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for address, l := range p.members.nodes {
		if n := p.nodeLocked(address); n != nil {
			n.listed = l
			n.goneSince = time.Time{}
		}
	}
	for address := range strays {
		p.nodeLocked(address)
	}
	for address, since := range absent {
		if n := p.nodeLocked(address); n != nil && p.members.nodes[address] == nil {
			n.goneSince = since
		}
	}
	for address, n := range p.nodes {
		if n.static || p.members.nodes[address] != nil {
			continue
		}
		if n.goneSince.IsZero() {
			n.goneSince = now
		}
		alive := n.state == Up || n.state == Draining
		reported := strays[address] || !absent[address].IsZero() // the registry still names it
		retention := n.retention(recordsAbsences)
		expired := now.Sub(n.goneSince) >= retention && now.Sub(n.answeredAt) >= retention
		if !alive && !reported && expired {
			p.dropLocked(&n.pollState)
			delete(p.nodes, address)
		}
	}
}

// retention returns how long n stays in the View while it is not listed, responding or reported as missing.
// recordsAbsences is true if the registry can currently record an unexpected disconnect.
func (n *nodePoll) retention(recordsAbsences bool) time.Duration {
	delivered := n.failover != nil && n.failover.Completeness == string(replicaset.Complete)
	switch {
	case n.stats == nil && recordsAbsences:
		// Only the registry knows how n exited. An absence that is recorded late adds n again.
		return absenceDelay
	case n.stats != nil && n.stats.Left() > 0 && !delivered:
		return goneWithMessagesFor
	}
	return goneFor
}

// nodeLocked returns the nsqd with the given address, and starts polling it if it is new. It returns
// nil if maxNodes is reached.
func (p *Poller) nodeLocked(address string) *nodePoll {
	n := p.nodes[address]
	if n == nil && len(p.nodes) < maxNodes {
		n = &nodePoll{pollState: newPollState(address), gauges: unknownGauges, listed: p.members.nodes[address]}
		p.nodes[address] = n
		p.startNode(n)
	}
	return n
}

// A snapshot holds the inputs of a View, from which NewView derives the topics.
type snapshot struct {
	at         time.Time
	generation uint64
	lookupds   []*Lookupd
	nodes      []*Node // sorted by address
}

func (p *Poller) snapshot(now time.Time) *snapshot {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &snapshot{at: now, generation: p.refreshedLocked()}
	for _, l := range p.lookupds {
		s.lookupds = append(s.lookupds, l.lookupd())
	}
	for _, address := range slices.Sorted(maps.Keys(p.nodes)) {
		n := p.nodes[address].node()
		n.Late = !n.Stale() && now.Sub(n.StatsAt) > lateAfter*max(p.opts.Interval, time.Second)
		s.nodes = append(s.nodes, n)
	}
	return s
}

func (l *lookupdPoll) lookupd() *Lookupd {
	return &Lookupd{
		Address:    l.address,
		State:      l.state,
		Err:        l.err,
		AnsweredAt: l.answeredAt,
		RoundTrip:  l.roundTrip,
		Version:    l.answer.version,
		StaleMS:    l.answer.staleMS,
		Index:      l.answer.index,
		Cluster:    l.answer.cluster,
		Producers:  l.answer.producers,
		Topics:     l.answer.topics,
		Channels:   l.answer.channels,

		ChannelsUnread: l.answer.unread,
		Paused:         l.answer.paused,
		Unregistered:   l.answer.unregistered,
		RegistryOnly:   l.answer.registryOnly,
		ChannelCounts:  l.answer.channelCounts,
		Policies:       l.answer.policies,
	}
}

func (n *nodePoll) node() *Node {
	node := &Node{
		Address:   n.address,
		State:     n.state,
		Err:       n.err,
		StatsAt:   n.answeredAt,
		Stats:     n.stats,
		RoundTrip: n.roundTrip,
		GoneSince: n.goneSince,
		Depth:     n.sums.depth,
		InFlight:  n.sums.inFlight,
		Clients:   n.sums.clients,
		Messages:  n.sums.messages,
		Finished:  n.sums.finished,

		Enforcement: n.enforcement,
		Failover:    n.failover,

		DiskFreeBytes: n.gauges.diskFree, DiskGrowth: n.gauges.growth, CertificateExpires: n.gauges.expiry,
		Full: n.gauges.full == 1, Alone: n.gauges.copied == 0, Copies: n.gauges.copies,
		Deaf: n.gauges.refusedAt != "" && n.gauges.refusedAt == n.tcpAddress(),
	}
	switch {
	case n.listed != nil:
		node.Producer = *n.listed.producer
		if n.goneSince.IsZero() {
			node.Lookupds = n.listed.lookupds
		}
	case n.self != nil:
		node.Producer = *n.self
		node.Topics = n.topics
	default:
		// The nsqd was configured explicitly and has not responded to /info yet.
		if base, err := parseAddress(n.address); err == nil {
			node.BroadcastAddress = base.Hostname()
			node.HTTPPort = portOf(base)
		}
	}
	if n.stats != nil && n.stats.Version != "" {
		node.Version = n.stats.Version
	}
	return node
}

// sums holds the totals over all topics and channels of an nsqd.
type sums struct {
	depth, inFlight, clients, messages, finished int64
}

func sumsOf(s *NodeStats) (sum sums) {
	for _, t := range s.Topics {
		sum.depth += t.Depth
		sum.messages += t.MessageCount
		for _, c := range t.Channels {
			sum.depth += c.Depth
			sum.inFlight += c.InFlightCount
			sum.clients += c.ClientCount
			sum.finished += max(0, c.Finished())
		}
	}
	return sum
}

// NewView builds a View for the time at, and aggregates its topics. nodes must be sorted by address.
// The caller must not modify the arguments afterwards.
func NewView(at time.Time, lookupds []*Lookupd, nodes []*Node) *View {
	c, _ := (&View{Lookupds: lookupds}).Cluster()
	nodes = withoutObsolete(nodes, c)
	on := make([][]*TopicStats, len(nodes)) // the topics of each node
	all := 0
	for i, n := range nodes {
		on[i] = topicsOn(n)
		all += len(on[i])
	}

	b := &builder{index: make(map[string]*entry), order: make([]*entry, 0, all)}
	for _, topics := range on {
		b.count(topics)
	}
	for i, n := range nodes {
		b.addNode(n, on[i])
	}
	for _, l := range lookupds {
		b.addLookupd(l)
	}
	for _, l := range registries(lookupds) {
		b.addRegistryOnly(l)
		b.addPauses(l)
	}

	slices.SortFunc(b.topics, func(a, b *Topic) int { return strings.Compare(a.Name, b.Name) })
	return &View{At: at, Lookupds: lookupds, Nodes: nodes, Topics: b.topics}
}

// OnNode returns the View of n alone, which must be one of v.Nodes. It has no nsqlookupds, and only the topics
// that n has reported statistics for.
func (v *View) OnNode(n *Node) *View {
	if n.Stats == nil || n.failedOver {
		return &View{At: v.At, Nodes: []*Node{n}}
	}
	alone := *n
	alone.Failover = nil // v has applied it, and only the nsqlookupds know whether it was interrupted
	return NewView(v.At, nil, []*Node{&alone})
}

// A builder aggregates topics. It allocates its many small values from a few large slices, because
// garbage collection cost grows with the number of allocations.
type builder struct {
	index  map[string]*entry
	topics []*Topic

	onNode    slab[TopicOnNode]
	channelOn slab[ChannelOnNode]
	order     []*entry // entries in the order of count, so that addNode needs no second map lookup
	next      int      // next index in order
}

// An entry is a topic and the number of nsqds that have it.
type entry struct {
	topic *Topic
	nodes int
}

// entry returns the entry of the named topic, creating it if necessary.
func (b *builder) entry(name string) *entry {
	e := b.index[name]
	if e == nil {
		e = &entry{topic: &Topic{Name: name}}
		b.index[name] = e
		b.topics = append(b.topics, e.topic)
	}
	return e
}

// topicsOn returns the topics in n's stats or, if n has never responded, the topics that it is
// registered with. After a failover, n has none.
func topicsOn(n *Node) []*TopicStats {
	if n.failedOver {
		return nil
	}
	if n.Stats != nil {
		return n.Stats.Topics
	}
	topics := make([]*TopicStats, len(n.Topics))
	for i, t := range n.Topics {
		topics[i] = &TopicStats{Name: t.Topic}
	}
	return topics
}

// count creates the entries for one nsqd's topics and increments their nsqd counts.
func (b *builder) count(topics []*TopicStats) {
	for _, stats := range topics {
		e := b.entry(stats.Name)
		e.nodes++
		b.order = append(b.order, e)
	}
}

// addNode adds the topic stats of n. It must be called for the nsqds in the same order as count.
func (b *builder) addNode(n *Node, topics []*TopicStats) {
	tombstoned := make(map[string]bool)
	for _, t := range n.Topics {
		if t.Tombstoned {
			tombstoned[t.Topic] = true
		}
	}
	for _, stats := range topics {
		e := b.order[b.next]
		b.next++
		t := e.topic
		if t.Nodes == nil {
			t.Nodes = make([]*TopicOnNode, 0, e.nodes)
		}
		on := b.onNode.new()
		*on = TopicOnNode{Node: n, Stats: stats, Tombstoned: len(tombstoned) > 0 && tombstoned[stats.Name]}
		t.Nodes = append(t.Nodes, on)
		t.add(n, stats)
		b.addChannels(t, n, stats.Channels)
	}
}

func (t *Topic) add(n *Node, s *TopicStats) {
	t.Depth += s.Depth
	t.BackendDepth += s.BackendDepth
	t.MemoryDepth += s.Depth - s.BackendDepth
	t.MessageCount += s.MessageCount
	t.MessageBytes += s.MessageBytes
	if s.Paused {
		t.Paused = true
		t.PausedOn++
	}
	if n.Stale() {
		t.StaleNodes++
	}
	t.Policy = addStatus(t.Policy, s.Policy)
	t.E2ELatency = maxLatency(t.E2ELatency, s.E2ELatency)
}

// addChannels adds the channels, sorted by name, that t has on n.
func (b *builder) addChannels(t *Topic, n *Node, channels []*ChannelStats) {
	at := 0 // expected index in t.Channels, if all nsqds have the same channels
	for _, s := range channels {
		if at >= len(t.Channels) || t.Channels[at].Name != s.Name {
			at = t.channel(s.Name)
		}
		c := t.Channels[at]
		at++
		if c.Nodes == nil {
			c.Nodes = make([]*ChannelOnNode, 0, cap(t.Nodes))
		}
		on := b.channelOn.new()
		*on = ChannelOnNode{n, s}
		c.Nodes = append(c.Nodes, on)
		c.add(n, s)
		t.Clients += n.consumers(s)
		t.InFlight += s.InFlightCount
		t.Deferred += s.DeferredCount
		t.Requeued += s.RequeueCount
		t.TimedOut += s.TimeoutCount
		t.Finished += max(0, s.Finished())
	}
}

// channel returns the index of the named channel in t.Channels, inserting it if necessary.
func (t *Topic) channel(name string) int {
	i, ok := slices.BinarySearchFunc(t.Channels, name, func(c *Channel, name string) int { return strings.Compare(c.Name, name) })
	if !ok {
		t.Channels = slices.Insert(t.Channels, i, &Channel{Name: name, Topic: t.Name})
	}
	return i
}

func (c *Channel) add(n *Node, s *ChannelStats) {
	c.Depth += s.Depth
	c.BackendDepth += s.BackendDepth
	c.MemoryDepth += s.Depth - s.BackendDepth
	c.InFlight += s.InFlightCount
	c.Deferred += s.DeferredCount
	c.MessageCount += s.MessageCount
	c.Requeued += s.RequeueCount
	c.TimedOut += s.TimeoutCount
	c.Clients += n.consumers(s)
	c.Finished += max(0, s.Finished())
	c.ZoneLocal += s.ZoneLocalCount
	c.RegionLocal += s.RegionLocalCount
	c.Global += s.GlobalCount

	if s.Paused {
		c.Paused = true
		c.PausedOn++
	}
	if n.Stale() {
		c.StaleNodes++
	}

	c.Policy = addStatus(c.Policy, s.Policy)
	c.E2ELatency = maxLatency(c.E2ELatency, s.E2ELatency)
}

// addLookupd adds the topics and channels that are registered with l.
func (b *builder) addLookupd(l *Lookupd) {
	for _, name := range l.Topics {
		b.entry(name).topic.Registered = true
	}
	for name, channels := range l.Channels {
		t := b.entry(name).topic
		for _, channel := range channels {
			t.channel(channel)
		}
	}
}

// registries returns one responding nsqlookupd for each registry. Of a cluster it returns the best
// informed member, because others may lag.
func registries(lookupds []*Lookupd) (best []*Lookupd) {
	for _, l := range lookupds {
		if l.State != Up {
			continue
		}
		switch i := slices.IndexFunc(best, func(o *Lookupd) bool {
			return l.Cluster != nil && o.Cluster != nil && l.Cluster.ClusterID == o.Cluster.ClusterID
		}); {
		case i < 0:
			best = append(best, l)
		case moreAuthoritative(l, best[i]):
			best[i] = l
		}
	}
	return best
}

// addRegistryOnly adds the channels that only l's registry has.
func (b *builder) addRegistryOnly(l *Lookupd) {
	for i, u := range l.Unregistered {
		t := b.entry(u.Topic).topic
		at := t.channel(u.Channel)
		t.Channels[at].Unregistered = &l.Unregistered[i]
	}
	for name, channels := range l.RegistryOnly {
		t := b.entry(name).topic
		for _, channel := range channels {
			t.channel(channel)
		}
	}
}

// addPauses marks the topics and channels that are paused in l's registry.
func (b *builder) addPauses(l *Lookupd) {
	for _, name := range l.Paused {
		topic, channel, isChannel := strings.Cut(name, "/")
		switch e := b.index[topic]; {
		case e == nil: // created after /topics was answered
		case !isChannel:
			e.topic.PausedInRegistry = true
		case !invalidName(channel):
			i := e.topic.channel(channel)
			e.topic.Channels[i].PausedInRegistry = true
		}
	}
}

// maxLatency returns the maximum of a and b for each percentile. It may modify a. Percentiles cannot be
// merged exactly, so the result is an upper bound.
func maxLatency(a, b *LatencyStats) *LatencyStats {
	if b == nil {
		return a
	}
	if a == nil {
		a = new(LatencyStats)
	}
	a.Count += b.Count
	for _, p := range b.Percentiles {
		quantile, ok := p["quantile"]
		if !ok {
			continue
		}
		i := slices.IndexFunc(a.Percentiles, func(q map[string]float64) bool { return q["quantile"] == quantile })
		if i < 0 {
			a.Percentiles = append(a.Percentiles, map[string]float64{"quantile": quantile, "value": math.Inf(-1)})
			i = len(a.Percentiles) - 1
		}
		a.Percentiles[i]["value"] = max(a.Percentiles[i]["value"], p["value"])
	}
	return a
}

// A slab allocates values of one type in batches.
type slab[T any] struct{ free []T }

func (s *slab[T]) new() *T {
	if len(s.free) == 0 {
		s.free = make([]T, 1024)
	}
	first := &s.free[0]
	s.free = s.free[1:]
	return first
}
