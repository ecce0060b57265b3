package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/drill/workload"
)

const (
	// minVoters is the minimum number of voters in a cluster that is in use.
	minVoters = 3
	// maxLag is the maximum lag of a member, in log entries.
	maxLag = 1000
	// maxSilence is the maximum time since a member's last contact with the leader.
	maxSilence = time.Second
)

// preflight returns an error if it is not safe to inject faults into a cluster that is in use.
// simulates reports whether the workload will register simulated nsqds.
func (h *health) preflight(ctx context.Context, simulates bool) error {
	var errs []error
	of := ""
	for _, n := range h.env.Nodes() {
		c, err := h.nodes.Cluster(ctx, n.HTTP)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s at %s: %w", n.Name, n.HTTP, err))
			continue
		}

		if of == "" {
			of = c.ClusterID
		}
		if c.ClusterID != of {
			errs = append(errs, fmt.Errorf("%s belongs to another cluster: its cluster ID is %s, not %s", n.Name, c.ClusterID, of))
		}
		if simulates && c.SimulatedNSQDs == nil {
			errs = append(errs, fmt.Errorf("%s would give nsqdrill's simulated nsqds to real publishers; "+
				"upgrade it to nsqdrill's version first", n.Name))
		}
		errs = append(errs, h.checkPreconditions(n.Name, c))
	}

	return errors.Join(errs...)
}

// checkPreconditions returns an error if c, the named member's view of the cluster, fails a preflight
// condition.
func (h *health) checkPreconditions(name string, c *clusterinfo.Cluster) error {
	switch nodes := len(h.env.Nodes()); {
	case !c.Ready || c.Leader == "":
		return fmt.Errorf("%s is not ready: its role is %s, and its leader is %q", name, c.Role, c.Leader)
	case c.Voters < minVoters:
		return fmt.Errorf("%s reports %d voters; at least %d are required to tolerate a failure", name, c.Voters, minVoters)
	case c.Voters != nodes:
		return fmt.Errorf("%s reports %d voters, but %d members were given; pass --lookupd-http-address for every voter",
			name, c.Voters, nodes)
	case c.FailureTolerance < (c.Voters-1)/2:
		return fmt.Errorf("%s reports that the cluster tolerates %d member failures instead of %d: a member is unhealthy",
			name, c.FailureTolerance, (c.Voters-1)/2)
	case c.SimulatedNSQDs != nil && *c.SimulatedNSQDs > 0:
		return fmt.Errorf("another nsqdrill is testing this cluster: %s reports %d simulated nsqds", name, *c.SimulatedNSQDs)
	}
	for _, m := range c.Members {
		if m.Lag > maxLag || time.Duration(m.LastContactMS)*time.Millisecond > maxSilence {
			return fmt.Errorf("%s is lagging: it is %d log entries behind, and its last contact with the leader was %d ms ago",
				m.ID, m.Lag, m.LastContactMS)
		}
	}
	return nil
}

// earlierRuns returns the tags of the runs that have left topics, or nil if the topics cannot be listed.
func (h *health) earlierRuns(ctx context.Context) (tags []string) {
	var addrs []string
	for _, n := range h.env.Nodes() {
		addrs = append(addrs, n.HTTP)
	}
	topics, err := h.nodes.Topics(ctx, addrs)
	if err != nil {
		return nil
	}
	return workload.TagsIn(topics)
}
