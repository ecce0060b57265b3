package drill

import (
	"context"
	"fmt"
	"slices"

	"nsqraft/internal/api/cluster"
)

// An nsqdBaseline is the state in which a run found an nsqd that nsqdrill did not configure. The nsqd has
// recovered from a fault when it is in that state again.
type nsqdBaseline struct {
	name, http string
	hasReplica bool
	orphans    []string // IDs of the copies whose primaries were already disconnected
}

// noteNSQDs records the baseline of each nsqd that reports its replication state. From then on, healthy
// also requires those nsqds to have recovered.
func (h *health) noteNSQDs(ctx context.Context) {
	for _, n := range h.env.NSQDs() {
		c, err := h.nodes.Copies(ctx, n.HTTP)
		if err != nil {
			continue // an upstream nsqd
		}
		b := nsqdBaseline{name: n.Name, http: n.HTTP, hasReplica: c.Own != nil && c.Own.Keeper != ""}
		for _, k := range c.Kept {
			if !k.Connected {
				b.orphans = append(b.orphans, k.ID)
			}
		}
		h.baselines = append(h.baselines, b)
	}
}

// nsqdsRecovered reports whether all nsqds with a baseline respond, and names the first one that is
// still replicating or failing over. pending is "" if there is none.
func (h *health) nsqdsRecovered(ctx context.Context) (respond bool, pending string) {
	for _, b := range h.baselines {
		c, err := h.nodes.Copies(ctx, b.http)
		if err != nil {
			return false, ""
		}
		// The copy of a primary that left gracefully is dropped later if it has another replica.
		awaitsFailover := func(k cluster.Kept) bool { return !k.Connected && !k.Left && !slices.Contains(b.orphans, k.ID) }
		inSync := c.Own != nil && c.Own.Complete
		switch {
		case pending != "":
		case b.hasReplica && !inSync:
			pending = fmt.Sprintf("the replica of %s is not in sync", b.name)
		case slices.ContainsFunc(c.Kept, awaitsFailover):
			pending = fmt.Sprintf("%s has messages that wait for a failover", b.name)
		}
	}
	return true, pending
}

// pendingReplication describes the unfinished replication or failover if that is the only reason why
// the cluster is not healthy. Otherwise it returns "".
func (h *health) pendingReplication(ctx context.Context) string {
	_, pending := h.nsqdsRecovered(ctx)
	if pending == "" || !h.membersHealthy(ctx) {
		return ""
	}
	return pending
}

// noSimulatedNSQDs reports whether every responding member has noticed that all simulated nsqds have
// disconnected.
func (h *health) noSimulatedNSQDs(ctx context.Context) bool {
	for _, c := range h.ask(ctx) {
		if c != nil && c.SimulatedNSQDs != nil && *c.SimulatedNSQDs > 0 {
			return false
		}
	}
	return true
}
