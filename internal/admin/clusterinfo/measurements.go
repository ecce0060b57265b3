package clusterinfo

import (
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/progress"
)

// Measures reports whether the nsqd's stats include progress measurements and refusals. Those of
// upstream nsqd do not.
func (n *Node) Measures() bool { return n.Stats != nil && n.Stats.Refusals != nil }

// Clock returns the nsqd's own time at its last response, in Unix seconds. The times in a policy.Status
// must be compared with it, because the clock of this host may differ.
func (n *Node) Clock() int64 {
	if n.Stats != nil && !n.Stats.clock.IsZero() {
		return n.Stats.clock.Unix()
	}
	return n.StatsAt.Unix()
}

// Replication returns the replication state of the nsqd's own messages at its last response, or nil if
// it does not replicate them.
func (n *Node) Replication() *cluster.OwnCopies {
	if n.Stats == nil {
		return nil
	}
	return n.Stats.Copies
}

// State returns the input of the progress rule, apart from its topic and policy. It is complete only if the nsqd Measures.
func (c *ChannelStats) State() progress.State {
	s := progress.State{Depth: c.Depth, InFlight: c.InFlightCount, Deferred: c.DeferredCount, Consumers: c.ClientCount, Paused: c.Paused}
	if c.Progress != nil {
		s.Channel = *c.Progress
	}
	return s
}

// A Backlog summarizes the unfinished messages of a channel on the nsqds that measure them.
type Backlog struct {
	Known     bool          // at least one of its nsqds Measures
	OldestAge time.Duration // of the ready messages
	Bytes     int64
}

// Backlog returns the age and size of the channel's backlog.
func (c *Channel) Backlog() (b Backlog) {
	for _, on := range c.Nodes {
		b.Known = b.Known || on.Node.Measures()
		if p := on.Stats.Progress; p != nil {
			b.OldestAge = max(b.OldestAge, progress.Duration(p.OldestAge))
			b.Bytes += p.Bytes
		}
	}
	return b
}

// Delay returns how long the channel's oldest unfinished message has been due, on any nsqd. It is 0 if no
// message is due, or unless Backlog().Known.
func (c *Channel) Delay() (delay time.Duration) {
	for _, on := range c.Nodes {
		if p := on.Stats.Progress; p != nil && !on.Node.failedOver {
			delay = max(delay, p.DelayDuration())
		}
	}
	return delay
}

// consumers returns the number of consumers of a channel on n.
func (n *Node) consumers(s *ChannelStats) int64 {
	if n.Stale() && !n.GoneSince.IsZero() {
		return 0
	}
	return s.ClientCount
}
