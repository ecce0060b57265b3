package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
)

func newClusterWaitCommand(cc *clusterCommands) *cobra.Command {
	state := "healthy"
	members := 0
	nsqds := 0
	cmd := &cobra.Command{
		Use: "wait", Short: "Wait until the cluster is healthy or has a leader",
		Example: examples(
			"nsqctl cluster wait",
			"nsqctl cluster wait --members=3 --nsqds=3",
			"nsqctl cluster wait --for=leader --members=3 --timeout=2m",
		),
		Long: "Waits until the cluster reaches the state given by --for. Exits with code 1 if\n" +
			"that does not happen within --timeout, which defaults to one minute for this\n" +
			"command.\n\n" +
			"With --members and --nsqds, it waits until it is safe to stop another host.\n" +
			"That includes waiting for replicas that are about to move to another nsqd.\n" +
			"Without --nsqds, it checks only the members.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return cc.wait(cmd, state, members, nsqds) },
	}

	cmd.Flags().StringVar(&state, "for", state,
		"`state` to wait for: healthy (all members are voters and their registries match) or leader (a leader has a quorum)")
	cmd.Flags().IntVar(&members, "members", 0, "also wait until the cluster has at least this `number` of voters")
	cmd.Flags().IntVar(&nsqds, "nsqds", 0,
		"also wait until at least this `number` of nsqds run, and all nsqds are ready, have disk space and are in sync with their replicas")
	return cmd
}

// wait runs cluster wait. members and nsqds are the minimum numbers of voters and of running nsqds.
func (cc *clusterCommands) wait(cmd *cobra.Command, state string, members, nsqds int) error {
	if state != "healthy" && state != "leader" {
		return usageError("", "--for must be healthy or leader, not %q", state)
	}
	if members < 0 {
		return usageError("", "--members must be 0 or greater, not %d", members)
	}
	if nsqds < 0 {
		return usageError("", "--nsqds must be 0 or greater, not %d", nsqds)
	}

	limit := time.Minute
	if cmd.Flags().Changed("timeout") {
		limit = cc.daemons.timeout
	}
	cc.daemons.timeout = min(cc.daemons.timeout, cc.daemons.limit(5*time.Second))
	waiting, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	gate := nsqdGate{want: nsqds, view: cc.view, daemons: cc.daemons, moves: moveGate{deadline: time.Now().Add(limit)}}

	var f catchUpIndex
	c, err := cc.daemons.clusterWhen(cmd.Context(), cc.console, limit, func(c *clusterinfo.Cluster) string {
		lacks := waitingFor(c, state, members)
		if lacks != "" {
			f = 0 // an index seen in an unhealthy cluster may not last
		} else if late := f.missing(c); state == "healthy" && len(late) > 0 {
			lacks = late[0].ID + " is catching up"
		}
		if lacks == "" && nsqds > 0 {
			lacks = gate.lacks(waiting)
		}
		return lacks
	})
	if err != nil {
		return err
	}

	if nsqds > 0 {
		cc.console.note("all nsqds are ready and in sync")
	}
	for _, move := range gate.moves.postponed {
		cc.console.note("%s; to wait for that move, use --timeout=15m", move)
	}
	return cc.console.write(clusterPage(c))
}

// waitingFor returns the reason why c is not in state with at least members voters, or "" if
// it is.
func waitingFor(c *clusterinfo.Cluster, state string, members int) string {
	mood, verdict := clusterSummary(c)
	switch {
	case mood == render.Bad:
		return verdict
	case c.Voters < members:
		return fmt.Sprintf("%d of %d voters", c.Voters, members)
	case state == "healthy" && mood == render.Warning:
		return verdict + unhealthyVoters(c)
	case c.Leader == "" && c.Role != "alone":
		return "no leader"
	case state == "healthy" && c.Role != "alone" && registrySummary(c).Tone != render.Good:
		return "cannot confirm that all registries match: " + registrySummary(c).Text
	}
	return ""
}

// unhealthyVoters returns a sentence with a leading space that names the unhealthy voters, or "" if there are none.
func unhealthyVoters(c *clusterinfo.Cluster) string {
	var names []string
	for _, m := range c.Members {
		if m.Voter && !m.Healthy {
			names = append(names, m.ID+" at "+m.Address)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " Unhealthy: " + strings.Join(names, ", ") + "."
}
