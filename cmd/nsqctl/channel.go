package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/wire"
)

func newChannelCommand(p *program) *cobra.Command {
	return group("channel", "List, describe, create, pause, empty and delete channels",
		newChannelListCommand(p),
		&cobra.Command{
			Use: "describe TOPIC CHANNEL", Short: "Show a channel's statistics on each nsqd, and its consumers",
			Example: examples("nsqctl channel describe orders billing"),
			Args:    exactly("TOPIC", "CHANNEL"), ValidArgsFunction: p.completeChannels,
			RunE: func(cmd *cobra.Command, args []string) error {
				return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) {
					return p.channelPage(ctx, args[0], args[1])
				})
			},
		},
		&cobra.Command{
			Use: "create TOPIC CHANNEL...", Short: "Create channels, and their topic if it does not exist",
			Example: examples("nsqctl channel create orders billing audit"),
			Long: "Creates channels on the nsqlookupds and on the nsqds that have the topic. The\n" +
				"topic is created if it does not exist. Each channel receives the messages that\n" +
				"are published from then on.",
			Args: func(cmd *cobra.Command, args []string) error {
				if len(args) < 2 {
					return between(2, "TOPIC", "CHANNEL")(cmd, args)
				}
				return nil
			},
			RunE: func(cmd *cobra.Command, args []string) error {
				return p.createChannels(cmd.Context(), args[0], args[1:])
			},
		},
		newChannelActionCommand(p, pauseAction),
		newChannelActionCommand(p, unpauseAction),
		newChannelActionCommand(p, emptyAction),
		newChannelActionCommand(p, deleteAction),
	)
}

func newChannelListCommand(p *program) *cobra.Command {
	var match pattern
	cmd := &cobra.Command{
		Use: "ls [TOPIC]", Short: "List channels with their statistics summed over all nsqds",
		Example: examples("nsqctl channel ls", "nsqctl channel ls orders -o wide"),
		Args:    between(0, "TOPIC"), ValidArgsFunction: p.completeTopics,
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) {
				return p.channelsPage(ctx, &match, args)
			})
		},
	}

	cmd.Flags().Var(&match, "match", "list only channels whose whole name matches this regular `expression`")
	return cmd
}

// channelsPage returns the output of channel ls. args is empty, or holds the only topic to list.
func (p *program) channelsPage(ctx context.Context, match *pattern, args []string) (*render.Page, error) {
	v, err := p.channelView(ctx, args...)
	if err != nil {
		return nil, err
	}
	if len(args) > 0 {
		if _, err := topicOf(v, args[0]); err != nil {
			return nil, err
		}
	}

	rows := []channelRow{}
	checked := p.health.checker.Check(v).Topics
	for i, t := range v.Topics {
		for j, c := range t.Channels {
			if match.ok(c.Name) && (len(args) == 0 || t.Name == args[0]) {
				rows = append(rows, newChannelRow(c, checked[i].Channels[j]))
			}
		}
	}
	if len(rows) == 0 {
		p.console.note("no channels")
	}
	text := func(t *render.Writer) { render.Table(t, channelColumns, rows) }
	return &render.Page{Value: rows, Text: text, Err: incompleteError(v)}, nil
}

// A channelRow holds a channel's statistics summed over all nsqds. The JSON names match nsqd's
// /stats.
type channelRow struct {
	Topic        string `json:"topic_name"`
	Channel      string `json:"channel_name"`
	State        string `json:"state"` // ok, paused, partly paused, inactive
	Depth        int64  `json:"depth"`
	MemoryDepth  int64  `json:"memory_depth"`
	BackendDepth int64  `json:"backend_depth"`
	InFlight     int64  `json:"in_flight_count"`
	Deferred     int64  `json:"deferred_count"`
	Requeued     int64  `json:"requeue_count"`
	TimedOut     int64  `json:"timeout_count"`
	Messages     int64  `json:"message_count"`
	Finished     int64  `json:"finish_count"`
	Clients      int64  `json:"client_count"`
	Nodes        int    `json:"nodes"`
	StaleNodes   int    `json:"stale_nodes"`
	Condition    string `json:"condition"` // see topicRow.Condition

	DelaySeconds int64 `json:"delay_seconds"` // how long the oldest unfinished message has been due
	DelayKnown   bool  `json:"delay_known"`   // if false, DelaySeconds is only a lower bound

	pausedInRegistry bool // unexported to keep the CSV columns stable
}

func newChannelRow(c *clusterinfo.Channel, checked health.Channel) channelRow {
	r := channelRow{
		Topic: c.Topic, Channel: c.Name, State: pauseState(c.PausedOn, len(c.Nodes)),
		Depth: c.Depth, MemoryDepth: c.MemoryDepth, BackendDepth: c.BackendDepth, InFlight: c.InFlight, Deferred: c.Deferred,
		Requeued: c.Requeued, TimedOut: c.TimedOut, Messages: c.MessageCount, Finished: c.Finished, Clients: c.Clients,
		Nodes: len(c.Nodes), StaleNodes: c.StaleNodes, pausedInRegistry: c.PausedInRegistry,
		DelaySeconds: int64(c.Delay() / time.Second), DelayKnown: delayKnown(c),
	}
	r.Condition = condition(r.State, checked.State)
	return r
}

// delayKnown reports whether the delay of c is measured on every nsqd that may hold its messages.
// Upstream nsqd does not measure it.
func delayKnown(c *clusterinfo.Channel) bool {
	return c.Backlog().Known && !slices.ContainsFunc(c.Nodes, func(on *clusterinfo.ChannelOnNode) bool {
		return !on.Node.Measures() && (on.Node.Stats == nil || on.Stats.Depth+on.Stats.InFlightCount+on.Stats.DeferredCount > 0)
	})
}

// delayText formats the delay, such as "4m10s" or "at least 4m10s". It returns "" if nothing is known.
func (r channelRow) delayText() string {
	text := "0s"
	if r.DelaySeconds > 0 {
		text = format.CompactDuration(time.Duration(r.DelaySeconds) * time.Second)
	}
	switch {
	case r.DelayKnown:
		return text
	case r.DelaySeconds > 0:
		return "at least " + text
	}
	return ""
}

var channelColumns = []render.Column[channelRow]{
	{Name: "TOPIC", Cell: func(r channelRow) render.Cell { return render.Cell{Text: r.Topic} }},
	{Name: "CHANNEL", Cell: func(r channelRow) render.Cell { return render.Cell{Text: r.Channel} }},
	{Name: "STATE", Cell: func(r channelRow) render.Cell { return conditionCell(r.Condition, r.State, r.pausedInRegistry) }},
	{Name: "DEPTH", Right: true, Cell: number(func(r channelRow) int64 { return r.Depth })},
	{Name: "MEMORY", Right: true, Wide: true, Cell: number(func(r channelRow) int64 { return r.MemoryDepth })},
	{Name: "ON DISK", Right: true, Wide: true, Cell: number(func(r channelRow) int64 { return r.BackendDepth })},
	{Name: "IN FLIGHT", Right: true, Cell: number(func(r channelRow) int64 { return r.InFlight })},
	{Name: "DEFERRED", Right: true, Cell: number(func(r channelRow) int64 { return r.Deferred })},
	{Name: "REQUEUED", Right: true, Cell: number(func(r channelRow) int64 { return r.Requeued })},
	{Name: "TIMED OUT", Right: true, Cell: number(func(r channelRow) int64 { return r.TimedOut })},
	{Name: "MESSAGES", Right: true, Cell: number(func(r channelRow) int64 { return r.Messages })},
	{Name: "FINISHED", Right: true, Wide: true, Cell: number(func(r channelRow) int64 { return r.Finished })},
	{Name: "CLIENTS", Right: true, Cell: func(r channelRow) render.Cell {
		if r.Clients == 0 && r.Depth > 0 {
			return render.Cell{Text: "0", Tone: render.Warning}
		}
		return render.Cell{Text: format.Integer(r.Clients)}
	}},
	{Name: "DELAY", Right: true, Wide: true, Cell: func(r channelRow) render.Cell {
		return render.Cell{Text: format.OrDash(r.delayText())}
	}},
	{Name: "NSQDS", Cell: func(r channelRow) render.Cell { return nsqdsCell(r.Nodes, r.StaleNodes) }},
}

// A channelNSQDRow is a channel on one nsqd.
type channelNSQDRow struct {
	Node         string `json:"node"`
	State        string `json:"state"` // of the nsqd
	Paused       bool   `json:"paused"`
	Depth        int64  `json:"depth"`
	BackendDepth int64  `json:"backend_depth"`
	InFlight     int64  `json:"in_flight_count"`
	Deferred     int64  `json:"deferred_count"`
	Requeued     int64  `json:"requeue_count"`
	TimedOut     int64  `json:"timeout_count"`
	Messages     int64  `json:"message_count"`
	Clients      int64  `json:"client_count"`
	Known        bool   `json:"known"` // whether statistics from the nsqd are available
}

func newChannelNSQDRow(n *clusterinfo.ChannelOnNode) channelNSQDRow {
	r := channelNSQDRow{Node: n.Node.Address, State: string(n.Node.State)}
	if s := n.Stats; n.Node.Stats != nil {
		r.Known = true
		r.Paused = s.Paused
		r.Depth = s.Depth
		r.BackendDepth = s.BackendDepth
		r.InFlight = s.InFlightCount
		r.Deferred = s.DeferredCount
		r.Requeued = s.RequeueCount
		r.TimedOut = s.TimeoutCount
		r.Messages = s.MessageCount
		r.Clients = s.ClientCount
	}
	return r
}

func channelNSQDKnown(r channelNSQDRow) bool { return r.Known }

var channelNSQDColumns = []render.Column[channelNSQDRow]{
	{Name: "NSQD", Cell: func(r channelNSQDRow) render.Cell { return render.Cell{Text: r.Node} }},
	{Name: "STATE", Cell: func(r channelNSQDRow) render.Cell { return daemonState(clusterinfo.State(r.State)) }},
	{Name: "PAUSED", Cell: func(r channelNSQDRow) render.Cell { return pausedCell(r.Paused) }},
	{Name: "DEPTH", Right: true, Cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Depth })},
	{Name: "ON DISK", Right: true, Wide: true, Cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.BackendDepth })},
	{Name: "IN FLIGHT", Right: true, Cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.InFlight })},
	{Name: "DEFERRED", Right: true, Cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Deferred })},
	{Name: "REQUEUED", Right: true, Minor: true, Cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Requeued })},
	{Name: "TIMED OUT", Right: true, Cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.TimedOut })},
	{Name: "MESSAGES", Right: true, Minor: true, Cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Messages })},
	{Name: "CLIENTS", Right: true, Minor: true, Cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Clients })},
}

// A clientRow is a consumer of a channel on one nsqd.
type clientRow struct {
	Topic     string   `json:"topic_name"`
	Channel   string   `json:"channel_name"`
	Node      string   `json:"node"`
	Client    string   `json:"client_id"`
	Hostname  string   `json:"hostname"`
	Remote    string   `json:"remote_address"`
	UserAgent string   `json:"user_agent"`
	Ready     int64    `json:"ready_count"`
	InFlight  int64    `json:"in_flight_count"`
	Finished  int64    `json:"finish_count"`
	Requeued  int64    `json:"requeue_count"`
	Messages  int64    `json:"message_count"`
	Connected int64    `json:"connect_ts"`
	Traits    []string `json:"traits"`

	// Both are null if the nsqd does not report them.
	FinishRate *float64 `json:"finished_per_second"`
	Oldest     *float64 `json:"oldest_in_flight_seconds"`
}

func newClientRow(topic, channel, nsqd string, c *clusterinfo.ClientStats) clientRow {
	r := clientRow{
		Topic: topic, Channel: channel, Node: nsqd,
		Client: c.ClientID, Hostname: c.Hostname, Remote: c.RemoteAddress, UserAgent: c.UserAgent,
		Ready: c.ReadyCount, InFlight: c.InFlightCount, Finished: c.FinishCount, Requeued: c.RequeueCount, Messages: c.MessageCount,
		Connected: c.ConnectTime, Traits: []string{}, FinishRate: c.FinishRate, Oldest: c.OldestInFlight,
	}
	for _, trait := range []struct {
		has  bool
		name string
	}{{c.TLS, "tls"}, {c.Deflate, "deflate"}, {c.Snappy, "snappy"}, {c.Authed, "authed"}} {
		if trait.has {
			r.Traits = append(r.Traits, trait.name)
		}
	}
	if c.SampleRate > 0 {
		r.Traits = append(r.Traits, fmt.Sprintf("sample=%d%%", c.SampleRate))
	}
	if c.TopologyZone != "" {
		r.Traits = append(r.Traits, "zone="+c.TopologyZone)
	}
	return r
}

var clientColumns = []render.Column[clientRow]{
	{Name: "CLIENT", Cell: func(r clientRow) render.Cell { return render.Cell{Text: format.OrDash(r.Client)} }},
	{Name: "HOST", Wide: true, Cell: func(r clientRow) render.Cell { return render.Cell{Text: format.OrDash(r.Hostname)} }},
	{Name: "REMOTE", Cell: func(r clientRow) render.Cell { return render.Cell{Text: format.OrDash(r.Remote)} }},
	{Name: "NSQD", Minor: true, Cell: func(r clientRow) render.Cell { return render.Cell{Text: r.Node} }},
	{Name: "RDY", Right: true, Minor: true, Cell: number(func(r clientRow) int64 { return r.Ready })},
	{Name: "IN FLIGHT", Right: true, Cell: number(func(r clientRow) int64 { return r.InFlight })},
	{Name: "OLDEST", Right: true, Cell: func(r clientRow) render.Cell { return ifMeasured(r.Oldest, secondsText) }},
	{Name: "FIN/S", Right: true, Cell: func(r clientRow) render.Cell { return ifMeasured(r.FinishRate, rateText) }},
	{Name: "FINISHED", Right: true, Minor: true, Cell: number(func(r clientRow) int64 { return r.Finished })},
	{Name: "REQUEUED", Right: true, Minor: true, Cell: number(func(r clientRow) int64 { return r.Requeued })},
	{Name: "MESSAGES", Right: true, Wide: true, Cell: number(func(r clientRow) int64 { return r.Messages })},
	{Name: "CONNECTED", Right: true, Minor: true, Cell: func(r clientRow) render.Cell {
		return render.Cell{Text: format.CompactDuration(time.Since(time.Unix(r.Connected, 0)))}
	}},
	{Name: "TRAITS", Wide: true, Cell: func(r clientRow) render.Cell {
		return render.Cell{Text: format.OrDash(strings.Join(r.Traits, " "))}
	}},
	{Name: "USER AGENT", Wide: true, Cell: func(r clientRow) render.Cell { return render.Cell{Text: format.OrDash(r.UserAgent)} }},
}

// channelPage returns the output of channel describe.
func (p *program) channelPage(ctx context.Context, topic, name string) (*render.Page, error) {
	v, err := p.channelView(ctx, topic)
	if err != nil {
		return nil, err
	}
	c, err := channelOf(v, topic, name)
	if err != nil {
		return nil, err
	}
	t := v.Topic(topic)
	checked := p.health.topicHealth(v, t).Channels[slices.Index(t.Channels, c)]
	value := struct {
		channelRow
		Nodes   []channelNSQDRow `json:"nodes"`
		Clients []clientRow      `json:"clients"`

		PausedInRegistry bool  `json:"paused_in_registry,omitempty"`
		Pending          int64 `json:"pending_dead_letters,omitempty"`
	}{newChannelRow(c, checked), []channelNSQDRow{}, []clientRow{}, c.PausedInRegistry, clusterinfo.PendingDeadLetters(c.Policy)}
	var nsqds []*clusterinfo.Node
	for _, n := range c.Nodes {
		value.Nodes = append(value.Nodes, newChannelNSQDRow(n))
		nsqds = append(nsqds, n.Node)
	}
	value.Clients = append(value.Clients,
		p.daemons.clients(ctx, nsqds, clusterinfo.StatsFilter{Topic: topic, Channel: name, Clients: true})...)
	return &render.Page{Value: value, Rows: value.Nodes, Err: incompleteError(v), Text: func(out *render.Writer) {
		out.Line(render.Heading, "Channel %s of %s: %s, depth %s, %s in flight, %s",
			c.Name, c.Topic, value.Condition,
			format.Integer(c.Depth), format.Integer(c.InFlight), format.Count(int(c.Clients), "consumer"))
		if delay := value.delayText(); delay != "" {
			out.Line(render.Plain, "Delay: %s (how long the oldest unfinished message has been due)", delay)
		}
		if c.Inactive() && t.StaleNodes == 0 {
			out.Line(render.Plain, "Only the registry has it. %s", health.RegistryOnly(c, v.At))
		}
		writeRegistryPause(out, v, c.PausedInRegistry, c.Paused)
		writeAppliedPolicy(out, c.Policy)
		if c.Policy != nil {
			writePendingDeadLetters(out, c.Topic+"/"+c.Name, c.Policy.Pending, c.Policy.Blocked)
		}
		out.Blank()
		if len(value.Nodes) > 0 {
			render.Table(out, channelNSQDColumns, value.Nodes)
			out.Blank()
		}
		writeClients(out, value.Clients)
	}}, nil
}

// writeClients writes the table of a channel's consumers.
func writeClients(out *render.Writer, clients []clientRow) {
	if len(clients) == 0 {
		out.Line(render.Faint, "no consumers")
		return
	}
	render.Table(out, clientColumns, clients)
	out.Blank()
	out.Prose(render.Faint, "", "OLDEST is the age of the consumer's oldest message in flight.")
	if slices.ContainsFunc(clients, func(c clientRow) bool { return c.FinishRate == nil }) {
		out.Prose(render.Faint, "", "Upstream nsqd and nsqraft before 0.13.0 do not report OLDEST and FIN/S.")
	}
}

// clients returns the consumers that match f on the reachable nsqds.
func (dc *daemonClient) clients(ctx context.Context, nsqds []*clusterinfo.Node, f clusterinfo.StatsFilter) []clientRow {
	rows := make([][]clientRow, len(nsqds))
	forEachConcurrently(len(nsqds), func(i int) {
		n := nsqds[i]
		if n.Stale() {
			return
		}
		stats, err := dc.client.Stats(ctx, n.Address, f)
		if err != nil {
			return // the View already reports unreachable nsqds
		}
		for _, t := range stats.Topics {
			for _, c := range t.Channels {
				for _, client := range c.Clients {
					rows[i] = append(rows[i], newClientRow(t.Name, c.Name, n.Address, client))
				}
			}
		}
	})
	return slices.Concat(rows...)
}

// channelOf returns the named channel. If it does not exist, the error suggests a similar
// name.
func channelOf(v *clusterinfo.View, topic, name string) (*clusterinfo.Channel, error) {
	t, err := topicOf(v, topic)
	if err != nil {
		return nil, err
	}
	if c := t.Channel(name); c != nil {
		return c, nil
	}
	var names []string
	for _, c := range t.Channels {
		names = append(names, c.Name)
	}
	return nil, notFoundError("channel of "+topic, name, names)
}

func (p *program) createChannels(ctx context.Context, topic string, names []string) error {
	if !wire.ValidTopic(topic) {
		return invalidName("topic", topic)
	}
	for _, name := range names {
		if !wire.ValidChannel(name) {
			return invalidName("channel", name)
		}
	}
	v, err := p.view(ctx)
	if err != nil {
		return err
	}
	var actions []clusterinfo.Action
	for _, name := range names {
		actions = append(actions, clusterinfo.Action{Verb: clusterinfo.Create, Topic: topic, Channel: name})
	}
	plans := p.daemons.client.Plan(ctx, v, actions...)
	for _, plan := range plans {
		v.AddCreators(plan)
	}
	return p.applyPlans(ctx, v, plans)
}

// completeChannels provides shell completion: a topic first, then that topic's channels.
func (p *program) completeChannels(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return p.completeTopics(cmd, args, word)
	}
	return p.complete(cmd, func(ctx context.Context) []string {
		names, _ := p.daemons.client.Channels(ctx, p.daemons.lookupds, args[0])
		return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(args[1:], name) })
	})
}
