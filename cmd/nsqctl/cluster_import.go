package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
)

// An importRow is a topic or channel that the source has and the destination lacks.
type importRow struct {
	Topic   string `json:"topic"`
	Channel string `json:"channel,omitempty"`
	NSQDs   int    `json:"nsqds"` // nsqds that have the topic, and will therefore create the channel
}

func (r importRow) name() string { return strings.TrimSuffix(r.Topic+"/"+r.Channel, "/") }

var importColumns = []render.Column[importRow]{
	{Name: "TOPIC", Cell: func(r importRow) render.Cell { return render.Cell{Text: r.Topic} }},
	{Name: "CHANNEL", Cell: func(r importRow) render.Cell { return render.Cell{Text: format.OrDash(r.Channel)} }},
	{Name: "NSQDS", Right: true, Cell: number(func(r importRow) int64 { return int64(r.NSQDs) })},
}

func newClusterImportCommand(cc *clusterCommands) *cobra.Command {
	var s selection
	cmd := &cobra.Command{
		Use: "import NSQLOOKUPD...", Short: "Copy missing topics and channels from upstream nsqlookupds",
		Example: examples(
			"nsqctl cluster import stock1:4161 stock2:4161 --dry-run",
			"nsqctl cluster import stock1:4161 --match 'orders/.*' --yes",
		),
		Long: "Creates the topics and channels that any NSQLOOKUPD lists and this cluster lacks.\n" +
			"NSQLOOKUPD is an HTTP address. Use the command during a migration, because no\n" +
			"nsqd registers a channel that was created only in nsqlookupd. It skips ephemeral\n" +
			"names, deletes nothing and is safe to repeat.\n\n" +
			"Upstream nsqlookupd also lists channels that were deleted only on the nsqds. An\n" +
			"imported channel queues messages, so review the list with --dry-run first.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usageError("usage: "+cmd.UseLine(), "NSQLOOKUPD is missing")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return cc.importRegistry(cmd.Context(), args, s) },
	}

	addConfirmFlags(cmd, &s.yes, &s.dry)
	cmd.Flags().Var(&s.match, "match",
		"import only the entries whose whole name, topic or topic/channel, matches this regular `expression`")
	return cmd
}

// importRegistry creates the topics and channels of sources that the cluster lacks.
func (cc *clusterCommands) importRegistry(ctx context.Context, sources []string, s selection) error {
	_, at, err := cc.daemons.cluster(ctx)
	if err != nil {
		return err
	}
	rows, err := cc.planImport(ctx, sources, at)
	if err != nil {
		return err
	}

	rows = slices.DeleteFunc(rows, func(r importRow) bool { return !s.match.ok(r.name()) })
	if err := cc.console.write(&render.Page{Value: rows, Text: func(t *render.Writer) {
		if len(rows) > 0 {
			render.Table(t, importColumns, rows)
		}
	}}); err != nil {
		return err
	}

	if len(rows) == 0 {
		cc.console.note("nothing to import")
		return nil
	}
	if slices.ContainsFunc(rows, func(r importRow) bool { return r.Channel != "" && r.NSQDs > 0 }) {
		cc.console.note("a channel with NSQDS above 0 starts to queue messages immediately; " +
			"use --match to omit channels that have no consumer")
	}

	if s.dry {
		cc.console.note("nothing was changed (--dry-run)")
		return nil
	}
	if err := cc.console.confirm(ctx, s.yes, "Import "+summarizeImport(rows)+"?"); err != nil {
		return err
	}

	done, err := cc.createImported(ctx, at, rows)
	if done > 0 {
		text := "imported " + summarizeImport(rows[:done])
		cc.audit.record(ctx, []string{at}, cluster.Event{Action: "import_registry"}, text+" from another nsqlookupd")
		cc.console.note("%s", text)
	}
	if err != nil && done > 0 {
		return &failure{exitPartial, err, "run the same command again to import the rest"}
	}
	return err
}

// planImport returns the durable topics and channels that sources list and the member at does not,
// sorted by name. It fails if any source fails, because upstream nsqlookupds do not share their data.
func (cc *clusterCommands) planImport(ctx context.Context, sources []string, at string) ([]importRow, error) {
	// The sources do not belong to this cluster, so they must not receive its token.
	foreign := *cc.daemons
	foreign.credentials.LookupdToken = ""
	source, destination := foreign.newClient(), cc.daemons.client

	topics, err := source.Topics(ctx, sources)
	if err != nil {
		return nil, importSourceFailure(err)
	}
	existing, err := destination.Topics(ctx, []string{at})
	if err != nil {
		return nil, clusterFailure("list the topics", err)
	}
	topics = durableNames(topics)
	rows, errs := make([][]importRow, len(topics)), make([]error, len(topics))
	forEachConcurrently(len(topics), func(i int) {
		channels, err := source.Channels(ctx, sources, topics[i])
		if err != nil {
			errs[i] = importSourceFailure(err)
			return
		}
		if _, found := slices.BinarySearch(existing, topics[i]); !found {
			rows[i] = []importRow{{Topic: topics[i]}}
		}
		missing, err := missingChannels(ctx, destination, at, topics[i], durableNames(channels))
		if err != nil {
			errs[i] = clusterFailure("list the channels of "+topics[i], err)
		}
		rows[i] = append(rows[i], missing...)
	})
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return nil, errs[i]
	}
	return append([]importRow{}, slices.Concat(rows...)...), nil
}

// missingChannels returns a row for each of channels that the member at does not list for topic.
func missingChannels(ctx context.Context, c *clusterinfo.Client, at, topic string, channels []string) (rows []importRow, err error) {
	existing, err := c.Channels(ctx, []string{at}, topic)
	if err != nil {
		return nil, err
	}
	nsqds, err := c.TopicProducers(ctx, []string{at}, topic)
	if err != nil {
		return nil, err
	}
	for _, channel := range channels {
		if _, found := slices.BinarySearch(existing, channel); !found {
			rows = append(rows, importRow{topic, channel, len(nsqds)})
		}
	}
	return rows, nil
}

// createImported creates rows in order through the member at, and returns how many it created.
func (cc *clusterCommands) createImported(ctx context.Context, at string, rows []importRow) (done int, err error) {
	to := clusterinfo.Targets{Lookupds: []string{at}}
	for i, r := range rows {
		if r.Channel == "" {
			err = cc.daemons.client.CreateTopic(ctx, to, r.Topic)[0].Err
		} else {
			err = cc.daemons.client.CreateChannel(ctx, to, r.Topic, r.Channel)[0].Err
		}
		if err != nil {
			return i, clusterFailure("create "+r.name(), err)
		}
	}
	return len(rows), nil
}

// durableNames removes the ephemeral and invalid names. The rule for topics and channels is the same.
func durableNames(names []string) []string {
	return slices.DeleteFunc(names, func(name string) bool { return wire.Ephemeral(name) || !wire.ValidTopic(name) })
}

func summarizeImport(rows []importRow) string {
	topics := 0
	for _, r := range rows {
		if r.Channel == "" {
			topics++
		}
	}
	return format.Count(topics, "topic") + " and " + format.Count(len(rows)-topics, "channel")
}

func importSourceFailure(err error) error {
	code := exitUnreachable
	if _, responded := errors.AsType[*clusterinfo.StatusError](err); responded {
		code = exitFailed
	}
	return &failure{code, fmt.Errorf("read the topics and channels to import: %w", err),
		"nothing was changed; each NSQLOOKUPD must be the HTTP address of a running nsqlookupd (default port 4161)"}
}
