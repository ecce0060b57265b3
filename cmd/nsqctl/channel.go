package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/judge"
	"nsqraft/internal/wire"
)

func newChannelCommand(p *program) *cobra.Command {
	return group("channel", "List, describe, create, pause, empty and delete channels",
		newChannelListCommand(p),
		&cobra.Command{
			Use: "describe TOPIC CHANNEL", Short: "Show a channel's statistics on each nsqd, and its consumers",
			Example: examples("nsqctl channel describe orders billing"),
			Args:    exactly("TOPIC", "CHANNEL"), ValidArgsFunction: p.completeChannels,
			RunE: func(cmd *cobra.Command, args []string) error {
				return p.show(cmd.Context(), func(ctx context.Context) (*page, error) { return p.channelPage(ctx, args[0], args[1]) })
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
		Use: "ls [TOPIC]", Aliases: []string{"list"}, Short: "List channels with their statistics summed over all nsqds",
		Example: examples("nsqctl channel ls", "nsqctl channel ls orders -o wide"),
		Args:    between(0, "TOPIC"), ValidArgsFunction: p.completeTopics,
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.show(cmd.Context(), func(ctx context.Context) (*page, error) {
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
				judged := p.judge.Look(v).Topics
				for i, t := range v.Topics {
					for j, c := range t.Channels {
						if match.ok(c.Name) && (len(args) == 0 || t.Name == args[0]) {
							rows = append(rows, newChannelRow(c, judged[i].Channels[j]))
						}
					}
				}
				if len(rows) == 0 {
					p.note("no channels")
				}
				return &page{value: rows, text: func(t *text) { writeTable(t, channelColumns, rows) }, err: missing(v)}, nil
			})
		},
	}
	cmd.Flags().Var(&match, "match", "list only channels whose whole name matches this regular `expression`")
	return cmd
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

	pausedInRegistry bool // unexported to keep the CSV columns stable
}

func newChannelRow(c *clusterinfo.Channel, judged judge.Channel) channelRow {
	r := channelRow{
		Topic: c.Topic, Channel: c.Name, State: pauseState(c.PausedOn, len(c.Nodes)),
		Depth: c.Depth, MemoryDepth: c.MemoryDepth, BackendDepth: c.BackendDepth, InFlight: c.InFlight, Deferred: c.Deferred,
		Requeued: c.Requeued, TimedOut: c.TimedOut, Messages: c.MessageCount, Finished: c.Finished, Clients: c.Clients,
		Nodes: len(c.Nodes), StaleNodes: c.StaleNodes, pausedInRegistry: c.PausedInRegistry,
	}
	r.Condition = condition(r.State, judged.State)
	return r
}

var channelColumns = []column[channelRow]{
	{name: "TOPIC", cell: func(r channelRow) cell { return cell{text: r.Topic} }},
	{name: "CHANNEL", cell: func(r channelRow) cell { return cell{text: r.Channel} }},
	{name: "STATE", cell: func(r channelRow) cell { return conditionCell(r.Condition, r.State, r.pausedInRegistry) }},
	{name: "DEPTH", right: true, cell: number(func(r channelRow) int64 { return r.Depth })},
	{name: "MEMORY", right: true, wide: true, cell: number(func(r channelRow) int64 { return r.MemoryDepth })},
	{name: "ON DISK", right: true, wide: true, cell: number(func(r channelRow) int64 { return r.BackendDepth })},
	{name: "IN FLIGHT", right: true, cell: number(func(r channelRow) int64 { return r.InFlight })},
	{name: "DEFERRED", right: true, cell: number(func(r channelRow) int64 { return r.Deferred })},
	{name: "REQUEUED", right: true, cell: number(func(r channelRow) int64 { return r.Requeued })},
	{name: "TIMED OUT", right: true, cell: number(func(r channelRow) int64 { return r.TimedOut })},
	{name: "MESSAGES", right: true, cell: number(func(r channelRow) int64 { return r.Messages })},
	{name: "FINISHED", right: true, wide: true, cell: number(func(r channelRow) int64 { return r.Finished })},
	{name: "CLIENTS", right: true, cell: func(r channelRow) cell {
		if r.Clients == 0 && r.Depth > 0 {
			return cell{"0", warning}
		}
		return cell{text: count(r.Clients)}
	}},
	{name: "NSQDS", cell: func(r channelRow) cell { return nsqdsCell(r.Nodes, r.StaleNodes) }},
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
		r.Known, r.Paused, r.Depth, r.BackendDepth = true, s.Paused, s.Depth, s.BackendDepth
		r.InFlight, r.Deferred, r.Requeued, r.TimedOut = s.InFlightCount, s.DeferredCount, s.RequeueCount, s.TimeoutCount
		r.Messages, r.Clients = s.MessageCount, s.ClientCount
	}
	return r
}

func channelNSQDKnown(r channelNSQDRow) bool { return r.Known }

var channelNSQDColumns = []column[channelNSQDRow]{
	{name: "NSQD", cell: func(r channelNSQDRow) cell { return cell{text: r.Node} }},
	{name: "STATE", cell: func(r channelNSQDRow) cell { return daemonState(clusterinfo.State(r.State)) }},
	{name: "PAUSED", cell: func(r channelNSQDRow) cell { return pausedCell(r.Paused) }},
	{name: "DEPTH", right: true, cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Depth })},
	{name: "ON DISK", right: true, wide: true, cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.BackendDepth })},
	{name: "IN FLIGHT", right: true, cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.InFlight })},
	{name: "DEFERRED", right: true, cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Deferred })},
	{name: "REQUEUED", right: true, cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Requeued })},
	{name: "TIMED OUT", right: true, cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.TimedOut })},
	{name: "MESSAGES", right: true, cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Messages })},
	{name: "CLIENTS", right: true, cell: ifKnown(channelNSQDKnown, func(r channelNSQDRow) int64 { return r.Clients })},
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
}

func newClientRow(topic, channel, nsqd string, c *clusterinfo.ClientStats) clientRow {
	r := clientRow{
		Topic: topic, Channel: channel, Node: nsqd, Client: c.ClientID, Hostname: c.Hostname, Remote: c.RemoteAddress, UserAgent: c.UserAgent,
		Ready: c.ReadyCount, InFlight: c.InFlightCount, Finished: c.FinishCount, Requeued: c.RequeueCount, Messages: c.MessageCount,
		Connected: c.ConnectTime, Traits: []string{},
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

var clientColumns = []column[clientRow]{
	{name: "CLIENT", cell: func(r clientRow) cell { return cell{text: dash(r.Client)} }},
	{name: "HOST", wide: true, cell: func(r clientRow) cell { return cell{text: dash(r.Hostname)} }},
	{name: "REMOTE", cell: func(r clientRow) cell { return cell{text: dash(r.Remote)} }},
	{name: "NSQD", cell: func(r clientRow) cell { return cell{text: r.Node} }},
	{name: "RDY", right: true, cell: number(func(r clientRow) int64 { return r.Ready })},
	{name: "IN FLIGHT", right: true, cell: number(func(r clientRow) int64 { return r.InFlight })},
	{name: "FINISHED", right: true, cell: number(func(r clientRow) int64 { return r.Finished })},
	{name: "REQUEUED", right: true, cell: number(func(r clientRow) int64 { return r.Requeued })},
	{name: "MESSAGES", right: true, wide: true, cell: number(func(r clientRow) int64 { return r.Messages })},
	{name: "CONNECTED", right: true, cell: func(r clientRow) cell { return cell{text: span(time.Since(time.Unix(r.Connected, 0)))} }},
	{name: "TRAITS", wide: true, cell: func(r clientRow) cell { return cell{text: dash(strings.Join(r.Traits, " "))} }},
	{name: "USER AGENT", wide: true, cell: func(r clientRow) cell { return cell{text: dash(r.UserAgent)} }},
}

// channelPage returns the output of channel describe.
func (p *program) channelPage(ctx context.Context, topic, name string) (*page, error) {
	v, err := p.channelView(ctx, topic)
	if err != nil {
		return nil, err
	}
	c, err := channelOf(v, topic, name)
	if err != nil {
		return nil, err
	}
	t := v.Topic(topic)
	judged := p.judgedTopic(v, t).Channels[slices.Index(t.Channels, c)]
	value := struct {
		channelRow
		Nodes   []channelNSQDRow `json:"nodes"`
		Clients []clientRow      `json:"clients"`

		PausedInRegistry bool `json:"paused_in_registry,omitempty"`
	}{newChannelRow(c, judged), []channelNSQDRow{}, []clientRow{}, c.PausedInRegistry}
	var nsqds []*clusterinfo.Node
	for _, n := range c.Nodes {
		value.Nodes = append(value.Nodes, newChannelNSQDRow(n))
		nsqds = append(nsqds, n.Node)
	}
	value.Clients = append(value.Clients, p.clients(ctx, nsqds, clusterinfo.StatsFilter{Topic: topic, Channel: name, Clients: true})...)
	return &page{value: value, rows: value.Nodes, err: missing(v), text: func(out *text) {
		out.line(head, "Channel %s of %s: %s, depth %s, %s in flight, %s", c.Name, c.Topic, value.Condition, count(c.Depth), count(c.InFlight), plural(int(c.Clients), "consumer"))
		writeRegistryPause(out, c.PausedInRegistry, c.Paused)
		if out.blank(); len(value.Nodes) > 0 {
			writeTable(out, channelNSQDColumns, value.Nodes)
			out.blank()
		}
		if len(value.Clients) == 0 {
			out.line(faint, "no consumers")
			return
		}
		writeTable(out, clientColumns, value.Clients)
	}}, nil
}

// clients returns the consumers that match f on the reachable nsqds.
func (p *program) clients(ctx context.Context, nsqds []*clusterinfo.Node, f clusterinfo.StatsFilter) []clientRow {
	rows := make([][]clientRow, len(nsqds))
	each(len(nsqds), func(i int) {
		n := nsqds[i]
		if n.Stale() {
			return
		}
		stats, err := p.client.Stats(ctx, n.Address, f)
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
	return nil, unknown("channel of "+topic, name, names)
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
	to := clusterinfo.Targets{Lookupds: targets(v)}
	if t := v.Topic(topic); t != nil {
		for _, n := range t.Nodes {
			to.NSQDs = append(to.NSQDs, n.Node.Address)
		}
	}
	var all []done
	for _, name := range names {
		all = append(all, newDone("create", topic, name, p.client.CreateChannel(ctx, to, topic, name)))
	}
	p.recordDone(ctx, v, all)
	return p.showDone(all)
}

// completeChannels provides shell completion: a topic first, then that topic's channels.
func (p *program) completeChannels(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) == 0 {
		return p.completeTopics(cmd, args, word)
	}
	return p.complete(cmd, func(ctx context.Context) []string {
		names, _ := p.client.Channels(ctx, p.lookupds, args[0])
		return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(args[1:], name) })
	})
}
