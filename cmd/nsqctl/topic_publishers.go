package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/ctxtime"
)

// publishersInterval is the time over which the rates of publishers are measured.
const publishersInterval = 2 * time.Second

func newTopicPublishersCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use: "publishers TOPIC", Short: "List a topic's publishers with their rates",
		Example: examples("nsqctl topic publishers orders"),
		Long: "Lists the TCP connections that have published to TOPIC, with their rates over\n" +
			"two seconds, the highest first. nsqd does not track HTTP publishers: one row for\n" +
			"each nsqd sums them with closed connections and arriving dead letters.",
		Args: exactly("TOPIC"), ValidArgsFunction: p.completeOneTopic,
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) { return p.publishersPage(ctx, args[0]) })
		},
	}
}

// A publisherRow is a clusterinfo.Publisher. Without a client, only Node and Rate are set.
type publisherRow struct {
	Node      string  `json:"node"`
	Client    string  `json:"client_id"`
	Hostname  string  `json:"hostname"`
	Remote    string  `json:"remote_address"`
	UserAgent string  `json:"user_agent"`
	Messages  int64   `json:"message_count"`
	Connected int64   `json:"connect_ts"`
	Rate      float64 `json:"published_per_second"` // -1: unknown
}

func newPublisherRow(p clusterinfo.Publisher) publisherRow {
	r := publisherRow{Node: p.NSQD, Messages: p.Messages, Rate: -1}
	if c := p.Client; c != nil {
		r.Client = c.ClientID
		r.Hostname = c.Hostname
		r.Remote = c.RemoteAddress
		r.UserAgent = c.UserAgent
		r.Connected = c.ConnectTime
	}
	if !math.IsNaN(p.PerSecond) {
		r.Rate = p.PerSecond
	}
	return r
}

func (r publisherRow) hasClient() bool { return r.Messages > 0 }

var publisherColumns = []render.Column[publisherRow]{
	{Name: "CLIENT", Cell: func(r publisherRow) render.Cell {
		if !r.hasClient() {
			return render.Cell{Text: "(" + clusterinfo.UnattributedPublishers + ")"}
		}
		return render.Cell{Text: format.OrDash(r.Client)}
	}},
	{Name: "HOST", Cell: func(r publisherRow) render.Cell { return render.Cell{Text: format.OrDash(r.Hostname)} }},
	{Name: "REMOTE", Cell: func(r publisherRow) render.Cell { return render.Cell{Text: format.OrDash(r.Remote)} }},
	{Name: "NSQD", Cell: func(r publisherRow) render.Cell { return render.Cell{Text: r.Node} }},
	{Name: "PUBLISHED/S", Right: true, Cell: func(r publisherRow) render.Cell {
		if r.Rate < 0 {
			return render.Cell{Text: "-"}
		}
		return render.Cell{Text: format.Rate(r.Rate)}
	}},
	{Name: "MESSAGES", Right: true, Cell: ifKnown(publisherRow.hasClient, func(r publisherRow) int64 { return r.Messages })},
	{Name: "USER AGENT", Wide: true, Cell: func(r publisherRow) render.Cell { return render.Cell{Text: format.OrDash(r.UserAgent)} }},
}

// publishersPage returns the output of topic publishers.
func (p *program) publishersPage(ctx context.Context, topic string) (*render.Page, error) {
	v, err := p.view(ctx)
	if err != nil {
		return nil, err
	}
	t, err := topicOf(v, topic)
	if err != nil {
		return nil, err
	}

	before := p.daemons.sampleClients(ctx, t)
	if !ctxtime.Sleep(ctx, publishersInterval) {
		return nil, errInterrupted
	}

	incomplete := incompleteError(v)
	var publishers []clusterinfo.Publisher
	for i, now := range p.daemons.sampleClients(ctx, t) {
		if now.err != nil {
			incomplete = cmp.Or(incomplete, error(&failure{exitPartial, fmt.Errorf("the output is incomplete: %w", now.err),
				"run nsqctl doctor to diagnose this nsqd"}))
		} else if now.stats != nil {
			elapsed := now.at.Sub(before[i].at)
			publishers = append(publishers, clusterinfo.Publishers(t.Nodes[i].Node.Address, topic, before[i].stats, now.stats, elapsed)...)
		}
	}
	clusterinfo.SortPublishers(publishers)

	rows := []publisherRow{}
	for _, one := range publishers {
		rows = append(rows, newPublisherRow(one))
	}
	if !slices.ContainsFunc(rows, publisherRow.hasClient) {
		p.console.note("no open TCP connection has published to %s", topic)
	}
	return &render.Page{Value: rows, Err: incomplete, Text: func(out *render.Writer) { render.Table(out, publisherColumns, rows) }}, nil
}

// A clientSample is one response of an nsqd. It is zero if the nsqd is known to be unreachable.
type clientSample struct {
	stats *clusterinfo.NodeStats
	at    time.Time
	err   error
}

// sampleClients reads the statistics of t, with clients. The result is parallel to t.Nodes.
func (dc *daemonClient) sampleClients(ctx context.Context, t *clusterinfo.Topic) []clientSample {
	samples := make([]clientSample, len(t.Nodes))
	forEachConcurrently(len(samples), func(i int) {
		if n := t.Nodes[i].Node; !n.Stale() {
			stats, err := dc.client.Stats(ctx, n.Address, clusterinfo.StatsFilter{Topic: t.Name, Clients: true})
			samples[i] = clientSample{stats, time.Now(), err}
		}
	})
	return samples
}
