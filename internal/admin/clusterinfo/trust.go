package clusterinfo

import (
	"fmt"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// distrust returns why the nsqd ignores the policies and pauses of the cluster with that ID, or "" if
// it accepts them. An empty ID matches any cluster. s may be nil.
func (s *NodeStats) distrust(clusterID string) string {
	if s == nil {
		return ""
	}
	for _, u := range s.UntrustedLookupds {
		if !u.ReplicationOnly && (u.Cluster == clusterID || u.Cluster == "" || clusterID == "") {
			return u.Reason
		}
	}
	return ""
}

// A Distrust names nsqds that ignore the registry's policy changes and pauses, because they have access
// control and the registry has none.
type Distrust struct {
	NSQDs  []string // HTTP addresses; empty if there are none
	Reason string   // of the first
}

// Distrust returns those of nodes that last reported that they do not trust the registry of v. It
// omits nsqds that are no longer registered.
func (v *View) Distrust(nodes []*Node) (d Distrust) {
	var id string
	if c, _ := v.Cluster(); c != nil {
		id = c.ClusterID
	}
	for _, n := range nodes {
		if reason := n.Stats.distrust(id); reason != "" && n.GoneSince.IsZero() {
			d.NSQDs = append(d.NSQDs, n.Address)
			if d.Reason == "" {
				d.Reason = reason
			}
		}
	}
	return d
}

// Ignores returns a clause such as "nsqd a:4151 ignores WHAT, because ...". NSQDs must not be empty.
func (d Distrust) Ignores(what string) string {
	n := len(d.NSQDs)
	return fmt.Sprintf("%s %s %s %s, because %s",
		format.Verb(n, "nsqd", "nsqds"), format.List(d.NSQDs), format.Verb(n, "ignores", "ignore"), what, d.Reason)
}

// Warning returns Ignores with the remedy, or "" if NSQDs is empty.
func (d Distrust) Warning(what string) string {
	if len(d.NSQDs) == 0 {
		return ""
	}
	return d.Ignores(what) + "; " + cluster.TrustAdvice
}

// explainedBy returns e with the state Untrusted, if the nsqd has other policies than the cluster with
// that ID because it ignores them. stats may be nil.
func (e Enforcement) explainedBy(stats *NodeStats, clusterID string) Enforcement {
	if reason := stats.distrust(clusterID); reason != "" && e.HasOtherPolicies() {
		e.State = Untrusted
		e.Reason = "it ignores policy changes, because " + reason + "; " + cluster.TrustAdvice
	}
	return e
}
