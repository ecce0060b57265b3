package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/cli/suggest"
)

func newNSQDCommand(p *program) *cobra.Command {
	return group("nsqd", "Inspect, drain and fail over nsqds",
		&cobra.Command{
			Use: "ls", Short: "List the nsqds with their statistics",
			Example: examples("nsqctl nsqd ls", "nsqctl nsqd ls -o wide"),
			Args:    exactly(),
			RunE:    func(cmd *cobra.Command, _ []string) error { return p.console.show(cmd.Context(), p.nsqdsPage) },
		},
		&cobra.Command{
			Use: "describe NSQD", Short: "Show an nsqd's topics and channels; NSQD is an HTTP address or a host name",
			Example: examples("nsqctl nsqd describe queue1:4151"),
			Args:    exactly("NSQD"), ValidArgsFunction: p.completeNSQDs,
			RunE: func(cmd *cobra.Command, args []string) error {
				return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) { return p.nsqdPage(ctx, args[0]) })
			},
		},
		newDrainCommand(p), newReplicationCommand(p), newFailoverCommand(p), newRemoveCopyCommand(p),
	)
}

// nsqdsPage returns the output of nsqd ls.
func (p *program) nsqdsPage(ctx context.Context) (*render.Page, error) {
	v, err := p.nsqdView(ctx)
	if err != nil {
		return nil, err
	}
	rows := nsqdRows(v)
	if len(rows) == 0 {
		p.console.note("no nsqds")
	}
	text := func(t *render.Writer) { render.Table(t, nsqdColumns, rows) }
	return &render.Page{Value: rows, Text: text, Err: incompleteError(v)}, nil
}

// A nsqdRow is one nsqd.
type nsqdRow struct {
	Node             string   `json:"node"` // HTTP address
	State            string   `json:"state"`
	Error            string   `json:"error,omitempty"`
	AgeSeconds       int64    `json:"age_seconds"` // age of the statistics; -1 if there are none
	Hostname         string   `json:"hostname"`
	BroadcastAddress string   `json:"broadcast_address"`
	TCPPort          int      `json:"tcp_port"`
	HTTPPort         int      `json:"http_port"`
	Version          string   `json:"version"`
	Zone             string   `json:"topology_zone"`
	Region           string   `json:"topology_region"`
	Topics           int      `json:"topics"`
	Channels         int      `json:"channels"`
	Depth            int64    `json:"depth"`
	InFlight         int64    `json:"in_flight_count"`
	Clients          int64    `json:"client_count"`
	Messages         int64    `json:"message_count"`
	Health           string   `json:"health"`
	StartTime        int64    `json:"start_time"`
	DiskFreeBytes    int64    `json:"disk_free_bytes"` // -1: unknown
	RoundTripMS      float64  `json:"round_trip_ms"`
	Lookupds         []string `json:"lookupds"` // nsqlookupds that list this nsqd
}

func nsqdRows(v *clusterinfo.View) []nsqdRow {
	rows := []nsqdRow{}
	for _, n := range v.Nodes {
		rows = append(rows, newNSQDRow(n, v.At))
	}
	return rows
}

func newNSQDRow(n *clusterinfo.Node, at time.Time) nsqdRow {
	r := nsqdRow{
		Node: n.Address, State: string(n.State), AgeSeconds: -1, Hostname: n.Hostname, BroadcastAddress: n.BroadcastAddress,
		TCPPort: n.TCPPort, HTTPPort: n.HTTPPort, Version: n.Version, Zone: n.TopologyZone, Region: n.TopologyRegion,
		Depth: n.Depth, InFlight: n.InFlight, Clients: n.Clients, Messages: n.Messages, DiskFreeBytes: n.DiskFreeBytes,
		RoundTripMS: float64(n.RoundTrip.Microseconds()) / 1000, Lookupds: append([]string{}, n.Lookupds...), Topics: len(n.Topics),
	}
	if n.Err != nil {
		r.Error = n.Err.Error()
	}
	if n.Stats != nil {
		r.AgeSeconds = int64(at.Sub(n.StatsAt).Seconds())
		r.Topics = len(n.Stats.Topics)
		r.Health = n.Stats.Health
		r.StartTime = n.Stats.StartTime
		for _, t := range n.Stats.Topics {
			r.Channels += len(t.Channels)
		}
	}
	return r
}

// daemonState returns the table cell for a daemon's state.
func daemonState(s clusterinfo.State) render.Cell {
	switch s {
	case clusterinfo.Up:
		return render.Cell{Text: string(s), Tone: render.Good}
	case clusterinfo.Down:
		return render.Cell{Text: string(s), Tone: render.Bad}
	}
	return render.Cell{Text: string(s), Tone: render.Warning}
}

func nsqdKnown(r nsqdRow) bool { return r.AgeSeconds >= 0 }

var nsqdColumns = []render.Column[nsqdRow]{
	{Name: "NSQD", Cell: func(r nsqdRow) render.Cell { return render.Cell{Text: r.Node} }},
	{Name: "HOST", Cell: func(r nsqdRow) render.Cell { return render.Cell{Text: format.OrDash(r.Hostname)} }},
	{Name: "STATE", Cell: func(r nsqdRow) render.Cell { return daemonState(clusterinfo.State(r.State)) }},
	{Name: "TOPICS", Right: true, Cell: ifKnown(nsqdKnown, func(r nsqdRow) int64 { return int64(r.Topics) })},
	{Name: "CHANNELS", Right: true, Wide: true, Cell: ifKnown(nsqdKnown, func(r nsqdRow) int64 { return int64(r.Channels) })},
	{Name: "DEPTH", Right: true, Cell: ifKnown(nsqdKnown, func(r nsqdRow) int64 { return r.Depth })},
	{Name: "IN FLIGHT", Right: true, Cell: ifKnown(nsqdKnown, func(r nsqdRow) int64 { return r.InFlight })},
	{Name: "CLIENTS", Right: true, Cell: ifKnown(nsqdKnown, func(r nsqdRow) int64 { return r.Clients })},
	{Name: "MESSAGES", Right: true, Wide: true, Cell: ifKnown(nsqdKnown, func(r nsqdRow) int64 { return r.Messages })},
	{Name: "FREE", Right: true, Cell: func(r nsqdRow) render.Cell {
		if r.DiskFreeBytes == 0 {
			return render.Cell{Text: "none", Tone: render.Bad}
		}
		return render.Cell{Text: format.CompactSize(r.DiskFreeBytes)}
	}},
	{Name: "UPTIME", Right: true, Cell: func(r nsqdRow) render.Cell {
		if r.StartTime <= 0 {
			return render.Cell{Text: "-"}
		}
		return render.Cell{Text: format.CompactDuration(time.Since(time.Unix(r.StartTime, 0)))}
	}},
	{Name: "RTT", Right: true, Wide: true, Cell: func(r nsqdRow) render.Cell {
		return render.Cell{Text: format.CompactMillis(r.RoundTripMS)}
	}},
	{Name: "TCP", Right: true, Wide: true, Cell: func(r nsqdRow) render.Cell { return render.Cell{Text: fmt.Sprint(r.TCPPort)} }},
	{Name: "ZONE", Wide: true, Cell: func(r nsqdRow) render.Cell {
		return render.Cell{Text: format.OrDash(strings.Trim(r.Region+"/"+r.Zone, "/"))}
	}},
	{Name: "NSQLOOKUPDS", Right: true, Wide: true, Cell: func(r nsqdRow) render.Cell {
		return render.Cell{Text: fmt.Sprint(len(r.Lookupds))}
	}},
	{Name: "VERSION", Cell: func(r nsqdRow) render.Cell { return render.Cell{Text: format.OrDash(r.Version)} }},
}

// nsqdView returns the View for the nsqd commands. It queries every nsqlookupd only for the
// output formats that show which of them list an nsqd.
func (p *program) nsqdView(ctx context.Context) (*clusterinfo.View, error) {
	if p.console.output == "table" {
		return p.view(ctx)
	}
	return p.viewAll(ctx)
}

// nsqdPage returns the output of nsqd describe.
func (p *program) nsqdPage(ctx context.Context, name string) (*render.Page, error) {
	v, err := p.nsqdView(ctx)
	if err != nil {
		return nil, err
	}
	n, err := p.findNSQD(ctx, v, name)
	if err != nil {
		return nil, err
	}

	value := struct {
		nsqdRow
		TopicRows   []topicRow   `json:"topic_list"`
		ChannelRows []channelRow `json:"channel_list"`
	}{newNSQDRow(n, v.At), []topicRow{}, []channelRow{}}
	here := v.OnNode(n)
	checked := new(health.Checker).Check(here).Topics
	for i, t := range here.Topics {
		value.TopicRows = append(value.TopicRows, newTopicRow(t, checked[i]))
		for j, c := range t.Channels {
			value.ChannelRows = append(value.ChannelRows, newChannelRow(c, checked[i].Channels[j]))
		}
	}

	pg := &render.Page{Value: value, Rows: value.ChannelRows, Text: func(out *render.Writer) {
		render.Table(out, nsqdColumns, []nsqdRow{value.nsqdRow})
		if value.Error != "" {
			out.Line(render.Bad, "%s", value.Error)
		}
		if len(value.TopicRows) > 0 {
			out.Blank()
			render.Table(out, topicColumns[:len(topicColumns)-1], value.TopicRows)
		}
		if len(value.ChannelRows) > 0 {
			out.Blank()
			render.Table(out, channelColumns[:len(channelColumns)-1], value.ChannelRows)
		}
	}}

	if n.Stale() {
		pg.Err = &failure{exitUnreachable, fmt.Errorf("%s is %s: %w", n.Address, n.State, n.Err), "run nsqctl doctor for details"}
	}
	return pg, nil
}

// findNSQD is like nsqdOf, but name may also be a loopback address of the nsqd.
func (p *program) findNSQD(ctx context.Context, v *clusterinfo.View, name string) (*clusterinfo.Node, error) {
	n, err := nsqdOf(v, name)
	if err == nil || !clusterinfo.Loopback(hostOf(name)) {
		return n, err
	}
	if advertised, unknown := p.daemons.client.Advertised(ctx, name); unknown == nil {
		return nsqdOf(v, advertised)
	}
	return nil, err
}

// nsqdOf returns the nsqd with the HTTP address name, or the only nsqd on the host name.
func nsqdOf(v *clusterinfo.View, name string) (*clusterinfo.Node, error) {
	if n := v.Node(name); n != nil {
		return n, nil
	}

	var addresses []string
	var found []*clusterinfo.Node
	for _, n := range v.Nodes {
		addresses = append(addresses, n.Address)
		if n.Hostname == name || n.BroadcastAddress == name {
			found = append(found, n)
		}
	}

	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return nil, &failure{exitFailed, fmt.Errorf("there are %d nsqds at %s", len(found), name),
			"specify the nsqd by its HTTP address; nsqctl nsqd ls lists the addresses"}
	}

	f := &failure{exitFailed, fmt.Errorf("there is no nsqd %q", name), ""}
	if len(addresses) > 0 {
		f.hint = "see nsqctl nsqd ls"
		if near := suggest.Nearest(name, addresses); near != "" {
			f.hint = "did you mean " + near + "?"
		}
	}
	return nil, f
}

// drainOptions are the flags of nsqd drain.
type drainOptions struct {
	yes, dry, wait, handOver, scaledIn bool
}

func newDrainCommand(p *program) *cobra.Command {
	var o drainOptions
	cmd := &cobra.Command{
		Use: "drain NSQD", Short: "Drain an nsqd: reject new messages and exit when its consumers have finished",
		Example: examples("nsqctl nsqd drain queue1:4151 --wait", "nsqctl nsqd drain queue1:4151 --hand-over --yes"),
		Long: "Shuts an nsqd down gracefully. The nsqd deregisters, rejects new messages, lets\n" +
			"its consumers finish the in-flight and queued messages, and exits. Messages that\n" +
			"have no consumer stay on its disk. A drain cannot be cancelled; restart the nsqd\n" +
			"to use it again.",
		Args: exactly("NSQD"), ValidArgsFunction: p.completeNSQDs,
		RunE: func(cmd *cobra.Command, args []string) error { return p.drainNSQD(cmd.Context(), args[0], o) },
	}

	addConfirmFlags(cmd, &o.yes, &o.dry)
	cmd.Flags().BoolVar(&o.handOver, "hand-over", false,
		"hand the remaining messages over to the replica; use this if the nsqd will not return")
	cmd.Flags().BoolVar(&o.wait, "wait", false,
		"wait until the nsqd has exited; with --hand-over, fail unless a replica has taken over its messages")
	cmd.Flags().BoolVar(&o.scaledIn, "if-scaled-in", false,
		"for the preStop hook of a StatefulSet pod: after 5s, drain and wait for the exit if a scale-down removes this pod, "+
			"otherwise wait for pending replication; NSQD must be an HTTP address")
	return cmd
}

func (p *program) drainNSQD(ctx context.Context, name string, o drainOptions) error {
	drain := p.daemons.client.Drain
	if o.handOver {
		drain = p.daemons.client.HandOver
	}
	if o.scaledIn {
		return p.preStop(ctx, name, drain)
	}

	v, err := p.view(ctx)
	if err != nil {
		return err
	}
	n, err := p.findNSQD(ctx, v, name)
	if err != nil {
		return err
	}

	plan := fmt.Sprintf("Drain %s? It has %s, %s in flight, %s.",
		n.Address, format.Count(int(n.Unfinished()), "message"), format.Integer(n.InFlight), format.Count(int(n.Clients), "consumer"))
	if pending := n.PendingDeadLetters(); pending > 0 {
		plan += fmt.Sprintf(" This includes %s, which a drain does not deliver.", format.Count(int(pending), "pending dead letter"))
	}
	if o.handOver {
		for _, warning := range v.HandOverWarnings(n) {
			p.console.note("warning: %s", warning)
		}
	}

	if o.dry {
		if err := p.daemons.client.MayDrain(ctx, n.Address); err != nil {
			return drainFailure(err)
		}
		p.console.note("%s", plan)
		p.console.note("nothing was changed (--dry-run)")
		return nil
	}

	if err := p.console.confirm(ctx, o.yes, plan); err != nil {
		return err
	}
	if err := drain(ctx, n.Address); err != nil {
		return drainFailure(err)
	}
	p.audit.record(ctx, targets(v), cluster.Event{Action: "drain_nsqd", Node: n.Address}, "began to drain nsqd "+n.Address)
	p.console.note("%s is draining", n.Address)

	if !o.wait {
		return nil
	}
	left, err := p.awaitDrained(ctx, n.Address, n.Unfinished())
	switch {
	case err != nil:
		return err
	case o.handOver:
		return p.confirmHandOver(ctx, n, left)
	case left > 0:
		p.console.note("%s had %s at its last response; keep its disk until nsqctl status shows that none are left",
			n.Address, format.Count(left, "message"))
	}
	return nil
}

const needsAdminRole = "use a --tls-cert or --nsqd-token that has the role admin in the nsqd's --auth-file"

func drainFailure(err error) error {
	f := &failure{exitFailed, fmt.Errorf("drain: %w", err), ""}
	var status *clusterinfo.StatusError
	switch {
	case errors.Is(err, clusterinfo.ErrUnknownOutcome):
		f.hint = "run nsqctl nsqd ls to see whether the nsqd is draining"
	case notReached(err):
		f.code = exitUnreachable
	case errors.As(err, &status) && strings.HasPrefix(status.Text, "NO_COPIES"):
		f.hint = "--hand-over requires an nsqd that runs with --copies=2; " +
			"without --hand-over, the nsqd drains and keeps the remaining messages on disk"
	case clusterinfo.DeniedRole(err):
		f.hint = needsAdminRole
	case errors.As(err, &status) && status.Status == 403:
		f.hint = needsListedHost
	case errors.As(err, &status):
		f.hint = "upstream nsqd cannot drain: stop publishing to it, wait until nsqctl nsqd ls shows depth 0, then stop it"
	}
	return f
}

// awaitDrained waits until the nsqd at address stops accepting connections, and reports its
// remaining messages meanwhile. It returns the nsqd's last message count, or unfinished if there was none.
func (p *program) awaitDrained(ctx context.Context, address string, unfinished int64) (int64, error) {
	for last := int64(-1); ; {
		stats, err := p.daemons.client.Stats(ctx, address, clusterinfo.StatsFilter{})
		if notReached(err) {
			p.console.note("%s has exited", address)
			return unfinished, nil
		}

		if err == nil {
			unfinished = stats.Left()
			left := int64(0)
			for _, t := range stats.Topics {
				for _, c := range t.Channels {
					left += c.Unfinished()
				}
			}
			if left != last {
				p.console.note("%s: %s left in channels", address, format.Count(int(left), "message"))
			}
			last = left
		}

		select {
		case <-ctx.Done():
			return unfinished, fmt.Errorf("wait for %s to exit: %w", address, ctx.Err())
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// completeNSQDs provides shell completion of nsqd addresses.
func (p *program) completeNSQDs(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return p.complete(cmd, func(ctx context.Context) []string {
		if len(args) > 0 {
			return nil
		}
		producers, _ := p.daemons.client.Producers(ctx, p.daemons.lookupds)
		var addresses []string
		for _, n := range producers {
			addresses = append(addresses, n.HTTPAddress())
		}
		return addresses
	})
}

// maxConcurrent is the maximum number of concurrent calls in forEachConcurrently.
const maxConcurrent = 16

// forEachConcurrently calls f for 0 to n-1, up to maxConcurrent at a time, and waits for all calls to return.
func forEachConcurrently(n int, f func(i int)) {
	var wg sync.WaitGroup
	turns := make(chan struct{}, maxConcurrent)
	for i := range n {
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			f(i)
		})
	}
	wg.Wait()
}
