package health

import (
	"fmt"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

// A nsqdCounters holds the counters of an nsqd from one stats response.
type nsqdCounters struct {
	start, finished int64 // start time in Unix seconds; number of finished messages
	dropped         int64 // messages that were removed without being finished
	removed         int64 // messages that a policy removed
	left            int64 // messages that should survive a restart, which excludes ephemeral queues and copied channels
	idle            bool  // no message was finished or removed by a policy since the previous response
}

// A loss records messages that were missing after an nsqd restarted.
type loss struct {
	at       time.Time // time of the restart
	messages int64
}

// recordedLosses returns the losses that other observers recorded in the registry, by nsqd address.
func (e *evaluation) recordedLosses() map[string]loss {
	recorded := make(map[string]loss)
	if e.cluster != nil {
		for _, lost := range e.cluster.Lost {
			recorded[lost.NSQD] = loss{lost.Since, lost.Messages}
		}
	}
	return recorded
}

// losses reports nsqds that have fewer messages after a restart. It detects a loss only if the nsqd
// finished no message between its last two responses before the restart. Otherwise consumers may have
// finished the missing messages. The same holds for messages that a policy removes.
//
// The counters of a primary prove nothing, because its replica may have delivered the messages. After a crash of an
// nsqd that synced its publishes, consumers have finished the missing messages since the last response.
func (e *evaluation) losses() {
	accounts := make(map[string]nsqdCounters)
	lost := make(map[string]loss)
	recorded := e.recordedLosses()
	for _, n := range e.view.Nodes {
		before, known := e.checker.counters[n.Address]
		if gone := e.checker.lost[n.Address]; gone.messages > 0 && e.view.At.Sub(gone.at) < lossReportedFor {
			lost[n.Address] = gone
		}

		if n.Stale() || n.Stats == nil {
			if known {
				accounts[n.Address] = before
			}
			continue
		}
		if n.Replication() != nil || (n.Copies != nil && n.Copies.Own != nil) {
			continue
		}

		now := nsqdCounters{start: n.Stats.StartTime, finished: n.Finished, left: n.Stats.Left() - inCopies(n.Stats)}
		now.dropped, now.removed = droppedMessages(n)
		now.idle = known && now.start == before.start && now.finished == before.finished && now.removed == before.removed
		accounts[n.Address] = now

		missing := before.left - now.left - now.finished - now.dropped
		restarted := now.start > before.start
		if restarted && before.idle && missing > 0 && !n.Stats.Crashes.Synced {
			lost[n.Address] = loss{time.Unix(now.start, 0), missing}
		}
		if other, ok := recorded[n.Address]; ok && !other.at.Before(lost[n.Address].at) {
			lost[n.Address] = other
		}

		if gone, ok := lost[n.Address]; ok {
			why := format.Count(gone.messages, "message") + " " + format.Verb(gone.messages, "is", "are") + " missing."
			if losesAtKill(n.Stats) {
				why += " Messages that are only in memory are lost when nsqd is killed."
			}
			e.add(Problem{Kind: KindMessagesLost, Severity: Degraded, NSQD: n.Address, Since: gone.at, Size: gone.messages,
				What: fmt.Sprintf("nsqd %s restarted and lost messages.", n.Address),
				Why:  why,
				Do: "Check that it uses the same --data-path as before." + syncAdvice(n.Stats) +
					" This problem is reported for a day unless you silence it in nsqadmin or with `nsqctl silence`."})
		}
	}

	e.checker.counters = accounts
	e.checker.lost = lost
}

// inCopies returns the part of NodeStats.Left that is in copied channels. An nsqd removes such a
// channel, also at its start, when the registry no longer lists it.
func inCopies(s *clusterinfo.NodeStats) (messages int64) {
	for _, t := range s.Topics {
		for _, c := range t.Channels {
			if c.Copied && !wire.Ephemeral(t.Name) {
				messages += c.Unfinished()
			}
		}
	}
	return messages
}

// droppedMessages returns the number of messages that left the queues of n without being finished since
// it started, and how many of them a policy removed.
func droppedMessages(n *clusterinfo.Node) (dropped, byPolicy int64) {
	for _, t := range n.Stats.Topics {
		dropped += removedBy(t.Policy)
		byPolicy += removedBy(t.Policy)
		for _, c := range t.Channels {
			byPolicy += removedBy(c.Policy)
			if c.Progress != nil {
				dropped += int64(c.Progress.Dropped) // includes the policy's
			}
		}
	}
	return dropped, byPolicy
}
