package health

import (
	"fmt"
	"slices"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// unrecoveredDirectories reports the data directories whose messages may be lost, as one problem for each address.
// The registry decides, so that all observers and the alerts agree.
func (e *evaluation) unrecoveredDirectories() {
	if e.cluster == nil {
		return
	}
	all := slices.DeleteFunc(slices.Clone(e.cluster.Unrecovered), e.accountedFor)

	// The latest loss gives the problem its start, so that the silence of an earlier one does not cover it.
	for i, u := range slices.Backward(all) {
		e.verdict.Problems = slices.DeleteFunc(e.verdict.Problems, func(p Problem) bool {
			return p.Kind == KindMessagesLost && p.NSQD == u.NSQD && u.Since.Sub(p.Since) > sameDeparture
		})
		if e.reported(u.NSQD, KindMessagesLost) {
			continue
		}

		p := Problem{Kind: KindMessagesLost, Severity: Degraded, NSQD: u.NSQD, Since: u.Since, Size: u.Messages, Unconfirmed: true,
			What: fmt.Sprintf("Messages of nsqd %s may be lost.", u.NSQD),
			Why:  explainUnrecovered(u),
			Do: "If its previous data directory or that of its replica still exists, start an nsqd with that --data-path. " +
				"Otherwise, acknowledge the loss with `nsqctl silence --for=0`, or in nsqadmin with a silence that never expires."}
		if slices.ContainsFunc(all[:i], func(earlier cluster.Unrecovered) bool { return earlier.NSQD == u.NSQD }) {
			p.Why += " Messages of an earlier nsqd at this address may be lost too."
		}
		e.add(p)
	}
}

// accountedFor reports whether the nsqd of u runs without a registration, or already has the problem nsqd-gone.
func (e *evaluation) accountedFor(u cluster.Unrecovered) bool {
	if n := e.view.Responding(u.ID, u.NSQD); n != nil && n.DataID() == u.ID {
		return true
	}
	return !u.Replaced && e.reported(u.NSQD, KindNSQDGone)
}

func explainUnrecovered(u cluster.Unrecovered) string {
	why := "No registered nsqd has its data directory."
	if u.Replaced {
		why = "It was replaced by an nsqd with another data directory."
	}

	switch u.Cause {
	case cluster.NoReplica:
		why += " It had no replica."
	case cluster.ReplicaMissing:
		why += " The data directory of its replica, nsqd " + u.Replica + ", is missing too."
	case cluster.ReplicaIncomplete:
		why += " Its replica, nsqd " + u.Replica + ", had no complete copy."
	case cluster.ReplicaUnverified:
		why += " It is unknown whether its replica, nsqd " + u.Replica + ", had all messages."
	}

	why += " The number of lost messages is unknown."
	if u.Messages > 0 {
		why += " The nsqd last reported " + format.Count(u.Messages, "message") + "."
	}
	return why
}
