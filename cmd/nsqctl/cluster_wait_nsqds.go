package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
)

// An nsqdGate decides whether the nsqds can lose another host. It needs their number, because an nsqd that
// stopped without messages leaves no record.
type nsqdGate struct {
	want    int
	view    func(context.Context) (*clusterinfo.View, error)
	daemons *daemonClient
	moves   moveGate

	last string // the latest result that a deadline did not cause
}

// lacks returns the reason why it is not safe to stop an nsqd, or "" if it is.
func (g *nsqdGate) lacks(ctx context.Context) string {
	reason := g.check(ctx)
	if ctx.Err() != nil {
		return cmp.Or(g.last, "an nsqd has not responded yet")
	}
	g.last = reason
	return reason
}

func (g *nsqdGate) check(ctx context.Context) string {
	asked := time.Now()
	v, err := g.view(ctx)
	if err != nil {
		return fmt.Sprintf("cannot list the nsqds: %v", err)
	}
	if reason := g.unsettled(ctx, v); reason != "" {
		g.moves.settled = time.Time{}
		return reason
	}
	return g.moves.lacks(v, asked)
}

// unsettled returns why an nsqd of v is missing, not in sync or not ready, or "" if none is.
func (g *nsqdGate) unsettled(ctx context.Context, v *clusterinfo.View) string {
	if reason := redundancyLack(v, g.want); reason != "" {
		return reason
	}

	nodes := expectedNSQDs(v)
	reasons := make([]string, len(nodes))
	forEachConcurrently(len(nodes), func(i int) { reasons[i] = g.unready(ctx, nodes[i].Address) })
	return cmp.Or(reasons...)
}

// unready returns why the nsqd at address is not ready, or "" if it is.
func (g *nsqdGate) unready(ctx context.Context, address string) string {
	const most = 4 << 10
	ctx, cancel := context.WithTimeout(ctx, g.daemons.timeout)
	defer cancel()

	f, err := g.daemons.fetch(ctx, address, "/readyz", most)
	if err == nil && f.status == http.StatusNotFound { // upstream nsqd
		f, err = g.daemons.fetch(ctx, address, "/ping", most)
	}
	switch {
	case err != nil:
		return fmt.Sprintf("cannot check whether nsqd %s is ready: %v", address, err)
	case f.status != http.StatusOK:
		return fmt.Sprintf("nsqd %s is not ready: %q", address, strings.TrimSpace(string(f.body)))
	}
	return ""
}

// expectedNSQDs omits the nsqds that do not respond and have failed over or are no longer registered. The
// registry remembers them for weeks. Their replicas report any messages that still depend on them.
func expectedNSQDs(v *clusterinfo.View) []*clusterinfo.Node {
	return slices.DeleteFunc(slices.Clone(v.Nodes), func(n *clusterinfo.Node) bool {
		return n.Stale() && (n.Failover != nil || !n.GoneSince.IsZero())
	})
}

// redundancyLack returns the reason why v has fewer than want nsqds, or why a message that should have two
// copies may have one. It returns "" if there is none.
func redundancyLack(v *clusterinfo.View, want int) string {
	nodes := expectedNSQDs(v)
	for _, n := range nodes {
		if n.State != clusterinfo.Up {
			return fmt.Sprintf("nsqd %s is %s", n.Address, n.State)
		}
	}
	if len(nodes) < want {
		return fmt.Sprintf("%d of %d nsqds", len(nodes), want)
	}

	for _, n := range nodes {
		if reason := cmp.Or(spaceLack(n), primaryLack(v, n), replicaLack(n)); reason != "" {
			return reason
		}
	}
	return ""
}

// spaceLack reports an nsqd that could not take over the work of another. It is ready until a write fails.
func spaceLack(n *clusterinfo.Node) string {
	if !health.DiskIsCritical(n) {
		return ""
	}
	return fmt.Sprintf("nsqd %s has only %s of free disk space", n.Address, format.Size(n.DiskFreeBytes))
}

// primaryLack asks both ends of n's replication, because a primary notices a lost replica only after a delay.
func primaryLack(v *clusterinfo.View, n *clusterinfo.Node) string {
	own := n.Replication()
	if own == nil {
		return ""
	}
	if own.Stopping {
		return fmt.Sprintf("nsqd %s is stopping", n.Address)
	}
	if !own.Complete {
		return fmt.Sprintf("nsqd %s is not in sync: %s", n.Address, cmp.Or(own.Problem, "no replica has all messages yet"))
	}

	inSync := func(k cluster.Kept) bool { return n.Is(k.ID, k.Owner) && k.Connected && k.Complete }
	replica := v.Responding(own.KeeperID, own.Keeper)
	if replica == nil || replica.Copies == nil || !slices.ContainsFunc(replica.Copies.Kept, inSync) {
		return fmt.Sprintf("replica %s has not confirmed that it is in sync with nsqd %s", own.Keeper, n.Address)
	}
	return ""
}

// replicaLack reports the messages that n stores for a primary that does not replicate to it.
func replicaLack(n *clusterinfo.Node) string {
	if n.Copies == nil {
		return ""
	}
	for _, k := range n.Copies.Kept {
		switch {
		case k.Importing:
			return fmt.Sprintf("nsqd %s is still taking over the messages of %s", n.Address, k.Owner)
		case !k.Connected && k.Messages > 0:
			return fmt.Sprintf("nsqd %s stores %s of %s, which is not connected to it",
				n.Address, format.Count(k.Messages, "message"), k.Owner)
		}
	}
	return ""
}
