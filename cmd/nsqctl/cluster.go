package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
)

// clusterCommands implements the subcommands of nsqctl cluster.
type clusterCommands struct {
	console         *console
	daemons         *daemonClient
	audit           *auditLog
	view            func(context.Context) (*clusterinfo.View, error)
	completeMembers cobra.CompletionFunc
}

func newClusterCommand(cc *clusterCommands) *cobra.Command {
	return group("cluster", "Manage the nsqlookupd cluster: members, leadership, backup and recovery",
		&cobra.Command{
			Use: "status", Aliases: []string{"describe"}, Short: "Show the cluster's health; exit with code 1 if it is not healthy",
			Example: examples("nsqctl cluster status", "nsqctl cluster status -o wide --watch"),
			Args:    exactly(),
			RunE:    func(cmd *cobra.Command, _ []string) error { return cc.console.show(cmd.Context(), cc.statusPage) },
		},
		&cobra.Command{
			Use: "members", Aliases: []string{"ls"}, Short: "List the members and their addresses",
			Example: examples("nsqctl cluster members"),
			Args:    exactly(),
			RunE:    func(cmd *cobra.Command, _ []string) error { return cc.console.show(cmd.Context(), cc.membersPage) },
		},
		&cobra.Command{
			Use: "transfer [MEMBER]", Short: "Transfer leadership to MEMBER, or to the most up-to-date follower",
			Example:           examples("nsqctl cluster transfer n2"),
			Args:              between(0, "MEMBER"),
			ValidArgsFunction: cc.completeMembers,
			RunE: func(cmd *cobra.Command, args []string) error {
				return cc.transfer(cmd.Context(), strings.Join(args, ""))
			},
		},
		&cobra.Command{
			Use: "stepdown", Short: "Transfer leadership to the most up-to-date follower",
			Example: examples("nsqctl cluster stepdown"),
			Args:    exactly(),
			RunE:    func(cmd *cobra.Command, _ []string) error { return cc.transfer(cmd.Context(), "") },
		},
		&cobra.Command{
			Use: "add ADDRESS", Short: "Add an nsqlookupd that is waiting to join",
			Long: "Adds an nsqlookupd that runs with --join=wait, or whose own request to join is\n" +
				"refused because its host is not trusted. ADDRESS is the host and port of its\n" +
				"Raft listener (port 4162 by default).",
			Example: examples("nsqctl cluster add lookup4:4162"),
			Args:    exactly("ADDRESS"),
			RunE:    func(cmd *cobra.Command, args []string) error { return cc.addMember(cmd.Context(), args[0]) },
		},
		newClusterRemoveCommand(cc),
		&cobra.Command{
			Use: "snapshot [MEMBER...]", Short: "Write a registry snapshot now, on all members or on the named members",
			Example:           examples("nsqctl cluster snapshot", "nsqctl cluster snapshot n1 n2"),
			ValidArgsFunction: cc.completeMembers,
			RunE:              func(cmd *cobra.Command, args []string) error { return cc.snapshot(cmd.Context(), args) },
		},
		newClusterWaitCommand(cc),
		newClusterBackupCommand(cc),
		newClusterRestoreCommand(cc),
		newClusterImportCommand(cc),
		newClusterRecoverCommand(cc),
	)
}

func (cc *clusterCommands) statusPage(ctx context.Context) (*render.Page, error) {
	c, at, err := cc.daemons.cluster(ctx)
	if err != nil {
		return nil, err
	}
	return clusterPage(cc.daemons.awaitCatchUp(ctx, at, c)), nil
}

func (cc *clusterCommands) membersPage(ctx context.Context) (*render.Page, error) {
	c, _, err := cc.daemons.cluster(ctx)
	if err != nil {
		return nil, err
	}
	return &render.Page{Value: c.Members, Text: func(t *render.Writer) { render.Table(t, identityColumns, c.Members) }}, nil
}

// transfer transfers leadership to the member to, or to the most up-to-date follower if to is
// empty. It waits for the new leader and reports it.
func (cc *clusterCommands) transfer(ctx context.Context, to string) error {
	before, at, err := cc.daemons.cluster(ctx)
	if err != nil {
		return err
	}
	if to != "" {
		if _, err := memberOf(before, to); err != nil {
			return err
		}
		if before.Leader == to {
			cc.console.note("%s is already the leader", to)
			return cc.showTransfer(transferResult{Leader: to, Before: to, Term: before.Term})
		}
	}

	start := time.Now()
	if err := cc.daemons.client.TransferLeadership(ctx, at, to); err != nil {
		return clusterFailure("transfer leadership", err)
	}
	defer cc.audit.record(ctx, []string{at}, cluster.Event{Action: "transfer_leadership", Node: to},
		"transferred the leadership to "+cmp.Or(to, "the most up-to-date member"))

	after, err := cc.daemons.clusterWhen(ctx, cc.console, cc.daemons.timeout, func(c *clusterinfo.Cluster) string {
		switch {
		case c.Leader == "" || c.Leader == before.Leader || (to != "" && c.Leader != to):
			return "leadership has not been transferred: the old leader is still in place, or there is no leader"
		case c.FailureTolerance < 0:
			return c.Leader + " is the leader, but does not have a quorum of followers yet"
		}
		return ""
	})
	if err != nil {
		return err
	}

	cc.console.note("%s is now the leader (term %d); previous leader: %s; took %d ms",
		after.Leader, after.Term, format.OrDash(before.Leader), time.Since(start).Milliseconds())
	return cc.showTransfer(transferResult{after.Leader, before.Leader, after.Term, time.Since(start).Milliseconds()})
}

// A transferResult is the result of a leadership transfer.
type transferResult struct {
	Leader string `json:"leader"`
	Before string `json:"led_before"` // empty if there was no leader
	Term   uint64 `json:"term"`
	TookMS int64  `json:"took_ms"` // until a quorum followed the new leader
}

// showTransfer prints t in the machine-readable formats. For tables, the note on stderr is
// sufficient.
func (cc *clusterCommands) showTransfer(t transferResult) error {
	if cc.console.output == "table" || cc.console.output == "wide" {
		return nil
	}
	return cc.console.write(&render.Page{Value: t, Rows: []transferResult{t}})
}

func (cc *clusterCommands) addMember(ctx context.Context, address string) error {
	if host, port, err := net.SplitHostPort(address); err != nil || host == "" || port == "" || port == "0" {
		return usageError("ADDRESS is the <host>:<port> at which the other members can reach the new member's --raft-address, "+
			"such as 10.0.0.4:4162",
			"%q is not a valid address", address)
	}
	c, at, err := cc.daemons.cluster(ctx)
	if err != nil {
		return err
	}
	if err := addressTaken(c, address); err != nil {
		return err
	}
	if err := cc.daemons.client.AddMember(ctx, at, address); err != nil {
		return additionFailure(address, err)
	}
	cc.audit.record(ctx, []string{at}, cluster.Event{Action: "add_member", Node: address}, "added member "+address)
	cc.console.note("added %s; it becomes a voter once it has caught up. See nsqctl cluster status", address)
	return nil
}

// addressTaken returns an error if a reachable member has address. An unreachable member's
// address is allowed, because that member may have lost its disk and be waiting to rejoin.
func addressTaken(c *clusterinfo.Cluster, address string) error {
	for _, m := range c.Members {
		if m.Address == address && m.Role != "unreachable" {
			return &failure{exitFailed, fmt.Errorf("%s is the address of %s, which is already a member", address, m.ID),
				"see nsqctl cluster members"}
		}
	}
	return nil
}

func additionFailure(address string, err error) error {
	what := "add " + address
	if status, ok := errors.AsType[*clusterinfo.StatusError](err); ok {
		code, _, _ := strings.Cut(status.Text, ":")
		switch code {
		case "NODE_UNREACHABLE":
			return &failure{exitFailed, fmt.Errorf("%s: %w", what, err),
				"start the new member with --join; ADDRESS must be where the other members can reach its --raft-address"}
		case "MEMBER_OF_ANOTHER_CLUSTER":
			return &failure{exitFailed, fmt.Errorf("%s: %w", what, err),
				"to move that nsqlookupd to this cluster, restart it with an empty --data-path and --join, without --initial-cluster"}
		}
	}
	return clusterFailure(what, err)
}

func newClusterRemoveCommand(cc *clusterCommands) *cobra.Command {
	var yes, dry, force bool
	cmd := &cobra.Command{
		Use: "remove MEMBER", Short: "Remove a member from the cluster",
		Example: examples("nsqctl cluster remove n3 --dry-run", "nsqctl cluster remove n3 --yes"),
		Long: "Removes a member from the cluster. Its data cannot be reused: to return, it must\n" +
			"join as a new member. The removal is refused if the remaining members would have\n" +
			"no quorum.\n\n" +
			"The command first lists the nsqds that are registered only through this member.\n" +
			"Give them another --lookupd-tcp-address first. After the removal, consumers\n" +
			"cannot discover such an nsqd unless it falls back to the other members.",
		Args:              exactly("MEMBER"),
		ValidArgsFunction: cc.completeMembers,
		RunE: func(cmd *cobra.Command, args []string) error {
			return cc.removeMember(cmd.Context(), args[0], yes, dry, force)
		},
	}

	addConfirmFlags(cmd, &yes, &dry)
	cmd.Flags().BoolVar(&force, "force", false,
		"request the removal even if the cluster appears to lose its quorum; the leader can still refuse")
	return cmd
}

func (cc *clusterCommands) removeMember(ctx context.Context, member string, yes, dry, force bool) error {
	plan, c, at, err := cc.planRemoval(ctx, member, force)
	if err != nil {
		return err
	}

	cc.console.note("%s", plan)
	cc.console.note("%s", cc.dependents(ctx, at, member))
	if c.FallbackOnly.Count > 0 {
		cc.console.note("%s without a working configured member may not be discoverable after a restart: %s; "+
			"add other members to their --lookupd-tcp-address",
			format.Count(c.FallbackOnly.Count, "nsqd"), health.NSQDNames(c.FallbackOnly))
	}
	if dry {
		cc.console.note("nothing was changed (--dry-run)")
		return nil
	}
	if err := cc.console.confirm(ctx, yes, "Remove "+member+"?"); err != nil {
		return err
	}

	if err := cc.daemons.client.RemoveMember(ctx, at, member); err != nil {
		return clusterFailure("remove "+member, err)
	}
	cc.audit.record(ctx, remainingMembers(c, at, member),
		cluster.Event{Action: "remove_member", Node: member}, "removed member "+member)
	cc.console.note("removed %s", member)
	return nil
}

// remainingMembers returns the HTTP addresses of members that remain after the member gone is removed.
// c is the status read from at, which is returned alone unless it belongs to gone.
func remainingMembers(c *clusterinfo.Cluster, at, gone string) (addresses []string) {
	if c.NodeID != gone {
		return []string{at}
	}
	for _, m := range c.Members {
		if m.ID != gone && m.HTTPAddress != "" {
			addresses = append(addresses, m.HTTPAddress)
		}
	}
	return addresses
}

// dependents returns a message that lists the nsqds that are registered only through member.
func (cc *clusterCommands) dependents(ctx context.Context, at, member string) string {
	nsqds, err := cc.daemons.client.Dependents(ctx, at, member)
	switch {
	case err != nil:
		return fmt.Sprintf("cannot determine which nsqds are registered only through %s: %v", member, err)
	case len(nsqds) == 0:
		return fmt.Sprintf("no nsqd is registered only through %s", member)
	}
	return fmt.Sprintf("%s registered only through %s may not be discoverable after the removal: %s; "+
		"first add other members to their --lookupd-tcp-address",
		format.Count(len(nsqds), "nsqd"), member, strings.Join(nsqds, ", "))
}

// planRemoval checks that member can be removed. It returns a description of the remaining
// cluster, the current status, and the address to send the request to. It retries for
// catchUpTimeout, because members may not yet follow a newly elected leader.
func (cc *clusterCommands) planRemoval(
	ctx context.Context, member string, force bool,
) (plan string, c *clusterinfo.Cluster, at string, err error) {
	for start := time.Now(); ; {
		c, at, err := cc.daemons.cluster(ctx)
		if err != nil {
			return "", nil, "", err
		}

		plan, err := removal(c, member)
		switch {
		case plan == "": // there is no such member
			return "", nil, "", err
		case c.Leader == "" && c.RecoveredBy != "":
			return "", nil, "", leftBehind(c)
		case c.Leader == "":
			err = &failure{exitFailed, errors.New("cannot remove a member: the cluster has no leader"),
				fmt.Sprintf("restart members until %d of %d are reachable; if they are permanently lost, see nsqctl cluster recover --help",
					health.Quorum(c.Voters), c.Voters)}
		case err == nil || force:
			return plan, c, at, nil
		}

		if time.Since(start) > catchUpTimeout {
			return "", nil, "", err
		}
		select {
		case <-ctx.Done():
			return "", nil, "", ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// catchUpTimeout is how long nsqctl waits for members to follow a leader and catch up.
const catchUpTimeout = time.Second

// awaitCatchUp waits until all members reach the highest applied index in c, and returns the status
// that the member at address then reports. After catchUpTimeout, it stops waiting and marks the
// lagging members as Behind.
func (dc *daemonClient) awaitCatchUp(ctx context.Context, address string, c *clusterinfo.Cluster) *clusterinfo.Cluster {
	var f catchUpIndex
	for start := time.Now(); ; {
		late := f.missing(c)
		if len(late) == 0 || c.Leader == "" {
			return c
		}
		if time.Since(start) > catchUpTimeout {
			for _, m := range late {
				m.Behind = true
			}
			return c
		}

		select {
		case <-ctx.Done():
			return c
		case <-time.After(100 * time.Millisecond):
		}
		next, err := dc.client.Cluster(ctx, address)
		if err != nil {
			return c
		}
		c = next
	}
}

// removal describes the cluster that would remain without member. It also returns an error if
// that cluster would have no quorum. For an unknown member, the description is empty.
func removal(c *clusterinfo.Cluster, member string) (string, error) {
	gone, err := memberOf(c, member)
	if err != nil {
		return "", err
	}

	voters, healthy := 0, 0
	var dead []string
	for _, m := range c.Members {
		if m != gone && m.Voter {
			voters++
			if m.Healthy {
				healthy++
			} else {
				dead = append(dead, m.ID)
			}
		}
	}

	spare := healthy - health.Quorum(voters)
	plan := fmt.Sprintf("without %s: %s, %d of them healthy, %d needed; %s",
		member, format.Count(voters, "voter"), healthy, health.Quorum(voters), tolerance(spare))
	if gone.Voter && voters == 0 {
		return plan, &failure{exitFailed, fmt.Errorf("cannot remove %s: it is the last voter", member),
			"add another member first, or stop this member instead of removing it"}
	}
	if gone.Voter && spare < 0 {
		hint := "add another member first"
		if len(dead) > 0 {
			hint = fmt.Sprintf("start %s first, or remove the members that are permanently lost", strings.Join(dead, ", "))
		}
		return plan, &failure{exitFailed, errors.New(plan + ": the remaining members would have no quorum"), hint}
	}
	return plan, nil
}

// snapshot asks the members with the given IDs, or all members if ids is empty, to write a
// snapshot.
func (cc *clusterCommands) snapshot(ctx context.Context, ids []string) error {
	c, _, err := cc.daemons.cluster(ctx)
	if err != nil {
		return err
	}

	members := c.Members
	if len(ids) > 0 {
		members = nil
		for _, id := range ids {
			m, err := memberOf(c, id)
			if err != nil {
				return err
			}
			members = append(members, m)
		}
	}

	var results []clusterinfo.Result
	for _, m := range members {
		r := clusterinfo.Result{Address: m.ID, Kind: "nsqlookupd"}
		start := time.Now()
		if m.HTTPAddress == "" {
			r.Err = errors.New("the member is unreachable and its HTTP address is unknown")
		} else {
			r.Err = cc.daemons.client.SnapshotMember(ctx, m.HTTPAddress)
		}
		r.Took = time.Since(start)
		results = append(results, r)
	}

	d := newActionResult("snapshot", "", "", results)
	return cc.console.showResultsTable([]actionResult{d}, func(t *render.Writer) { render.Table(t, snapshotColumns, d.Results) })
}

var snapshotColumns = []render.Column[outcome]{
	{Name: "ACTION", Cell: func(outcome) render.Cell { return render.Cell{Text: "snapshot"} }},
	{Name: "MEMBER", Cell: func(o outcome) render.Cell { return render.Cell{Text: o.Address} }},
	{Name: "RESULT", Cell: func(o outcome) render.Cell {
		if o.Error != "" {
			return render.Cell{Text: "FAILED", Tone: render.Bad}
		}
		return render.Cell{Text: "done", Tone: render.Good}
	}},
}

// clusterWhen polls the cluster's status until lacking returns "", for at most limit. lacking
// returns the condition that is not yet met. A long wait prints that condition on con.
func (dc *daemonClient) clusterWhen(
	ctx context.Context, con *console, limit time.Duration, lacking func(*clusterinfo.Cluster) string,
) (*clusterinfo.Cluster, error) {
	waiting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var why error // latest error that was not caused by the deadline
	lacks := ""
	progress := newWaitProgress(con)

	for {
		c, _, err := dc.cluster(waiting)
		reason := fmt.Sprint(err)
		if err == nil {
			lacks = lacking(c)
			if lacks == "" {
				return c, nil
			}
			reason = lacks
			err = &failure{exitFailed, fmt.Errorf("timed out after %v: %s", limit, lacks), "run nsqctl doctor to find the cause"}
		}

		if errors.Is(err, errDenied) {
			return nil, err // retrying cannot succeed
		}
		if why == nil || waiting.Err() == nil {
			why = err
		}
		if waiting.Err() == nil {
			progress.report(reason)
		}

		select {
		case <-waiting.Done():
			switch {
			case ctx.Err() == nil:
				return nil, why
			case lacks == "":
				return nil, errInterrupted
			}
			return nil, fmt.Errorf("%w: %s", errInterrupted, lacks)
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// memberOf returns the member with that id.
func memberOf(c *clusterinfo.Cluster, id string) (*clusterinfo.Member, error) {
	var ids []string
	for _, m := range c.Members {
		if m.ID == id {
			return m, nil
		}
		ids = append(ids, m.ID)
	}
	if len(ids) == 0 {
		return nil, &failure{exitFailed, fmt.Errorf("%s has not joined a cluster yet", c.NodeID), "see nsqctl cluster status"}
	}
	return nil, &failure{exitFailed, fmt.Errorf("%q is not a member of the cluster", id), "members are " + strings.Join(ids, ", ")}
}

// clusterFailure wraps the error of the cluster operation what in a failure with a suitable
// hint.
func clusterFailure(what string, err error) error {
	f := &failure{code: exitFailed, err: fmt.Errorf("%s: %w", what, err), hint: "see nsqctl cluster status"}
	var status *clusterinfo.StatusError
	if errors.Is(err, clusterinfo.ErrUnknownOutcome) {
		f.hint = "run nsqctl cluster status to see whether the change took effect"
	} else if errors.As(err, &status) {
		switch {
		case strings.HasPrefix(status.Text, "OPERATORS_ELSEWHERE"):
			f.hint = "pass that address to --lookupd-http-address"
		case strings.HasPrefix(status.Text, "NO_ROOM"):
			f.hint = "nothing was changed; free disk space in that member's --data-path and try again"
		case clusterinfo.DeniedRole(err):
			f.hint = needsOtherCredentials
		case status.Status < 500:
			f.hint = "see nsqctl cluster members"
		case strings.Contains(status.Text, "LEADER") || strings.Contains(status.Text, "QUORUM"):
			f.hint = "nothing was changed, because this operation requires a leader; see nsqctl cluster status"
		}
	}
	return f
}

// completeMembers provides shell completion of member IDs.
func (p *program) completeMembers(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return p.complete(cmd, func(ctx context.Context) []string {
		c, _, err := p.daemons.cluster(ctx)
		if err != nil {
			return nil
		}
		var ids []string
		for _, m := range c.Members {
			if !slices.Contains(args, m.ID) {
				ids = append(ids, m.ID)
			}
		}
		return ids
	})
}
