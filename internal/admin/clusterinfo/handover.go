package clusterinfo

import (
	"fmt"
	"slices"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
)

// HandOverWarnings returns a sentence for each risk of handing the messages of n over to its current
// replica: a drop-oldest limit that they exceed, and a replica that cannot replicate them.
func (v *View) HandOverWarnings(n *Node) (warnings []string) {
	own := n.Replication()
	if own == nil || n.Stats.Left() == 0 {
		return nil
	}
	if own.Keeper == "" {
		return []string{"It has no replica. " +
			"Unless it finds one before its --drain-timeout, the hand-over fails and the messages stay on its disk."}
	}

	replica := v.Responding(own.KeeperID, own.Keeper)
	if replica == nil || replica.Stats == nil {
		return []string{fmt.Sprintf("Its replica, nsqd %s, does not respond, so the effect of size limits there is unknown.", own.Keeper)}
	}

	if excess, queues := excessAfterMerge(n.Stats, replica.Stats); excess > 0 {
		warnings = append(warnings, fmt.Sprintf("On nsqd %s, the hand-over takes %s over the drop-oldest limit by about %s. "+
			"It discards none, but the backlog is discarded once newer messages alone exceed the limit.",
			replica.Address, format.List(queues), format.Count(excess, "message")))
	}

	third := func(o *Node) bool {
		canStoreCopy := o.State == Up && o.Copies != nil && o.DiskFailure() == ""
		return o != n && o != replica && canStoreCopy
	}
	if replica.Replication() == nil {
		warnings = append(warnings, fmt.Sprintf("The messages will have one copy, because nsqd %s runs with --copies=1.", replica.Address))
	} else if !slices.ContainsFunc(v.Nodes, third) {
		warnings = append(warnings, fmt.Sprintf("The messages will have one copy, because no other nsqd can be the replica of nsqd %s.",
			replica.Address))
	}
	return warnings
}

// A queueSize is the size of the unfinished messages of one queue, and the policy that limits it.
type queueSize struct {
	messages, bytes int64
	limit           *policy.Policy // nil: none
}

func (q queueSize) plus(o queueSize) queueSize {
	q.messages, q.bytes = q.messages+o.messages, q.bytes+o.bytes
	if q.limit == nil {
		q.limit = o.limit
	}
	return q
}

// excess estimates the number of messages over a drop-oldest limit.
func (q queueSize) excess() int64 {
	if q.limit == nil || q.limit.Overflow != policy.DropOldest || q.messages == 0 {
		return 0
	}
	return max(0, q.messages-capacity(*q.limit, messageGroup{count: q.messages, size: float64(q.bytes) / float64(q.messages)}))
}

// queueSizes returns the sizes of the durable queues in s. A channel includes its topic's backlog
// unless the topic keeps that.
func queueSizes(s *NodeStats) map[policy.Selector]queueSize {
	applied := func(status *policy.Status) *policy.Policy {
		if status == nil {
			return nil
		}
		return status.Applied
	}

	sizes := make(map[policy.Selector]queueSize)
	for _, t := range s.Topics {
		if wire.Ephemeral(t.Name) {
			continue
		}

		var own, passed queueSize
		own.messages = t.Depth
		if t.Progress != nil {
			own.bytes = t.Progress.Bytes
		}
		if !t.Paused && t.HasOrdinaryChannel() {
			own, passed = passed, own
		}
		own.limit = applied(t.Policy)
		sizes[policy.Selector{Topic: t.Name}] = own

		for _, c := range t.Channels {
			if !wire.Ephemeral(c.Name) {
				size := queueSize{c.Unfinished(), c.State().Bytes, applied(c.Policy)}
				sizes[policy.Selector{Topic: t.Name, Channel: c.Name}] = size.plus(passed)
			}
		}
	}
	return sizes
}

// excessAfterMerge estimates by how many messages the queues of from, added to those of to, exceed their
// drop-oldest limits. It also returns the sorted names of those queues.
func excessAfterMerge(from, to *NodeStats) (excess int64, queues []string) {
	existing := queueSizes(to)
	for queue, size := range queueSizes(from) {
		if n := existing[queue].plus(size).excess(); n > 0 && size.messages > 0 {
			excess += n
			queues = append(queues, queue.String())
		}
	}
	slices.Sort(queues)
	return excess, queues
}
