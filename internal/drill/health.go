package drill

import (
	"context"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/env"
)

const (
	// statusTimeout is the timeout of a health request. A slower member counts as unhealthy.
	statusTimeout = 700 * time.Millisecond
	// statusInterval is the polling interval of await.
	statusInterval = 20 * time.Millisecond
)

// A health queries the health of an environment's nodes.
type health struct {
	env   env.Env
	nodes asker
	stock bool

	copies    bool           // nsqdrill has started the nsqds with message replication
	baselines []nsqdBaseline // set by noteNSQDs
}

// An asker is the subset of clusterinfo.Client that drills use.
type asker interface {
	Cluster(ctx context.Context, lookupd string) (*clusterinfo.Cluster, error)
	SnapshotMember(ctx context.Context, lookupd string) error
	Topics(ctx context.Context, lookupds []string) ([]string, error)
	Copies(ctx context.Context, nsqd string) (*cluster.Copies, error)
}

// ask returns each member's /cluster response, by name. The entry of a member that does not
// respond is nil.
func (h *health) ask(ctx context.Context) map[string]*clusterinfo.Cluster {
	nodes := h.env.Nodes()
	answers := make([]*clusterinfo.Cluster, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			if c, err := h.nodes.Cluster(ctx, n.HTTP); err == nil {
				answers[i] = c
			}
		})
	}
	wg.Wait()
	byName := make(map[string]*clusterinfo.Cluster, len(nodes))
	for i, n := range nodes {
		byName[n.Name] = answers[i]
	}
	return byName
}

// leader returns the name of the member that claims leadership in the highest term, or "" if
// none does.
func (h *health) leader(ctx context.Context) string {
	name, _ := h.leads(ctx)
	return name
}

// leads is like leader, and also returns the term.
func (h *health) leads(ctx context.Context) (name string, term uint64) { return leaderIn(h.ask(ctx)) }

// leaderIn is like leads, for a result of ask.
func leaderIn(answers map[string]*clusterinfo.Cluster) (name string, term uint64) {
	for node, c := range answers {
		if c != nil && c.Role == "leader" && c.Term > term {
			name, term = node, c.Term
		}
	}
	return name, term
}

// voters returns the number of reachable voters according to the leader, or 0 if there is no
// leader. A lagging voter still counts.
func (h *health) voters(ctx context.Context) int {
	n, term := 0, uint64(0)
	for _, c := range h.ask(ctx) {
		if c == nil || c.Role != "leader" || c.Term < term {
			continue
		}
		n, term = 0, c.Term
		for _, m := range c.Members {
			if m.Voter && m.Role != "nonvoter" && m.Role != "unreachable" {
				n++
			}
		}
	}
	return n
}

// promoted reports whether node is ready, and it and the leader count every member as a voter. The
// leader alone may still count the instance that node had before it lost its disk. node may lag.
func (h *health) promoted(ctx context.Context, node string) bool {
	all := len(h.env.Nodes())
	c := h.ask(ctx)[node]
	votes := c != nil && c.Ready && c.Role != "nonvoter"
	return votes && c.Voters >= all && h.voters(ctx) >= all
}

// backingOff reports whether a member that responds has extended its Raft timeouts after repeated delays.
func (h *health) backingOff(ctx context.Context) bool {
	for _, c := range h.ask(ctx) {
		if c != nil && c.TimeoutBackoff {
			return true
		}
	}
	return false
}

// await polls ok until it returns true, ctx is done or limit has passed. It reports whether ok
// returned true.
func await(ctx context.Context, limit time.Duration, ok func(context.Context) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		if ok(ctx) {
			return true
		}
		if !ctxtime.Sleep(ctx, statusInterval) {
			return false
		}
	}
}

// awaitLeader waits for a leader whose name differs from not, and returns its name. It returns
// "" after limit.
func (h *health) awaitLeader(ctx context.Context, limit time.Duration, not string) (name string) {
	await(ctx, limit, func(ctx context.Context) bool {
		name = h.leader(ctx)
		return name != "" && name != not
	})
	if name == not {
		return ""
	}
	return name
}

// healthy reports whether the cluster is healthy: all members respond, follow the same leader, are
// voters and have caught up. With message replication, all replicas must also be in sync. Upstream
// nsqlookupds only have to respond.
func (h *health) healthy(ctx context.Context) bool {
	if h.stock {
		return h.answering(ctx)
	}
	if !h.membersHealthy(ctx) {
		return false
	}
	respond, pending := h.nsqdsRecovered(ctx)
	return respond && pending == "" && (!h.copies || h.replicasInSync(ctx, ""))
}

// membersHealthy is like healthy, but ignores the nsqds.
func (h *health) membersHealthy(ctx context.Context) bool {
	leader := ""
	committed := uint64(0)
	for _, c := range h.ask(ctx) {
		switch {
		case c == nil || !c.Ready || !c.Whole() || c.Voters < len(h.env.Nodes()):
			return false
		case leader != "" && c.Leader != leader:
			return false
		}
		leader = c.Leader
		committed = max(committed, c.CommitIndex)
	}
	return h.awaitApplied(ctx, committed)
}

// awaitApplied reports whether all members apply the entry at index within statusTimeout. A member
// that is several seconds behind still reports that it is ready.
func (h *health) awaitApplied(ctx context.Context, index uint64) bool {
	return await(ctx, limit(h.env, statusTimeout), func(ctx context.Context) bool {
		for _, c := range h.ask(ctx) {
			if c == nil || c.AppliedIndex < index {
				return false
			}
		}
		return true
	})
}

// replicasInSync reports whether every nsqd except gone has a replica in sync, and no failover is
// outstanding, either for gone or for a disconnected primary. gone may be "".
func (h *health) replicasInSync(ctx context.Context, gone string) bool {
	address := ""
	all := slices.DeleteFunc(h.env.NSQDs(), func(n env.Node) bool {
		if n.Name == gone {
			address = n.HTTP
		}
		return n.Name == gone
	})
	for _, n := range all {
		c, err := h.nodes.Copies(ctx, n.HTTP)
		if err != nil || c.Own == nil || !c.Own.Complete {
			return false
		}
		if slices.ContainsFunc(c.Kept, func(k cluster.Kept) bool {
			// Ignore a primary that left gracefully: its copies are dropped later if it has
			// another replica.
			return !k.Left && (!k.Connected || k.Owner == address)
		}) {
			return false
		}
	}
	return true
}

// replicaOf returns the name of owner's replica, or "" if it has none.
func (h *health) replicaOf(ctx context.Context, owner string) string {
	all := h.env.NSQDs()
	of := slices.IndexFunc(all, func(n env.Node) bool { return n.Name == owner })
	if of < 0 {
		return ""
	}
	c, err := h.nodes.Copies(ctx, all[of].HTTP)
	if err != nil || c.Own == nil {
		return ""
	}
	for _, n := range all {
		if n.HTTP == c.Own.Keeper {
			return n.Name
		}
	}
	return ""
}

func (h *health) answering(ctx context.Context) bool {
	var addresses []string
	for _, n := range h.env.Nodes() {
		addresses = append(addresses, n.HTTP)
	}
	_, err := h.nodes.Topics(ctx, addresses)
	return err == nil
}
