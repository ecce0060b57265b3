package clusterinfo

import (
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
)

// Record returns the latest of records whose primary is n. It skips those of n's predecessors at its address.
func (n *Node) Record(records []cluster.Copy) (latest cluster.Copy, found bool) {
	for _, r := range records {
		if r.NSQD == n.Address && n.Is(r.ID, r.NSQD) && !r.Since.Before(latest.Since) {
			latest, found = r, true
		}
	}
	return latest, found
}

// FailedOver reports whether n is absent and its replica has taken over its messages.
func (v *View) FailedOver(n *Node) bool {
	c, _ := v.Cluster()
	return n.departed() && n.failoverIn(c) != nil && !n.awaitsFailover(c)
}

// departed reports whether n is neither registered nor responding.
func (n *Node) departed() bool { return n.Stale() && !n.GoneSince.IsZero() }

// awaitsFailover reports whether c lists a copy of n whose failover has not begun or was interrupted. c may be nil.
func (n *Node) awaitsFailover(c *Cluster) bool {
	if c == nil {
		return false
	}
	_, kept := n.Record(c.Kept)
	return kept
}

// failoverIn returns the value of n.Failover according to c. It keeps the current value if c is nil, or no
// longer has any record of a departed nsqd.
func (n *Node) failoverIn(c *Cluster) *cluster.Copy {
	if c == nil {
		return n.Failover
	}
	f, found := n.Record(c.Taken)
	_, absent := LatestAbsence(c, n.Address)
	switch {
	case !found && !absent && n.departed():
		return n.Failover
	case !found:
		return nil
	case n.departed():
		return &f
	case f.ID != "" && n.DataID() == "": // the registered nsqd may be a successor
		return nil
	case n.Stale() || n.DiskFailure() != "" || (n.Stats != nil && n.Stats.DiskHung > 0):
		return &f
	}
	return nil // it has returned
}

// identify gives an nsqd that does not respond the ID that c records. It drops the responses of a predecessor.
func (n *Node) identify(c *Cluster) {
	if c == nil || !n.Stale() {
		return
	}
	id := c.NSQDIDs[n.Address]
	absence, _ := LatestAbsence(c, n.Address)
	if id == "" && n.departed() {
		id = absence.ID
	}
	n.recordedID = id

	outdated := !n.departed() || (absence.ID == id && absence.Since.After(n.StatsAt))
	if outdated && !n.Is(id, n.Address) {
		n.Stats = nil
		n.StatsAt = time.Time{}
		n.Copies = nil
		n.Failover = nil
		n.Depth, n.InFlight, n.Clients = 0, 0, 0
	}
}

// withoutObsolete returns nodes without the values that are certainly wrong by now. An nsqd that has exited
// has no consumers, and after a failover its messages are counted on the replica. It does not modify its
// arguments. c may be nil.
func withoutObsolete(nodes []*Node, c *Cluster) []*Node {
	nodes = slices.Clone(nodes)
	for i, polled := range nodes {
		if !polled.Stale() && polled.Replication() == nil {
			continue
		}
		n := new(*polled)
		nodes[i] = n
		n.identify(c)
		n.Failover = n.failoverIn(c)
		if n.departed() {
			n.Clients = 0
		}
		if n.Stats == nil || n.Failover == nil || n.awaitsFailover(c) {
			continue
		}

		// A registered nsqd keeps its topics, because actions must still reach it.
		n.failedOver = n.departed()
		complete := n.Failover.Completeness == string(replicaset.Complete)
		if complete {
			n.Stats = n.Stats.withoutMessages()
		}
		if complete || n.failedOver {
			n.Depth, n.InFlight = 0, 0
		}
	}
	return nodes
}

// withoutMessages returns a copy of s whose queues are empty.
func (s *NodeStats) withoutMessages() *NodeStats {
	empty := new(*s)
	empty.Topics = make([]*TopicStats, len(s.Topics))
	for i, topic := range s.Topics {
		t := new(*topic)
		t.Depth, t.BackendDepth, t.Progress, t.Policy = 0, 0, nil, nil
		t.Channels = make([]*ChannelStats, len(topic.Channels))
		for j, channel := range topic.Channels {
			c := new(*channel)
			c.Depth, c.BackendDepth, c.TopicDepth, c.InFlightCount, c.DeferredCount = 0, 0, 0, 0, 0
			c.Progress, c.Policy = nil, nil
			t.Channels[j] = c
		}
		empty.Topics[i] = t
	}
	return empty
}

// rememberFailovers keeps the failovers of the unresponsive nsqds in v for later Views. The registry may become
// unreachable, and reports a failover only for a day.
func (p *Poller) rememberFailovers(v *View) {
	c, _ := v.Cluster()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range v.Nodes {
		poll := p.nodes[n.Address]
		poll.failover = nil
		if n.Stale() && !n.awaitsFailover(c) && poll.answeredAt.Equal(n.StatsAt) {
			poll.failover = n.Failover
		}
	}
}
