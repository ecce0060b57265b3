package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// ReplicationState returns the state of the replication of n's own messages.
func ReplicationState(n *clusterinfo.Node) State {
	own := n.Replication()
	switch {
	case n.Stale():
		return State{Fine, true, "unknown", "the nsqd does not respond"}
	case own == nil:
		return State{Fine, true, "off", "its messages are not replicated"}
	case own.DiskFailure != "":
		return State{Degraded, false, "disk failed", own.DiskFailure}
	case own.Complete && own.SameDomain:
		return State{Note, false, "in sync", "its replica, nsqd " + own.Keeper + ", is in the same failure domain"}
	case own.Complete:
		return State{Fine, false, "in sync", "its replica is nsqd " + own.Keeper}
	case own.State == cluster.ReplicationCatchingUp || (own.State == "" && own.Keeper != ""):
		return State{Degraded, false, "catching up", cmp.Or(own.Problem, "its replica is nsqd "+own.Keeper)}
	}
	return State{Degraded, false, "no replica", cmp.Or(own.Problem, "no nsqd stores its messages")}
}

// young reports whether n started so recently that it may not have found a replica yet.
func (e *evaluation) young(n *clusterinfo.Node) bool {
	return n.Stats != nil && e.view.At.Sub(time.Unix(n.Stats.StartTime, 0)) < replicationGrace
}

// unreplicated reports a responding nsqd whose messages exist only once although it runs with --copies=2.
func (e *evaluation) unreplicated(n *clusterinfo.Node) {
	own := n.Replication()
	alone := n.Alone
	if own != nil { // more recent than the gauge
		alone = !own.Complete && own.DiskFailure == ""
	}
	// Without a leader no failover is possible, which is reported separately.
	leaderless := e.cluster != nil && e.cluster.Leader == ""
	if !alone || e.young(n) || leaderless {
		return
	}

	p := Problem{Kind: KindNoCopies, Severity: Degraded, NSQD: n.Address,
		What: "nsqd " + n.Address + " has messages that are not replicated.",
		Why:  "It runs with --copies=2, but no replica has all of its messages.",
		Do:   "Start an nsqd on another host to act as the replica. If one is already running, check the log of the primary."}
	if own != nil {
		p.Size = n.Stats.Left()
		if own.Keeper != "" {
			p.Why += " Its replica is nsqd " + own.Keeper + "."
			p.Do = "Wait until the replica has caught up, and do not stop either nsqd until then. " +
				"If the lag does not shrink, check the log of the primary."
		}
		if own.Lag != nil && *own.Lag > 0 {
			p.Why += " The lag is " + format.Count(*own.Lag, "message") + "."
		}
		if own.Problem != "" {
			p.Why += " " + capitalize(own.Problem) + "."
			if own.Keeper == "" && own.NoSpace {
				p.Do = "Free disk space on another nsqd, raise its --copies-disk-percent, or add an nsqd. " +
					"A smaller backlog also needs less space."
			} else if slices.ContainsFunc(e.view.Nodes, func(o *clusterinfo.Node) bool {
				return o != n && o.State == clusterinfo.Up && o.Measures()
			}) {
				p.Do = "Fix the cause that the primary reports. Its log has the details."
			}
		}
	}

	e.add(p)
}

// missingMessages reports a primary whose queues lack messages that only unreachable nsqds may have.
func (e *evaluation) missingMessages(n *clusterinfo.Node) {
	own := n.Replication()
	if own == nil || own.Missing == 0 {
		return
	}
	holders := "an unreachable nsqd"
	if len(own.MissingOn) > 0 {
		holders = "nsqd " + format.List(own.MissingOn)
	}
	e.add(Problem{Kind: KindMessagesMissing, Severity: Degraded, NSQD: n.Address, Size: own.Missing, Command: e.nsqctl("nsqd replication"),
		What: fmt.Sprintf("Messages of nsqd %s are missing from its queues.", n.Address),
		Why:  fmt.Sprintf("Only %s may still have %s, counted per channel.", holders, format.Count(own.Missing, "message")),
		Do:   "Start the unreachable nsqds, and keep their disks. The primary then restores the messages from them."})
}

// clones reports running nsqds that were started from copies of one data directory.
func (e *evaluation) clones() {
	if e.cluster == nil {
		return
	}
	for _, c := range e.cluster.Clones {
		if len(c.NSQDs) > 0 {
			e.add(Problem{Kind: KindClones, Severity: Degraded, NSQD: c.NSQDs[0],
				What: fmt.Sprintf("Several nsqds use copies of one data directory: %s.", format.List(c.NSQDs)),
				Why:  "They have the same ID, " + c.ID + ", so replicas cannot tell them apart.",
				Do: "If the nsqd has just restarted, wait one minute. " +
					"Otherwise, stop the nsqd that uses the copy, delete copies.id in its --data-path, and start it again."})
		}
	}
}

// failedOver completes p for the departed nsqd n, whose messages heir delivers. It returns false if the
// replica was in sync and the failover was planned, or is left to unfinishedFailovers. A failover is
// harmless only if it is known to be complete.
func (e *evaluation) failedOver(p *Problem, n *clusterinfo.Node, heir string) bool {
	f := *n.Failover
	p.What = fmt.Sprintf("nsqd %s is down, and nsqd %s has taken over its messages.", n.Address, heir)
	p.Command = e.nsqctl("nsqd replication")
	counts := ""
	if f.Imported {
		counts = " The replica took over " + format.Count(f.Messages, "message") + "."
	}

	if f.Completeness == "complete" {
		p.Severity = Note
		p.Size = 0
		p.Why = "The replica was in sync when the primary disconnected." + counts
		p.Do = "No action is needed. If the primary returns, it delivers only the messages that the replica never received."
		return !f.HandedOver && !unimported(f) && !e.takingOver(f)
	}

	p.Size = cmp.Or(f.Backlog, p.Size)
	if p.Size > f.Messages {
		counts += " The primary last reported " + format.Count(p.Size, "message") + "."
	} else { // the last report may predate the missing messages
		counts += " The number of missing messages is unknown."
	}

	p.Severity = Degraded
	p.Why = "It is unknown whether the replica had all messages." + counts
	if f.Completeness == "incomplete" {
		p.What = fmt.Sprintf("nsqd %s is down, and nsqd %s may have taken over only part of its messages.", n.Address, heir)
		p.Severity = Down
		p.Why = "The replica was not recorded as in sync at the failover." + counts
	}
	p.Do = "Keep the primary's disk, which may hold the only copy of some messages. Start nsqd with that --data-path to deliver them."
	return true
}

// awaitingFailover completes p for the departed nsqd n, whose replica is running and has not taken over.
func (e *evaluation) awaitingFailover(p *Problem, n *clusterinfo.Node, keeper string) {
	f, _ := n.Record(e.cluster.Kept)
	p.What = fmt.Sprintf("nsqd %s is down, and its messages have not failed over yet.", n.Address)
	p.Do = startOrTakeOver
	p.Command = e.nsqctl("nsqd failover", n.Address)

	delay, stopped, known := f.TakeoverAfter, f.Stopped, f.Completeness != ""
	k := keptBy(e.view.Node(keeper), n)
	p.Severity = e.waitSeverity(k)
	if !known && k != nil {
		delay, stopped, known = k.TakeoverAfter, k.Left, true
	}

	p.Why = "Its replica is nsqd " + keeper + ". "
	switch elapsed := e.view.At.Sub(n.GoneSince); {
	case !known:
		p.Why += "It takes over after the primary's --takeover-after delay, unless the primary was stopped gracefully."
	case stopped && k != nil: // only the replica knows the delay after a stop
		p.Why += failoverOutlook(k.TakeoverAfterStop, true, e.view.At.Sub(k.Heard))
	case stopped:
		p.Why += "The primary was stopped gracefully, so a failover requires its --takeover-after-stop."
	case delay > 0 && k != nil && k.TakeoverAfter > delay: // the replica was stopped when the primary ended
		p.Why += failoverOutlook(k.TakeoverAfter, false, e.view.At.Sub(k.Heard))
	default:
		p.Why += failoverOutlook(delay, false, elapsed)
	}

	if f.Completeness == "incomplete" {
		p.Severity = Down
		p.Why += " The replica was not in sync, so keep the primary's disk."
	}
}

// keptBy returns what the replica keeper reports about primary, or nil. keeper may be nil.
func keptBy(keeper, primary *clusterinfo.Node) *cluster.Kept {
	if keeper == nil || keeper.Copies == nil {
		return nil
	}
	if i := slices.IndexFunc(keeper.Copies.Kept, func(k cluster.Kept) bool {
		return k.Owner == primary.Address && primary.Is(k.ID, k.Owner)
	}); i >= 0 {
		return &keeper.Copies.Kept[i]
	}
	return nil
}

// stranded reports whether a replica stores messages that it will not deliver by itself, of a primary
// that does not respond and has no replication record, as after the registry was rebuilt.
func (e *evaluation) stranded(k *cluster.Kept) bool {
	if k.Connected || k.Messages == 0 || k.Problem == "" {
		return false
	}
	n := e.view.Node(k.Owner)
	return n != nil && n.Stale() && e.replica(n) == "" && e.view.At.Sub(k.Heard) >= replicationGrace
}
