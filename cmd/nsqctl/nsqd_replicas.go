package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
)

// A replicaRow describes a replica of a primary's messages, or a primary that lacks a replica.
type replicaRow struct {
	cluster.Kept
	Keeper string `json:"keeper"` // HTTP address of the replica; empty if there is none

	// The primary reports State and Lag for its current replica; see cluster.OwnCopies.
	State string `json:"state,omitempty"`
	Lag   *int64 `json:"lag,omitempty"`

	keeperID string // the ID of the replica's data directory; empty if unknown
}

// heldBy reports whether m is the nsqd that holds this copy.
func (r replicaRow) heldBy(m replicaset.Member) bool {
	if r.keeperID != "" && m.ID != "" {
		return r.keeperID == m.ID
	}
	return r.Keeper != "" && r.Keeper == m.Address
}

func newReplicationCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use: "replication", Short: "Show the state of message replication (nsqd --copies=2)",
		Example: examples("nsqctl nsqd replication"),
		Args:    exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return p.console.show(cmd.Context(), p.replicationPage) },
	}
}

func (p *program) replicationPage(ctx context.Context) (*render.Page, error) {
	rows, v, err := p.replicas(ctx)
	if err != nil {
		return nil, err
	}
	unasked := incompleteError(v)
	if len(rows) == 0 && unasked == nil {
		p.console.note("no nsqd holds a replica; start nsqd with --copies=2 to enable message replication")
	}
	return &render.Page{Value: rows, Text: func(t *render.Writer) { render.Table(t, replicaColumns, rows) }, Err: unasked}, nil
}

var replicaColumns = []render.Column[replicaRow]{
	{Name: "PRIMARY", Cell: func(r replicaRow) render.Cell { return render.Cell{Text: r.Owner} }},
	{Name: "REPLICA", Cell: func(r replicaRow) render.Cell { return render.Cell{Text: cmp.Or(r.Keeper, "-")} }},
	{Name: "MESSAGES", Right: true, Cell: func(r replicaRow) render.Cell {
		if r.Messages == 0 && !r.Complete {
			return render.Cell{Text: "-"}
		}
		return render.Cell{Text: format.Integer(int64(r.Messages))}
	}},
	{Name: "SIZE", Right: true, Cell: func(r replicaRow) render.Cell {
		if r.Bytes == 0 {
			return render.Cell{Text: "-"}
		}
		return render.Cell{Text: format.CompactSize(r.Bytes)}
	}},
	{Name: "LAG", Right: true, Cell: func(r replicaRow) render.Cell {
		if r.Lag == nil {
			return render.Cell{Text: "-"}
		}
		return render.Cell{Text: format.Integer(*r.Lag)}
	}},
	{Name: "ID", Wide: true, Cell: func(r replicaRow) render.Cell { return render.Cell{Text: format.OrDash(r.ID)} }},
	{Name: "STATE", Cell: replicaState},
}

func replicaState(r replicaRow) (state render.Cell) {
	switch {
	case r.Keeper == "":
		state = render.Cell{Text: "no replica", Tone: render.Bad}
	case r.Importing:
		state = render.Cell{Text: "failing over, " + format.Count(r.Messages, "message") + " left", Tone: render.Warning}
		if r.Problem != "" {
			state.Tone = render.Bad
		}
	case r.Connected && r.State == cluster.ReplicationCatchingUp:
		state = render.Cell{Text: "syncing", Tone: render.Warning}
	case r.Connected && r.Complete && r.Problem != "": // complete, but a failover would not happen
		return render.Cell{Text: r.Problem, Tone: render.Bad}
	case r.Connected && r.Complete:
		state = render.Cell{Text: "in sync", Tone: render.Good}
	case r.Connected:
		state = render.Cell{Text: "syncing", Tone: render.Warning}
	case r.Left:
		state = render.Cell{Text: "primary stopped gracefully " + format.CompactDuration(time.Since(r.Heard)) + " ago"}
		if r.TakeoverAfterStop > 0 {
			state.Text += ", failover after " + format.CompactDuration(r.TakeoverAfterStop)
		}
	default:
		state = render.Cell{Text: "primary disconnected for " + format.CompactDuration(time.Since(r.Heard)), Tone: render.Bad}
	}

	if r.Problem != "" {
		state.Text += ": " + r.Problem
	}
	return state
}

// replicas returns the replication state reported by all reachable nsqds.
func (p *program) replicas(ctx context.Context) ([]replicaRow, *clusterinfo.View, error) {
	v, err := p.view(ctx)
	if err != nil {
		return nil, nil, err
	}

	answers := make([]*cluster.Copies, len(v.Nodes))
	forEachConcurrently(len(v.Nodes), func(i int) {
		if !v.Nodes[i].Stale() {
			answers[i], _ = p.daemons.client.Copies(ctx, v.Nodes[i].Address) // fails on upstream nsqd, which has no replicas
		}
	})

	rows := []replicaRow{}
	for i, a := range answers {
		if a == nil {
			continue
		}
		own := cmp.Or(a.Own, new(cluster.OwnCopies))
		for _, k := range a.Kept {
			rows = append(rows, replicaRow{Kept: k, Keeper: v.Nodes[i].Address, keeperID: cmp.Or(a.ID, own.ID)})
		}
		if a.Own != nil && a.Own.Keeper == "" {
			rows = append(rows, replicaRow{
				Kept:  cluster.Kept{Owner: v.Nodes[i].Address, Problem: cmp.Or(a.Own.DiskFailure, a.Own.Problem)},
				State: a.Own.State,
			})
		}
	}

	for i, a := range answers { // add the state that primaries report about their replicas
		if a == nil || a.Own == nil {
			continue
		}
		replica := replicaset.Member{ID: a.Own.KeeperID, Address: a.Own.Keeper}
		for j := range rows {
			r := &rows[j]
			if r.Connected && r.Owner == v.Nodes[i].Address && r.heldBy(replica) {
				r.Problem = cmp.Or(a.Own.Problem, r.Problem)
				r.State = a.Own.State
				r.Lag = a.Own.Lag
			}
		}
	}

	slices.SortFunc(rows, func(a, b replicaRow) int { return cmp.Or(cmp.Compare(a.Owner, b.Owner), b.Heard.Compare(a.Heard)) })
	return rows, v, nil
}

// registeredReplica asks the registry for the replica of a primary. It returns the zero Member if
// no nsqlookupd knows one.
func (p *program) registeredReplica(ctx context.Context, v *clusterinfo.View, primary string) replicaset.Member {
	for _, l := range v.Lookupds {
		if l.State != clusterinfo.Up {
			continue
		}
		if m, err := p.daemons.client.Replica(ctx, l.Address, primary); err == nil {
			return m
		}
	}
	return replicaset.Member{}
}

// bestCopy selects among the copies of a primary, of which rows must have at least one. A connected
// copy comes first, because it proves that the primary runs. The next criteria are the registry's
// choice, the highest epoch and the most messages.
func bestCopy(rows []replicaRow, primary string, registered replicaset.Member) replicaRow {
	rank := func(r replicaRow) int {
		switch {
		case r.Connected:
			return 2
		case r.heldBy(registered):
			return 1
		}
		return 0
	}
	held := slices.DeleteFunc(slices.Clone(rows), func(r replicaRow) bool { return r.Keeper == "" || r.ID != primary })
	return slices.MaxFunc(held, func(a, b replicaRow) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.Messages, b.Messages))
	})
}

func newFailoverCommand(p *program) *cobra.Command {
	var yes, dry bool
	cmd := &cobra.Command{
		Use: "failover NSQD", Short: "Fail over the messages of a permanently lost nsqd to its replica",
		Example: examples("nsqctl nsqd failover queue1:4151 --dry-run", "nsqctl nsqd failover queue1:4151 --yes"),
		Long: "Makes the replica of NSQD deliver that nsqd's messages. NSQD must be\n" +
			"down, or its disk must have failed. Use this command if NSQD ran with\n" +
			"--takeover-after=0, or if it stopped gracefully and will not return. Also use it\n" +
			"if the nsqlookupds cannot authorize an automatic failover: they are upstream\n" +
			"NSQ, or their registry was rebuilt.\n\n" +
			"It exits with 4 if some messages wait for disk space on the replica. The failover\n" +
			"then continues in the background.",
		Args: exactly("NSQD"),
		RunE: func(cmd *cobra.Command, args []string) error { return p.failOver(cmd.Context(), args[0], yes, dry) },
	}

	addConfirmFlags(cmd, &yes, &dry)
	return cmd
}

// failOver runs nsqd failover. primary is an HTTP address or the ID of a data directory.
func (p *program) failOver(ctx context.Context, primary string, yes, dry bool) error {
	rows, v, err := p.replicas(ctx)
	if err != nil {
		return err
	}

	kept := func(r replicaRow) bool { return r.Keeper != "" && (r.Owner == primary || r.ID == primary) }
	// Prefer a disconnected primary: a new nsqd may be running at the lost one's
	// address.
	i := slices.IndexFunc(rows, func(r replicaRow) bool { return kept(r) && !r.Connected })
	if i < 0 {
		i = slices.IndexFunc(rows, kept)
	}
	if i < 0 {
		hint := "nsqctl nsqd replication lists the nsqds that have a replica"
		if j := slices.IndexFunc(rows, func(r replicaRow) bool { return strings.HasPrefix(r.Owner, primary+":") }); j >= 0 {
			hint = "did you mean " + rows[j].Owner + "?"
		}
		return &failure{exitFailed, fmt.Errorf("no nsqd holds a replica of %q", primary), hint}
	}
	if !rows[i].Connected && slices.ContainsFunc(rows, func(r replicaRow) bool {
		return kept(r) && !r.Connected && r.ID != rows[i].ID
	}) {
		p.console.note("several data directories have used the address %s; run the command again for the next one", primary)
	}

	r := bestCopy(rows, rows[i].ID, p.registeredReplica(ctx, v, rows[i].ID))
	if r.Connected {
		return &failure{exitFailed, fmt.Errorf("cannot fail over %s: it is running and still delivers its own messages", r.Owner),
			"to stop it and hand over its remaining messages, run: nsqctl nsqd drain --hand-over " + r.Owner}
	}

	plan := fmt.Sprintf("Make %s deliver the messages of %s, which was last seen %s ago?",
		r.Keeper, r.Owner, format.CompactDuration(time.Since(r.Heard)))
	if dry {
		p.console.note("%s", plan)
		p.console.note("nothing was changed (--dry-run)")
		return nil
	}
	if err := p.console.confirm(ctx, yes, plan); err != nil {
		return err
	}

	n, err := p.daemons.client.TakeCopies(ctx, r.Keeper, r.ID)
	event := cluster.Event{Action: "take_over", Node: r.Owner}
	if errors.Is(err, clusterinfo.ErrFailoverWaits) {
		p.audit.record(ctx, targets(v), event, "began to fail over the messages of nsqd "+r.Owner+" to "+r.Keeper)
		return p.waitingFailover(ctx, r)
	}
	if err != nil {
		f := &failure{exitFailed, fmt.Errorf("fail over: %w", err),
			"it is safe to run the command again; messages that have already failed over are kept"}
		if notReached(err) {
			f.code = exitUnreachable
		} else if errors.Is(err, clusterinfo.ErrUnknownOutcome) {
			f.hint = "run nsqctl nsqd replication to see whether the failover happened"
		} else if clusterinfo.DeniedRole(err) {
			f.hint = needsAdminRole
		}
		return f
	}

	p.audit.record(ctx, targets(v), event, "failed over the messages of nsqd "+r.Owner+" to "+r.Keeper)
	p.console.note("%s now delivers %s from %s", r.Keeper, format.Count(n, "message"), r.Owner)
	return nil
}

// waitingFailover returns the error for a failover of the copy r that waits for disk space.
func (p *program) waitingFailover(ctx context.Context, r replicaRow) error {
	left := "some messages"
	if copies, err := p.daemons.client.Copies(ctx, r.Keeper); err == nil {
		if i := slices.IndexFunc(copies.Kept, func(k cluster.Kept) bool { return k.ID == r.ID }); i >= 0 {
			left = format.Count(copies.Kept[i].Messages, "message")
		}
	}
	return &failure{exitPartial, fmt.Errorf("the failover has begun, but %s lacks the disk space for %s", r.Keeper, left),
		"it continues in the background; start consumers or free disk space there, and watch nsqctl nsqd replication"}
}
