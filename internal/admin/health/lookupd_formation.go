package health

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
)

// waitingError returns why u has not joined a cluster, or nil if it is not waiting for one. A waiting
// nsqlookupd rejects lookups at first, but serves them once nsqds have registered with it.
func waitingError(u *clusterinfo.Lookupd) *clusterinfo.WaitingError {
	c := u.Cluster
	awaitsCluster := c != nil && c.Voters == 0 && c.Role != "removed" && c.Role != "alone"
	if u.State == clusterinfo.Up && awaitsCluster {
		return &clusterinfo.WaitingError{NodeID: c.NodeID, Why: c.Waits}
	}
	e, _ := errors.AsType[*clusterinfo.WaitingError](u.Err)
	return e
}

// unformed reports whether an nsqlookupd is waiting for a cluster, and none reports one.
func (e *evaluation) unformed() bool {
	waits := func(u *clusterinfo.Lookupd) bool { return waitingError(u) != nil }
	joined := func(u *clusterinfo.Lookupd) bool { return u.Status() != nil && u.Status().Voters > 0 }
	return slices.ContainsFunc(e.view.Lookupds, waits) && !slices.ContainsFunc(e.view.Lookupds, joined)
}

// formation reports the nsqlookupds that have not joined a cluster. If none has, that is one problem with
// the reason of each, because only some of them may know the unreachable address.
func (e *evaluation) formation() {
	unformed := e.unformed()
	var reasons []string
	for _, u := range e.view.Lookupds {
		err := waitingError(u)
		switch {
		case err == nil:
		case unformed:
			reasons = append(reasons, fmt.Sprintf("Member %s reports: %s.", cmp.Or(err.NodeID, u.Address), cmp.Or(err.Why, "no reason yet")))
		case u.State == clusterinfo.Up && !e.awaitsReplacement(u): // unresponsiveLookupd reports one that rejects lookups
			why, do := explainFailure(err, "")
			e.add(Problem{Kind: KindMemberDown, Severity: Degraded, Lookupd: u.Address,
				What: fmt.Sprintf("nsqlookupd %s is running outside the cluster.", u.Address),
				Why:  sentence(why) + "It lists only the nsqds that are connected to it.", Do: do})
		}
	}

	if unformed {
		e.add(Problem{Kind: KindNoLeader, Severity: Down, What: "The nsqlookupds have not formed a cluster.",
			Why: strings.Join(reasons, " "),
			Do: "Start every member of --initial-cluster, and check that the members can reach each other at the addresses in that flag. " +
				"Each member's --raft-address must listen there, and a firewall must allow that port."})
	}
}
