package audit

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
)

// absenceDelay is the time within which the nsqlookupds have recorded the absence of an nsqraft
// nsqd. nsqadmin writes its own record after that, so that its record takes precedence.
const absenceDelay = 10 * time.Second

// RecordProblems stores in the registry how many messages an unreachable nsqd holds, or how many
// were missing when it returned. Clients that never saw the nsqd, such as nsqctl, can then report
// the number too.
func (o *Observer) RecordProblems(found []health.Problem, v *clusterinfo.View, now time.Time) {
	c, _ := v.Cluster()
	if c == nil {
		c = new(clusterinfo.Cluster)
	}
	for _, p := range found {
		if o.recorded[p.ID()].Equal(p.Since) {
			continue
		}
		var e *Event
		switch {
		case p.Kind == health.KindMessagesLost && !p.Unconfirmed:
			e = lossEvent(&p, c)
		case p.Kind == health.KindNSQDGone && p.Severity == health.Down:
			e = absenceEvent(&p, v.Node(p.NSQD), c, now)
		}
		if e != nil {
			o.recorded[p.ID()] = p.Since
			o.activity.Add(e)
		}
	}
}

// lossEvent returns the event that records lost messages, or nil if the cluster already has it.
func lossEvent(p *health.Problem, c *clusterinfo.Cluster) *Event {
	lost := cluster.Loss{NSQD: p.NSQD, Since: p.Since.UTC(), Messages: p.Size}
	if slices.ContainsFunc(c.Lost, func(l cluster.Loss) bool { return l.NSQD == lost.NSQD && l.Since.Equal(lost.Since) }) {
		return nil
	}
	text := fmt.Sprintf("nsqd %s restarted and lost %s", p.NSQD, format.Count(p.Size, "message"))
	return &Event{Event: cluster.Event{At: lost.Since, Kind: "nsqd", Node: p.NSQD, Text: text},
		key: fmt.Sprintf("%s%s/%d", cluster.LossPrefix, p.NSQD, lost.Since.Unix()), extra: lost}
}

// absenceEvent returns the event that records an unreachable nsqd that holds messages. It returns
// nil if the cluster already has the record, or if the absence is not certain. For an nsqraft
// nsqd, the nsqlookupds decide whether it is absent, because they receive its shutdown notice.
func absenceEvent(p *health.Problem, n *clusterinfo.Node, c *clusterinfo.Cluster, now time.Time) *Event {
	known, found := clusterinfo.LatestAbsence(c, p.NSQD)
	ours := n != nil && strings.Contains(n.Version, "+raft")
	// An nsqraft nsqd reports a count with its PINGs, which are less frequent than polls.
	recorded := known.Messages > 0 && (!ours || known.Messages == p.Size)
	confirmed := found && now.Sub(known.Since) >= absenceDelay
	if recorded || (ours && !confirmed) {
		return nil
	}
	absence := cluster.Absence{NSQD: p.NSQD, Since: p.Since.UTC(), Messages: p.Size}
	text := fmt.Sprintf("nsqd %s is unreachable and holds %s", p.NSQD, format.Count(p.Size, "message"))
	return &Event{Event: cluster.Event{At: now, Kind: "nsqd", Node: p.NSQD, Text: text},
		key: fmt.Sprintf("%s%s/%d", cluster.AbsencePrefix, p.NSQD, p.Since.Unix()/60), extra: absence}
}
