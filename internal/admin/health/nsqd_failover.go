package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// The checks in this file rely on what the holders of copies report. The registry's records only add to
// that, because they may be missing, late, or show an intent instead of a result.

const startOrTakeOver = "Start it again. " +
	"If it is permanently lost, run `nsqctl nsqd failover` with its address to make the replica deliver its messages."

// A heldCopy is a copy as its responding holder reports it.
type heldCopy struct {
	cluster.Kept
	holder *clusterinfo.Node
}

// disconnectedCopies returns the copies whose primaries are not connected, the largest first.
func (e *evaluation) disconnectedCopies() (all []heldCopy) {
	for _, n := range e.view.Nodes {
		if n.Stale() || n.Copies == nil {
			continue
		}
		for _, k := range n.Copies.Kept {
			if !k.Connected {
				all = append(all, heldCopy{k, n})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b heldCopy) int { return cmp.Compare(b.Messages, a.Messages) })
	return all
}

// reported tells whether a problem of one of the kinds, and worse than a note, concerns that nsqd.
func (e *evaluation) reported(nsqd string, kinds ...Kind) bool {
	return slices.ContainsFunc(e.verdict.Problems, func(p Problem) bool {
		return p.NSQD == nsqd && p.Severity != Note && slices.Contains(kinds, p.Kind)
	})
}

// unimported reports whether the registry awaits the end of the failover f.
func unimported(f cluster.Copy) bool { return f.Taken && !f.Imported }

// takingOver reports whether a holder is still taking over a copy of the primary of f.
func (e *evaluation) takingOver(f cluster.Copy) bool {
	return slices.ContainsFunc(e.disconnectedCopies(), func(c heldCopy) bool { return c.Importing && c.ID == f.ID && c.Owner == f.NSQD })
}

// unfinishedFailovers reports the failovers that have not moved all messages into the replica's queues.
func (e *evaluation) unfinishedFailovers() {
	problem := func(primary, holder string) Problem {
		return Problem{Kind: KindFailoverUnfinished, Severity: Degraded, NSQD: primary, Command: e.nsqctl("nsqd replication"),
			What: fmt.Sprintf("nsqd %s has not finished a failover.", holder),
			Do: "Keep the primary's disk until the failover ends. " +
				"If it waits for disk space, start consumers or free space on the replica; it then continues automatically."}
	}

	for _, c := range e.disconnectedCopies() {
		if !c.Importing || e.reported(c.Owner, KindFailoverUnfinished) {
			continue
		}
		p := problem(c.Owner, c.holder.Address)
		p.Size = int64(c.Messages)
		p.Why = fmt.Sprintf("It has yet to take over %s of nsqd %s, counted per channel.", format.Count(c.Messages, "message"), c.Owner)
		if c.Problem != "" {
			p.Severity = Down
			p.Why = p.Why + " The failover is blocked: " + strings.TrimSuffix(c.Problem, ".") + "."
		}
		e.add(p)
	}

	if e.cluster == nil {
		return
	}
	for _, f := range e.cluster.Taken {
		if unimported(f) && e.isRegistered(f.Keeper) && !e.reported(f.NSQD, KindFailoverUnfinished) {
			p := problem(f.NSQD, f.Keeper)
			p.Why = fmt.Sprintf("It has not confirmed that it has taken over all messages of nsqd %s. "+
				"The number of messages left is unknown.",
				f.NSQD)
			e.add(p)
		}
	}
}

// orphanedCopies reports each copy with unfinished messages and no working primary, unless an earlier
// check has reported those messages.
func (e *evaluation) orphanedCopies() {
	for _, c := range e.disconnectedCopies() {
		if c.Messages == 0 || e.view.Serving(c.ID, c.Owner) || e.reported(c.Owner, KindCopiesLeft, KindFailoverUnfinished, KindDiskFailed) {
			continue
		}
		n := e.view.Node(c.Owner)
		// A holder that reports sizes also reports whether the registry confirms that the primary works.
		confirmedWorking := c.Bytes > 0 && !c.PrimaryDown
		registeredButSilent := n != nil && n.GoneSince.IsZero() && n.Stale()
		if confirmedWorking && registeredButSilent {
			continue
		}
		if n != nil && n.Is(c.ID, c.Owner) && e.replica(n) != "" && e.reported(c.Owner, KindNSQDGone) {
			continue
		}
		p := Problem{Kind: KindCopiesLeft, Severity: e.waitSeverity(&c.Kept), NSQD: c.Owner,
			Size: int64(c.Messages), Since: c.Heard, Command: e.nsqctl("nsqd failover", c.Owner),
			What: fmt.Sprintf("nsqd %s stores messages of a primary that is not working.", c.holder.Address),
			Why: fmt.Sprintf("nsqd %s does not deliver %s, counted per channel. %s",
				c.Owner, format.Count(c.Messages, "message"), e.outlook(&c.Kept)),
			Do: "Start or repair the primary. " +
				"If it is permanently lost, run `nsqctl nsqd failover` with its address; `nsqctl nsqd replication` lists it."}
		if n == nil { // the holder may run on a backup from another cluster, in which the primary works
			p.What = fmt.Sprintf("nsqd %s stores messages of a primary that this cluster does not list.", c.holder.Address)
			p.Do = "Check whether the primary is running. If it runs in another cluster, as when you test a backup, it needs no failover. " +
				"Otherwise start it, or run `nsqctl nsqd failover` with its address if it is permanently lost."
			p.Command = e.nsqctl("nsqd replication")
		}
		e.add(p)
	}
}

// waitSeverity returns the severity of the wait for the failover of k, which may be nil. The wait of a
// complete copy is Degraded for the whole delay after a graceful stop, and for briefFailover after a crash.
func (e *evaluation) waitSeverity(k *cluster.Kept) Severity {
	switch {
	case k == nil || !k.Complete || k.Problem != "":
		return Down
	case cluster.WithinStopDelay(k, e.view.At):
		return Degraded
	case !k.Left && k.TakeoverAfter > 0 && max(k.TakeoverAfter, e.view.At.Sub(k.Heard)) < briefFailover:
		return Degraded
	}
	return Down
}

// outlook returns a sentence that says when the holder of k fails over.
func (e *evaluation) outlook(k *cluster.Kept) string {
	switch {
	case k.Problem != "":
		return "The failover is blocked: " + strings.TrimSuffix(k.Problem, ".") + "."
	case k.Left:
		return failoverOutlook(k.TakeoverAfterStop, true, e.view.At.Sub(k.Heard))
	}
	return failoverOutlook(k.TakeoverAfter, false, e.view.At.Sub(k.Heard))
}

// failoverOutlook returns a sentence that says when a failover begins. delay is the one that applies to
// the primary's exit, which was graceful if stopped is set.
func failoverOutlook(delay time.Duration, stopped bool, elapsed time.Duration) string {
	switch left := delay - elapsed; {
	case delay == 0 && stopped:
		return "There is no automatic failover, because the primary was stopped gracefully."
	case delay == 0:
		return "There is no automatic failover, because --takeover-after is 0."
	case left < time.Second:
		return "The failover delay has passed."
	case stopped:
		return "The primary was stopped gracefully. Unless it returns, failover begins in " + format.Span(left.Round(time.Second)) + "."
	default:
		return "Failover begins in " + format.Span(left.Round(time.Second)) + "."
	}
}

// diskFailure reports a responding primary that leaves its messages to its replica.
func (e *evaluation) diskFailure(n *clusterinfo.Node) {
	if n.DiskFailure() == "" {
		return
	}
	p := Problem{Kind: KindDiskFailed, Severity: Down, NSQD: n.Address, Command: e.nsqctl("nsqd replication"),
		What: fmt.Sprintf("nsqd %s cannot serve its messages, because its disk has failed.", n.Address),
		Why:  sentence(strings.TrimSuffix(n.DiskFailure(), ".")),
		Do: "Repair its disk, or replace the nsqd. " +
			"Keep the disk until a failover is complete. " +
			"If no failover begins, run `nsqctl nsqd failover` with its address."}

	copies := e.disconnectedCopies()
	i := slices.IndexFunc(copies, func(c heldCopy) bool { return n.Is(c.ID, c.Owner) })
	switch f, failedOver := n.Failover, n.Failover != nil; {
	case i >= 0 && copies[i].Importing:
		p.Why += "nsqd " + copies[i].holder.Address + " is taking over its messages."
	case failedOver && !f.Imported:
		p.Why += "nsqd " + f.Keeper + " is taking over its messages."
	case failedOver && (i < 0 || copies[i].Messages == 0):
		p.Why += fmt.Sprintf("nsqd %s has taken over %s.", f.Keeper, format.Count(f.Messages, "message"))
		if f.Completeness == "complete" {
			p.Severity = Degraded
			p.Why += " The failover is complete."
		} else {
			p.Why += " The failed disk may hold the only copy of others."
		}
	case i >= 0:
		c := copies[i]
		p.Size = int64(c.Messages)
		p.Command = e.nsqctl("nsqd failover", n.Address)
		p.Why += fmt.Sprintf("nsqd %s has a copy of %s. %s", c.holder.Address, format.Count(c.Messages, "message"), e.outlook(&c.Kept))
	default:
		p.Why += "No responding nsqd has a copy that awaits a failover."
	}

	e.add(p)
}
