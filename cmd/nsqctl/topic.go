package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/judge"
	"nsqraft/internal/wire"
)

func newTopicCommand(p *program) *cobra.Command {
	return group("topic", "List, describe, create, pause, empty and delete topics",
		newTopicListCommand(p),
		&cobra.Command{
			Use: "describe TOPIC", Short: "Show a topic's statistics on each nsqd, and its channels",
			Example: examples("nsqctl topic describe orders"),
			Args:    exactly("TOPIC"), ValidArgsFunction: p.completeTopics,
			RunE: func(cmd *cobra.Command, args []string) error {
				return p.show(cmd.Context(), func(ctx context.Context) (*page, error) { return p.topicPage(ctx, args[0]) })
			},
		},
		&cobra.Command{
			Use: "create TOPIC...", Short: "Create topics in the registry",
			Example: examples("nsqctl topic create orders payments"),
			Long: "Creates topics in the registry of the nsqlookupds. An nsqd creates a topic when\n" +
				"it receives the first message for it.",
			Args: atLeastOne("TOPIC"),
			RunE: func(cmd *cobra.Command, args []string) error { return p.createTopics(cmd.Context(), args) },
		},
		newTopicActionCommand(p, pauseAction),
		newTopicActionCommand(p, unpauseAction),
		newTopicActionCommand(p, emptyAction),
		newTopicActionCommand(p, deleteAction),
	)
}

// atLeastOne returns a validator that requires one or more arguments.
func atLeastOne(name string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			return usageError("usage: "+cmd.UseLine(), "%s is missing", name)
		}
		return nil
	}
}

func newTopicListCommand(p *program) *cobra.Command {
	var match pattern
	cmd := &cobra.Command{
		Use: "ls", Aliases: []string{"list"}, Short: "List topics with their statistics summed over all nsqds",
		Example: examples("nsqctl topic ls", "nsqctl topic ls --match 'orders.*' -o json"),
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return p.show(cmd.Context(), func(ctx context.Context) (*page, error) {
				v, err := p.view(ctx)
				if err != nil {
					return nil, err
				}
				p.noteUnread(v)
				rows := []topicRow{}
				judged := p.judge.Look(v).Topics
				for i, t := range v.Topics {
					if match.ok(t.Name) {
						rows = append(rows, newTopicRow(t, judged[i]))
					}
				}
				if len(rows) == 0 {
					p.note("no topics")
				}
				return &page{value: rows, text: func(t *text) { writeTable(t, topicColumns, rows) }, err: missing(v)}, nil
			})
		},
	}
	cmd.Flags().Var(&match, "match", "list only topics whose whole name matches this regular `expression`")
	return cmd
}

// A topicRow holds a topic's statistics summed over all nsqds. The JSON names match nsqd's
// /stats.
type topicRow struct {
	Topic         string `json:"topic_name"`
	State         string `json:"state"` // ok, paused, partly paused, inactive
	Depth         int64  `json:"depth"`
	MemoryDepth   int64  `json:"memory_depth"`
	BackendDepth  int64  `json:"backend_depth"`
	InFlight      int64  `json:"in_flight_count"`
	Deferred      int64  `json:"deferred_count"`
	Requeued      int64  `json:"requeue_count"`
	TimedOut      int64  `json:"timeout_count"`
	Messages      int64  `json:"message_count"`
	Bytes         int64  `json:"message_bytes"`
	Channels      int    `json:"channels"`
	ChannelsDepth int64  `json:"channels_depth"`
	Clients       int64  `json:"client_count"`
	Nodes         int    `json:"nodes"`
	StaleNodes    int    `json:"stale_nodes"` // nsqds with stale or missing statistics
	Condition     string `json:"condition"`   // health combined with State: ok, no consumer, no channel, ...

	pausedInRegistry bool // unexported to keep the CSV columns stable
}

func newTopicRow(t *clusterinfo.Topic, judged judge.Topic) topicRow {
	r := topicRow{
		Topic: t.Name, State: pauseState(t.PausedOn, len(t.Nodes)), Depth: t.Depth, MemoryDepth: t.MemoryDepth, BackendDepth: t.BackendDepth,
		InFlight: t.InFlight, Deferred: t.Deferred, Requeued: t.Requeued, TimedOut: t.TimedOut, Messages: t.MessageCount, Bytes: t.MessageBytes,
		Channels: len(t.Channels), Clients: t.Clients, Nodes: len(t.Nodes), StaleNodes: t.StaleNodes, pausedInRegistry: t.PausedInRegistry,
	}
	for _, c := range t.Channels {
		r.ChannelsDepth += c.Depth
	}
	r.Condition = condition(r.State, judged.State)
	return r
}

// judgedTopic returns the judge's assessment of t, which must be in v.Topics.
func (p *program) judgedTopic(v *clusterinfo.View, t *clusterinfo.Topic) judge.Topic {
	return p.judge.Look(v).Topics[slices.Index(v.Topics, t)]
}

// condition combines the pause state of a topic or channel with its health.
func condition(pause string, judged judge.State) string {
	switch {
	case pause == "ok":
		return judged.Word
	case judged.Severity == judge.Fine, strings.HasPrefix(pause, judged.Word):
		return pause
	}
	return pause + ", " + judged.Word
}

// pauseState returns the state of a topic or channel that exists on nsqds nodes and is paused
// on pausedOn of them.
func pauseState(pausedOn, nsqds int) string {
	switch {
	case nsqds == 0:
		return "inactive"
	case pausedOn == 0:
		return "ok"
	case pausedOn < nsqds:
		return fmt.Sprintf("paused on %d of %d", pausedOn, nsqds)
	}
	return "paused"
}

// conditionCell shows condition, and a registry pause that no nsqd shares. pause is a pauseState.
func conditionCell(condition, pause string, inRegistry bool) cell {
	if inRegistry && (pause == "ok" || pause == "inactive") {
		condition += ", paused in registry"
	}
	return stateCell(condition)
}

// writeRegistryPause writes a line if a topic or channel is paused in the registry.
func writeRegistryPause(out *text, inRegistry, onNSQD bool) {
	switch {
	case inRegistry && onNSQD:
		out.line(faint, "paused in the registry: the next nsqd that creates it starts it paused")
	case inRegistry:
		out.line(warning, "paused in the registry, but on no nsqd: the next nsqd that creates it starts it paused")
	}
}

func stateCell(state string) cell {
	switch state {
	case "ok":
		return cell{state, good}
	case "inactive", "idle":
		return cell{state, faint}
	}
	return cell{state, warning}
}

// nsqdsCell shows a number of nsqds and how many of them have stale statistics.
func nsqdsCell(nsqds, stale int) cell {
	if stale > 0 {
		return cell{fmt.Sprintf("%d (%d stale)", nsqds, stale), warning}
	}
	return cell{text: fmt.Sprint(nsqds)}
}

// number returns a cell function that formats a count.
func number[T any](f func(T) int64) func(T) cell {
	return func(row T) cell { return cell{text: count(f(row))} }
}

var topicColumns = []column[topicRow]{
	{name: "TOPIC", cell: func(r topicRow) cell { return cell{text: r.Topic} }},
	{name: "STATE", cell: func(r topicRow) cell { return conditionCell(r.Condition, r.State, r.pausedInRegistry) }},
	{name: "DEPTH", right: true, cell: number(func(r topicRow) int64 { return r.Depth })},
	{name: "MEMORY", right: true, wide: true, cell: number(func(r topicRow) int64 { return r.MemoryDepth })},
	{name: "ON DISK", right: true, wide: true, cell: number(func(r topicRow) int64 { return r.BackendDepth })},
	{name: "CH DEPTH", right: true, cell: number(func(r topicRow) int64 { return r.ChannelsDepth })},
	{name: "IN FLIGHT", right: true, cell: number(func(r topicRow) int64 { return r.InFlight })},
	{name: "DEFERRED", right: true, cell: number(func(r topicRow) int64 { return r.Deferred })},
	{name: "REQUEUED", right: true, wide: true, cell: number(func(r topicRow) int64 { return r.Requeued })},
	{name: "TIMED OUT", right: true, wide: true, cell: number(func(r topicRow) int64 { return r.TimedOut })},
	{name: "MESSAGES", right: true, cell: number(func(r topicRow) int64 { return r.Messages })},
	{name: "BYTES", right: true, wide: true, cell: func(r topicRow) cell { return cell{text: size(r.Bytes)} }},
	{name: "CHANNELS", right: true, cell: number(func(r topicRow) int64 { return int64(r.Channels) })},
	{name: "CLIENTS", right: true, cell: number(func(r topicRow) int64 { return r.Clients })},
	{name: "NSQDS", cell: func(r topicRow) cell { return nsqdsCell(r.Nodes, r.StaleNodes) }},
}

// A topicNSQDRow is a topic on one nsqd.
type topicNSQDRow struct {
	Node         string `json:"node"`
	State        string `json:"state"` // of the nsqd
	Depth        int64  `json:"depth"`
	BackendDepth int64  `json:"backend_depth"`
	Messages     int64  `json:"message_count"`
	Bytes        int64  `json:"message_bytes"`
	Paused       bool   `json:"paused"`
	Tombstoned   bool   `json:"tombstoned"`
	Known        bool   `json:"known"` // whether statistics from the nsqd are available
}

func newTopicNSQDRow(n *clusterinfo.TopicOnNode) topicNSQDRow {
	r := topicNSQDRow{Node: n.Node.Address, State: string(n.Node.State), Tombstoned: n.Tombstoned}
	if s := n.Stats; n.Node.Stats != nil {
		r.Known, r.Depth, r.BackendDepth, r.Messages, r.Bytes, r.Paused = true, s.Depth, s.BackendDepth, s.MessageCount, s.MessageBytes, s.Paused
	}
	return r
}

// ifKnown returns a cell function that formats a count, or shows "?" if it is unknown.
func ifKnown[T any](known func(T) bool, f func(T) int64) func(T) cell {
	return func(row T) cell {
		if !known(row) {
			return cell{"?", warning}
		}
		return cell{text: count(f(row))}
	}
}

func topicNSQDKnown(r topicNSQDRow) bool { return r.Known }

var topicNSQDColumns = []column[topicNSQDRow]{
	{name: "NSQD", cell: func(r topicNSQDRow) cell { return cell{text: r.Node} }},
	{name: "STATE", cell: func(r topicNSQDRow) cell {
		c := daemonState(clusterinfo.State(r.State))
		if r.Tombstoned {
			c = cell{c.text + ", tombstoned", warning}
		}
		return c
	}},
	{name: "PAUSED", cell: func(r topicNSQDRow) cell { return pausedCell(r.Paused) }},
	{name: "DEPTH", right: true, cell: ifKnown(topicNSQDKnown, func(r topicNSQDRow) int64 { return r.Depth })},
	{name: "ON DISK", right: true, cell: ifKnown(topicNSQDKnown, func(r topicNSQDRow) int64 { return r.BackendDepth })},
	{name: "MESSAGES", right: true, cell: ifKnown(topicNSQDKnown, func(r topicNSQDRow) int64 { return r.Messages })},
	{name: "BYTES", right: true, wide: true, cell: func(r topicNSQDRow) cell { return cell{text: size(r.Bytes)} }},
}

func pausedCell(paused bool) cell {
	if paused {
		return cell{"yes", warning}
	}
	return cell{text: "no"}
}

// topicPage returns the output of topic describe.
func (p *program) topicPage(ctx context.Context, name string) (*page, error) {
	v, err := p.channelView(ctx, name)
	if err != nil {
		return nil, err
	}
	t, err := topicOf(v, name)
	if err != nil {
		return nil, err
	}
	judged := p.judgedTopic(v, t)
	value := struct {
		topicRow
		Nodes    []topicNSQDRow `json:"nodes"`
		Channels []channelRow   `json:"channels"`

		PausedInRegistry bool `json:"paused_in_registry,omitempty"`
	}{newTopicRow(t, judged), []topicNSQDRow{}, []channelRow{}, t.PausedInRegistry}
	for _, n := range t.Nodes {
		value.Nodes = append(value.Nodes, newTopicNSQDRow(n))
	}
	for i, c := range t.Channels {
		value.Channels = append(value.Channels, newChannelRow(c, judged.Channels[i]))
	}
	return &page{value: value, rows: value.Nodes, err: missing(v), text: func(out *text) {
		out.line(head, "Topic %s: %s, depth %s, %s published, %s", t.Name, value.Condition, count(t.Depth), count(t.MessageCount), size(t.MessageBytes))
		writeRegistryPause(out, t.PausedInRegistry, t.Paused)
		if t.Inactive() {
			out.line(faint, "no nsqd has this topic: nothing was published to it, or the nsqds that had it are gone")
		}
		out.blank()
		writeTable(out, topicNSQDColumns, value.Nodes)
		out.blank()
		if len(value.Channels) == 0 {
			out.line(faint, "no channels: messages stay in the topic until the first channel is created")
			return
		}
		writeTable(out, channelColumns[1:], value.Channels)
	}}, nil
}

// topicOf returns the named topic. If it does not exist, the error suggests a similar name.
func topicOf(v *clusterinfo.View, name string) (*clusterinfo.Topic, error) {
	if t := v.Topic(name); t != nil {
		return t, nil
	}
	var names []string
	for _, t := range v.Topics {
		names = append(names, t.Name)
	}
	return nil, unknown("topic", name, names)
}

func (p *program) createTopics(ctx context.Context, names []string) error {
	for _, name := range names {
		if !wire.ValidTopic(name) {
			return invalidName("topic", name)
		}
	}
	v, err := p.view(ctx)
	if err != nil {
		return err
	}
	var all []done
	for i, name := range names {
		if slices.Contains(names[:i], name) {
			continue
		}
		results := p.client.CreateTopic(ctx, clusterinfo.Targets{Lookupds: targets(v)}, name)
		all = append(all, newDone("create", name, "", results))
	}
	p.recordDone(ctx, v, all)
	return p.showDone(all)
}

// completeTopics provides shell completion of topic names.
func (p *program) completeTopics(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return p.complete(cmd, func(ctx context.Context) []string {
		names, _ := p.client.Topics(ctx, p.lookupds)
		return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(args, name) })
	})
}

// A pattern is the value of --match: a regular expression that must match a whole name. The
// zero value matches every name.
type pattern struct {
	source string
	re     *regexp.Regexp
}

func (m *pattern) String() string { return m.source }
func (m *pattern) Type() string   { return "regexp" }

func (m *pattern) Set(source string) error {
	re, err := regexp.Compile(`^(?:` + source + `)$`)
	if err != nil {
		return fmt.Errorf("%q is not a valid regular expression", source)
	}
	m.source, m.re = source, re
	return nil
}

func (m *pattern) given() bool         { return m.re != nil }
func (m *pattern) ok(name string) bool { return m.re == nil || m.re.MatchString(name) }
