package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

func newAuditCommand(p *program) *cobra.Command {
	cmd := newAuditListCommand(p, "audit", "nsqctl audit")
	cmd.AddCommand(newAuditListCommand(p, "ls", "nsqctl audit ls"))
	return cmd
}

// newAuditListCommand returns a command with the given name and path that prints the audit log.
func newAuditListCommand(p *program, name, path string) *cobra.Command {
	var most int
	cmd := &cobra.Command{
		Use: name, Short: "Show the audit log of administrative actions and cluster events",
		Example: examples(path, path+" -n 2000 -o json"),
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if most < 1 {
				return usageError("", "-n must be at least 1, not %d", most)
			}
			return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) { return p.auditPage(ctx, most) })
		},
	}
	cmd.Flags().IntVarP(&most, "number", "n", 50, "show this many of the newest entries")
	return cmd
}

// auditPage returns up to most of the newest events, oldest first.
func (p *program) auditPage(ctx context.Context, most int) (*render.Page, error) {
	lookupds, _, err := p.daemons.discoverLeader(ctx)
	if err != nil {
		return nil, err
	}
	entries, err := p.daemons.client.Journal(ctx, lookupds)
	if err != nil {
		f := &failure{code: exitFailed, err: fmt.Errorf("read the audit log: %w", interrupted(ctx, err))}
		if status, ok := errors.AsType[*clusterinfo.StatusError](err); ok && status.Status == http.StatusNotFound {
			f.hint = "upstream nsqlookupd has no audit log"
		}
		return nil, f
	}
	events := auditEvents(entries)
	switch {
	case len(events) == 0:
		p.console.note("the audit log is empty")
	case len(events) > most:
		p.console.note("omitted %s; raise -n to see more", format.Count(len(events)-most, "older event"))
		events = events[len(events)-most:]
	}
	return &render.Page{Value: events, Text: func(t *render.Writer) { render.Table(t, auditColumns, events) }}, nil
}

// auditEvents returns the events among entries in the order of their IDs, as nsqadmin does. It skips the
// records that are not events, and the renewals of an entry.
func auditEvents(entries []clusterinfo.JournalEntry) []cluster.Event {
	events := []cluster.Event{}
	seen := make(map[string]bool)
	for _, entry := range entries {
		var e cluster.Event
		key, _, _ := strings.Cut(entry.ID, cluster.Renewed)
		if !seen[key] && json.Unmarshal(entry.Text, &e) == nil && e.ID != 0 && e.Kind != "" {
			events = append(events, e)
			seen[key] = true
		}
	}
	slices.SortStableFunc(events, func(a, b cluster.Event) int { return cmp.Compare(a.ID, b.ID) })
	return events
}

var auditColumns = []render.Column[cluster.Event]{
	{Name: "TIME", Cell: func(e cluster.Event) render.Cell {
		return render.Cell{Text: e.At.UTC().Format(time.DateTime + " MST")}
	}},
	{Name: "KIND", Cell: func(e cluster.Event) render.Cell { return render.Cell{Text: e.Kind} }},
	{Name: "FROM", Wide: true, Cell: func(e cluster.Event) render.Cell { return render.Cell{Text: format.OrDash(e.Origin())} }},
	{Name: "EVENT", Cell: func(e cluster.Event) render.Cell { return render.Cell{Text: e.Text} }},
}
