package health

import (
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/wire"
)

// singleCopies reports the nsqds that may hold the only copy of messages that they have taken over.
func (e *evaluation) singleCopies() {
	if e.cluster == nil {
		return
	}

	failovers := slices.Concat(e.cluster.Earlier, e.cluster.Returned, e.cluster.Taken)
	for _, n := range e.view.Nodes {
		if n.Stale() || n.Stats == nil {
			continue
		}

		var primaries []string
		var taken int64
		for _, f := range failovers {
			if n.Is(f.KeeperID, f.Keeper) && e.unprotected(f, n) && mayHold(n, f.Since) {
				primaries = append(primaries, f.NSQD)
				taken += f.Messages
			}
		}
		if primaries == nil {
			continue
		}

		slices.Sort(primaries)
		p := Problem{Kind: KindOneCopy, Severity: Degraded, NSQD: n.Address, Size: min(taken, n.Stats.Left()),
			What: fmt.Sprintf("nsqd %s may hold the only copy of messages that it has taken over.", n.Address),
			Why:  "They come from nsqd " + format.List(slices.Compact(primaries)) + ". ",
			Do:   "Let consumers finish them, or restart this nsqd with --copies=2."}
		if n.Replication() == nil {
			p.Why += "It runs with --copies=1, and still has messages from before the failover."
		} else {
			p.Why += "It has not replicated them yet."
			p.Do = "Keep the primary's disk until this nsqd has a replica in sync. If it has no replica, start another nsqd."
			p.Command = e.nsqctl("nsqd replication")
		}
		e.add(p)
	}
}

// unprotected reports whether heir has not replicated the messages that it received in the failover f.
func (e *evaluation) unprotected(f cluster.Copy, heir *clusterinfo.Node) bool {
	if f.Imported && f.Messages == 0 {
		return false
	}
	own := heir.Replication()
	if own == nil {
		return true
	}
	awaitsReplication := f.Imported && !f.Replicated && !own.Complete
	// A primary that has returned keeps its messages until the heir has replicated them.
	return awaitsReplication && !e.view.Serving(f.ID, f.NSQD)
}

// mayHold reports whether n may have an unfinished message that was published before the given time.
// Messages keep their publish time in a failover. nsqd reports only the age of ready messages, so the
// others count for as long as a delivery or a deferral normally lasts.
func mayHold(n *clusterinfo.Node, before time.Time) bool {
	if !n.Measures() {
		return n.Stats.Left() > 0
	}

	elapsed := n.StatsAt.Sub(before)
	old := func(depth int64, oldestAge float64) bool {
		return depth > 0 && progress.Duration(oldestAge)+importTolerance >= elapsed
	}

	for _, t := range n.Stats.Topics {
		if wire.Ephemeral(t.Name) {
			continue
		}
		if t.Progress != nil && old(t.Depth, t.Progress.OldestAge) {
			return true
		}
		for _, c := range t.Channels {
			s := c.State()
			slow := elapsed < usualDelivery || progress.Duration(s.OldestInFlight) >= notableAge
			oldInFlight := s.InFlight > 0 && slow
			oldDeferred := s.Deferred > 0 && elapsed < usualDeferral
			if !wire.Ephemeral(c.Name) && (old(s.Depth, s.OldestAge) || oldInFlight || oldDeferred) {
				return true
			}
		}
	}
	return false
}

// unreplicatingReplica reports a primary whose messages would have one copy after a failover.
func (e *evaluation) unreplicatingReplica(n *clusterinfo.Node) {
	own := n.Replication()
	if own == nil || own.Keeper == "" {
		return
	}
	if r := e.view.Responding(own.KeeperID, own.Keeper); r != nil && r.Measures() && r.Replication() == nil {
		e.add(Problem{Kind: KindReplicaNotReplicated, Severity: Note, NSQD: n.Address, Command: e.nsqctl("nsqd replication"),
			What: fmt.Sprintf("The replica of nsqd %s runs with --copies=1.", n.Address),
			Why:  fmt.Sprintf("After a failover or hand-over to nsqd %s, the messages have one copy.", r.Address),
			Do:   "To keep two copies after a failover, restart the replica with --copies=2."})
	}
}
