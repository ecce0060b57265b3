package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/escape"
)

func newRemoveCopyCommand(p *program) *cobra.Command {
	var yes, dry bool
	var replica string
	cmd := &cobra.Command{
		Use: "remove-copy NSQD", Short: "Delete the copy of an nsqd's messages from its replica, without delivering them",
		Example: examples(
			"nsqctl nsqd remove-copy queue1:4151 --dry-run",
			"nsqctl nsqd remove-copy queue1:4151 --replica=queue2:4151 --yes",
		),
		Long: "Deletes the copy that a replica stores for NSQD, to free its disk space. NSQD is\n" +
			"the HTTP address or the ID of the primary, which must not be connected to that\n" +
			"replica. If the primary is lost, so are the messages; to deliver them instead,\n" +
			"use nsqctl nsqd failover.",
		Args: exactly("NSQD"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.removeCopy(cmd.Context(), args[0], replica, yes, dry)
		},
	}

	addConfirmFlags(cmd, &yes, &dry)
	cmd.Flags().StringVar(&replica, "replica", "", "HTTP `address` of the nsqd that stores the copy; required if there are several")
	return cmd
}

// removeCopy runs nsqd remove-copy. replica may be empty if only one nsqd stores a copy of primary.
func (p *program) removeCopy(ctx context.Context, primary, replica string, yes, dry bool) error {
	rows, v, err := p.replicas(ctx)
	if err != nil {
		return err
	}
	r, err := removableCopy(rows, primary, replica)
	if err != nil {
		return err
	}

	p.console.note("%s", removalRisk(v, r))
	plan := fmt.Sprintf("Remove the copy of %s from %s?", r.Owner, r.Keeper)
	if r.Bytes > 0 {
		plan += " This frees " + format.Size(r.Bytes) + "."
	}
	if dry {
		p.console.note("%s", plan)
		p.console.note("nothing was changed (--dry-run)")
		return nil
	}
	if err := p.console.confirm(ctx, yes, plan); err != nil {
		return err
	}

	n, err := p.daemons.client.RemoveCopy(ctx, r.Keeper, r.ID)
	if err != nil {
		return removalFailure(err)
	}
	done := fmt.Sprintf("removed the copy of nsqd %s from %s, with %s", r.Owner, r.Keeper, format.Count(n, "message"))
	p.audit.record(ctx, targets(v), cluster.Event{Action: "remove_copy", Node: r.Owner}, done)
	p.console.note("%s", done)
	return nil
}

// removableCopy returns the only disconnected copy of primary, which is an address or an ID. It is on
// the nsqd replica, unless that is empty.
func removableCopy(rows []replicaRow, primary, replica string) (replicaRow, error) {
	copies := slices.DeleteFunc(slices.Clone(rows), func(r replicaRow) bool {
		ofPrimary := r.Owner == primary || r.ID == primary
		onReplica := replica == "" || r.Keeper == replica
		return r.Keeper == "" || !ofPrimary || !onReplica // a row without a replica describes no copy
	})
	if len(copies) == 0 {
		return replicaRow{}, &failure{exitFailed, fmt.Errorf("found no copy of %q", primary),
			"nsqctl nsqd replication lists the copies on the nsqds that respond"}
	}
	copies = slices.DeleteFunc(copies, func(r replicaRow) bool { return r.Connected })
	switch len(copies) {
	case 0:
		return replicaRow{}, &failure{exitFailed, fmt.Errorf("cannot remove the copy of %s: the primary is connected and uses it", primary),
			"to make a replica store no copies, restart it with --copies-disk-percent=0"}
	case 1:
		return copies[0], nil
	}
	var choices []string
	for _, r := range copies {
		choices = append(choices, r.ID+" --replica="+r.Keeper)
	}
	return replicaRow{}, &failure{exitFailed, fmt.Errorf("there are %d copies of %s", len(copies), primary),
		"select one with these arguments: " + format.List(choices)}
}

// removalRisk returns a sentence that says whether removing the copy r may lose messages.
func removalRisk(v *clusterinfo.View, r replicaRow) string {
	messages := format.Count(r.Messages, "message")
	var own *cluster.OwnCopies
	if v.Serving(r.ID, r.Owner) {
		own = v.Responding(r.ID, r.Owner).Replication()
	}
	switch {
	case r.Messages == 0 && r.Problem == "" && r.Bytes > 0:
		return "The copy has no unfinished messages."
	case own != nil && own.Complete && own.Missing == 0:
		return fmt.Sprintf("The copy has %s, but is outdated: its primary is running and in sync with %s.", messages, own.Keeper)
	case r.Messages == 0:
		return "warning: This may be the last copy of an unknown number of messages. They cannot be recovered."
	}
	return fmt.Sprintf("warning: This may be the last copy of %s, which cannot be recovered. "+
		"To deliver them instead, run: nsqctl nsqd failover %s", messages, escape.ShellWord(r.Owner))
}

func removalFailure(err error) error {
	f := &failure{exitFailed, fmt.Errorf("remove the copy: %w", err), "run nsqctl nsqd replication to see its current state"}
	switch {
	case notReached(err):
		f.code = exitUnreachable
	case clusterinfo.DeniedRole(err):
		f.hint = needsAdminRole
	}
	return f
}
