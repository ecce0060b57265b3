package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
)

func newClusterRecoverCommand(cc *clusterCommands) *cobra.Command {
	var yes, dry bool
	cmd := &cobra.Command{
		Use: "recover [MEMBER]", Short: "Force a new cluster from a surviving member after a permanent loss of quorum",
		Example: examples("nsqctl cluster recover --dry-run", "nsqctl cluster recover n1 --yes"),
		Long: "Recovers a cluster in which a majority of the members have lost their disks.\n" +
			"MEMBER, by default the most up-to-date survivor, forms a new single-member\n" +
			"cluster with all of its data. The command is refused while a quorum is\n" +
			"reachable.\n\n" +
			"Afterwards, start the other members with an empty --data-path so that they join.\n" +
			"If their --initial-cluster lacks the survivor, replace it with --join=ADDRESS.",
		Args:              between(0, "MEMBER"),
		ValidArgsFunction: cc.completeMembers,
		RunE: func(cmd *cobra.Command, args []string) error {
			return cc.recoverCluster(cmd.Context(), strings.Join(args, ""), yes, dry)
		},
	}
	addConfirmFlags(cmd, &yes, &dry)
	return cmd
}

// recoverCluster forces a new cluster from the member wanted, or from the most up-to-date survivor if wanted is empty.
func (cc *clusterCommands) recoverCluster(ctx context.Context, wanted string, yes, dry bool) error {
	// A leader that has just lost its quorum takes a moment to step down.
	c, err := cc.daemons.clusterWhen(ctx, cc.console, cc.daemons.timeout, func(c *clusterinfo.Cluster) string {
		if c.Leader != "" && health.Answering(c) < health.Quorum(c.Voters) {
			return c.Leader + " still reports itself as the leader, although no quorum is reachable"
		}
		return ""
	})
	if err != nil {
		return err
	}

	survivor, err := survivorOf(c, wanted)
	if err != nil {
		return err
	}

	others := othersThan(c, survivor)
	cc.console.note("%s will form a new single-member cluster with %s and all other data up to log entry %d",
		survivor.ID, format.Count(int(survivor.Topics), "topic"), survivor.LastLogIndex)
	own, err := cc.daemons.client.Cluster(ctx, survivor.HTTPAddress)
	if err != nil {
		return clusterFailure("read the status of "+survivor.ID, err)
	}
	join := joinFlag(own, survivor)
	cc.console.note("%s must not restart with the old --data-path: start each with an empty directory; "+
		"members already waiting with one join automatically; "+
		"if their --initial-cluster or --join does not list %s, replace it with %s",
		others, survivor.ID, join)

	if dry {
		cc.console.note("nothing was changed (--dry-run)")
		return nil
	}
	if err := cc.console.confirm(ctx, yes, "Discard any changes that are stored only on "+others+"?"); err != nil {
		return err
	}

	if err := cc.daemons.client.RecoverMember(ctx, survivor.HTTPAddress); err != nil {
		return clusterFailure("recover "+survivor.ID, err)
	}
	recovered, err := cc.awaitRecovery(ctx, survivor)
	if err != nil {
		return err
	}

	if m, err := memberOf(recovered, survivor.ID); err == nil && join != "--join="+m.Address {
		cc.console.note("%s has a new Raft address: start %s with an empty --data-path and --join=%s, without --initial-cluster",
			survivor.ID, others, m.Address)
	}
	return nil
}

// survivorOf returns the member to force a new cluster from: the reachable voter with the most
// recent log. If wanted is not empty, it must name such a member. survivorOf fails if the
// cluster needs no recovery.
func survivorOf(c *clusterinfo.Cluster, wanted string) (*clusterinfo.Member, error) {
	if c.RecoveredBy != "" && c.Leader == "" {
		return nil, leftBehind(c)
	}
	if wanted != "" {
		if _, err := memberOf(c, wanted); err != nil {
			return nil, err
		}
	}
	if c.Voters == 0 {
		return nil, &failure{exitFailed, fmt.Errorf("%s is not in a cluster: there is nothing to recover", c.NodeID),
			"see nsqctl cluster status"}
	}

	var alive []*clusterinfo.Member
	for _, m := range c.Members {
		if m.Voter && m.Role != "unreachable" && m.HTTPAddress != "" {
			alive = append(alive, m)
		}
	}
	switch {
	case c.Voters == 1 && len(alive) == 1:
		return nil, &failure{exitFailed, fmt.Errorf("%s is the only voter and is reachable: there is nothing to recover", alive[0].ID),
			"see nsqctl cluster status"}
	case c.Leader != "" || len(alive) >= health.Quorum(c.Voters):
		return nil, &failure{exitFailed, fmt.Errorf("%d of %s reachable, and the quorum is %d: there is nothing to recover",
			len(alive), format.Count(c.Voters, "voter"), health.Quorum(c.Voters)),
			"see nsqctl cluster status"}
	case len(alive) == 0:
		return nil, &failure{exitFailed, fmt.Errorf("cannot recover: none of %s is reachable, and only a voter can form the new cluster",
			format.Count(c.Voters, "voter")),
			"start a voter that still has its data; " +
				"if there is none, start all members with an empty --data-path and run nsqctl cluster restore FILE"}
	}

	best := slices.MaxFunc(alive, func(a, b *clusterinfo.Member) int {
		return cmp.Or(cmp.Compare(a.LastLogTerm, b.LastLogTerm), cmp.Compare(a.LastLogIndex, b.LastLogIndex))
	})
	if wanted == "" || wanted == best.ID {
		return best, nil
	}

	hint := "nsqctl cluster recover " + best.ID
	i := slices.IndexFunc(alive, func(m *clusterinfo.Member) bool { return m.ID == wanted })
	switch {
	case i < 0:
		return nil, &failure{exitFailed, fmt.Errorf("cannot recover from %s: it is not a reachable voter", wanted), hint}
	case alive[i].LastLogTerm == best.LastLogTerm && alive[i].LastLogIndex == best.LastLogIndex:
		return alive[i], nil
	}
	return nil, &failure{exitFailed, fmt.Errorf("%s has a more recent log than %s", best.ID, wanted), hint}
}

// leftBehind returns the error for a request to a member whose cluster was recovered without
// it.
func leftBehind(c *clusterinfo.Cluster) error {
	return &failure{exitFailed, fmt.Errorf("the cluster was already recovered without %s and now runs at %s", c.NodeID, c.RecoveredBy),
		fmt.Sprintf("start %s with an empty --data-path and --join=%s, without --initial-cluster", c.NodeID, c.RecoveredBy)}
}

// othersThan lists the members other than survivor, as in "n1, n2 and n3".
func othersThan(c *clusterinfo.Cluster, survivor *clusterinfo.Member) string {
	var ids []string
	for _, m := range c.Members {
		if m != survivor {
			ids = append(ids, m.ID)
		}
	}
	if last := len(ids) - 1; last > 0 {
		return strings.Join(ids[:last], ", ") + " and " + ids[last]
	}
	return strings.Join(ids, "")
}

// joinFlag describes the --join flag with which other members join survivor after a recovery.
// own is the status that survivor reports. If survivor has moved, the status has only its old
// address until the recovery is complete.
func joinFlag(own *clusterinfo.Cluster, survivor *clusterinfo.Member) string {
	if own.Moving != "" {
		return "--join set to the new --raft-advertise address of " + survivor.ID
	}
	return "--join=" + survivor.Address
}

// awaitRecovery waits until survivor is the leader of a single-member cluster and serves lookups, and
// returns the status of that cluster. A new leader serves only after its first commit, which waits for the disk.
func (cc *clusterCommands) awaitRecovery(ctx context.Context, survivor *clusterinfo.Member) (*clusterinfo.Cluster, error) {
	waiting, cancel := context.WithTimeout(ctx, recoverWait)
	defer cancel()
	for {
		c, err := cc.daemons.client.Cluster(waiting, survivor.HTTPAddress)
		leadsAlone := err == nil && c.Leader == survivor.ID && c.Voters == 1
		if leadsAlone && c.Ready {
			cc.console.note("%s is the leader and accepts registrations again", survivor.ID)
			return c, nil
		}
		select {
		case <-waiting.Done():
			problem := fmt.Errorf("%s started the recovery but does not serve as the leader after %v", survivor.ID, recoverWait)
			if err != nil {
				problem = fmt.Errorf("%w: %w", problem, err)
			}
			return nil, &failure{exitFailed, problem, "check that member's log"}
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// recoverWait is the time limit for the survivor to become the leader of the new cluster.
const recoverWait = time.Minute
