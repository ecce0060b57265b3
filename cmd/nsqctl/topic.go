package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/wire"
)

func newTopicCommand(p *program) *cobra.Command {
	return group("topic", "List, describe, create, pause, empty and delete topics",
		newTopicListCommand(p),
		&cobra.Command{
			Use: "describe TOPIC", Short: "Show a topic's statistics on each nsqd, and its channels",
			Example: examples("nsqctl topic describe orders"),
			Args:    exactly("TOPIC"), ValidArgsFunction: p.completeTopics,
			RunE: func(cmd *cobra.Command, args []string) error {
				return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) { return p.topicPage(ctx, args[0]) })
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
		newTopicPublishersCommand(p),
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
		Use: "ls", Short: "List topics with their statistics summed over all nsqds",
		Example: examples("nsqctl topic ls", "nsqctl topic ls --match 'orders.*' -o json"),
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) { return p.topicsPage(ctx, &match) })
		},
	}

	cmd.Flags().Var(&match, "match", "list only topics whose whole name matches this regular `expression`")
	return cmd
}

// topicsPage returns the output of topic ls.
func (p *program) topicsPage(ctx context.Context, match *pattern) (*render.Page, error) {
	v, err := p.view(ctx)
	if err != nil {
		return nil, err
	}
	v = p.withRegistryOnly(ctx, v)
	p.console.noteUnread(v)

	rows := []topicRow{}
	checked := p.health.checker.Check(v).Topics
	for i, t := range v.Topics {
		if match.ok(t.Name) {
			rows = append(rows, newTopicRow(t, checked[i]))
		}
	}
	if len(rows) == 0 {
		p.console.note("no topics")
	}
	text := func(t *render.Writer) { render.Table(t, topicColumns, rows) }
	return &render.Page{Value: rows, Text: text, Err: incompleteError(v)}, nil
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

func newTopicRow(t *clusterinfo.Topic, checked health.Topic) topicRow {
	r := topicRow{
		Topic: t.Name, State: pauseState(t.PausedOn, len(t.Nodes)),
		Depth: t.Depth, MemoryDepth: t.MemoryDepth, BackendDepth: t.BackendDepth,
		InFlight: t.InFlight, Deferred: t.Deferred, Requeued: t.Requeued, TimedOut: t.TimedOut,
		Messages: t.MessageCount, Bytes: t.MessageBytes,
		Channels: len(t.Channels), Clients: t.Clients, Nodes: len(t.Nodes), StaleNodes: t.StaleNodes, pausedInRegistry: t.PausedInRegistry,
	}
	for _, c := range t.Channels {
		r.ChannelsDepth += c.Depth
	}
	r.Condition = condition(r.State, checked.State)
	return r
}

// topicHealth returns the health of t, which must be in v.Topics.
func (hc *healthChecker) topicHealth(v *clusterinfo.View, t *clusterinfo.Topic) health.Topic {
	return hc.checker.Check(v).Topics[slices.Index(v.Topics, t)]
}

// condition combines the pause state of a topic or channel with its health.
func condition(pause string, checked health.State) string {
	switch {
	case pause == unpaused:
		return string(checked.Word)
	case checked.Severity == health.Fine, checked.Word == health.WordPaused && pause != inactive:
		return pause
	}
	return pause + ", " + string(checked.Word)
}

// The results of pauseState that are not a pause.
const (
	unpaused = string(health.WordOK)
	inactive = string(health.WordInactive)
)

// pauseState returns the state of a topic or channel that exists on nsqds nodes and is paused
// on pausedOn of them.
func pauseState(pausedOn, nsqds int) string {
	switch {
	case nsqds == 0:
		return inactive
	case pausedOn == 0:
		return unpaused
	case pausedOn < nsqds:
		return fmt.Sprintf("paused on %d of %d", pausedOn, nsqds)
	}
	return "paused"
}

// conditionCell shows condition, and a registry pause that no nsqd shares. pause is a pauseState.
func conditionCell(condition, pause string, inRegistry bool) render.Cell {
	if inRegistry && (pause == unpaused || pause == inactive) {
		condition += ", paused in registry"
	}
	return stateCell(condition)
}

// writeRegistryPause writes a line if a topic or channel is paused in the registry.
func writeRegistryPause(out *render.Writer, v *clusterinfo.View, inRegistry, onNSQD bool) {
	switch warning := v.Distrust(v.Nodes).Warning("the registry's pauses"); {
	case inRegistry && warning != "":
		out.Line(render.Warning, "paused in the registry, but %s", warning)
	case inRegistry && onNSQD:
		out.Line(render.Faint, "paused in the registry: the next nsqd that creates it starts it paused")
	case inRegistry:
		out.Line(render.Warning, "paused in the registry, but on no nsqd: the next nsqd that creates it starts it paused")
	}
}

func stateCell(state string) render.Cell {
	switch health.Word(state) {
	case health.WordOK:
		return render.Cell{Text: state, Tone: render.Good}
	case health.WordInactive, health.WordIdle:
		return render.Cell{Text: state, Tone: render.Faint}
	}
	return render.Cell{Text: state, Tone: render.Warning}
}

// nsqdsCell shows a number of nsqds and how many of them have stale statistics.
func nsqdsCell(nsqds, stale int) render.Cell {
	if stale > 0 {
		return render.Cell{Text: fmt.Sprintf("%d (%d stale)", nsqds, stale), Tone: render.Warning}
	}
	return render.Cell{Text: fmt.Sprint(nsqds)}
}

// number returns a cell function that formats a count.
func number[T any](f func(T) int64) func(T) render.Cell {
	return func(row T) render.Cell { return render.Cell{Text: format.Integer(f(row))} }
}

var topicColumns = []render.Column[topicRow]{
	{Name: "TOPIC", Cell: func(r topicRow) render.Cell { return render.Cell{Text: r.Topic} }},
	{Name: "STATE", Cell: func(r topicRow) render.Cell { return conditionCell(r.Condition, r.State, r.pausedInRegistry) }},
	{Name: "DEPTH", Right: true, Cell: number(func(r topicRow) int64 { return r.Depth })},
	{Name: "MEMORY", Right: true, Wide: true, Cell: number(func(r topicRow) int64 { return r.MemoryDepth })},
	{Name: "ON DISK", Right: true, Wide: true, Cell: number(func(r topicRow) int64 { return r.BackendDepth })},
	{Name: "CH DEPTH", Right: true, Cell: number(func(r topicRow) int64 { return r.ChannelsDepth })},
	{Name: "IN FLIGHT", Right: true, Cell: number(func(r topicRow) int64 { return r.InFlight })},
	{Name: "DEFERRED", Right: true, Cell: number(func(r topicRow) int64 { return r.Deferred })},
	{Name: "REQUEUED", Right: true, Wide: true, Cell: number(func(r topicRow) int64 { return r.Requeued })},
	{Name: "TIMED OUT", Right: true, Wide: true, Cell: number(func(r topicRow) int64 { return r.TimedOut })},
	{Name: "MESSAGES", Right: true, Cell: number(func(r topicRow) int64 { return r.Messages })},
	{Name: "BYTES", Right: true, Wide: true, Cell: func(r topicRow) render.Cell { return render.Cell{Text: format.CompactSize(r.Bytes)} }},
	{Name: "CHANNELS", Right: true, Cell: number(func(r topicRow) int64 { return int64(r.Channels) })},
	{Name: "CLIENTS", Right: true, Cell: number(func(r topicRow) int64 { return r.Clients })},
	{Name: "NSQDS", Cell: func(r topicRow) render.Cell { return nsqdsCell(r.Nodes, r.StaleNodes) }},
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
		r.Known = true
		r.Paused = s.Paused
		r.Depth = s.Depth
		r.BackendDepth = s.BackendDepth
		r.Messages = s.MessageCount
		r.Bytes = s.MessageBytes
	}
	return r
}

// ifKnown returns a cell function that formats a count, or shows "?" if it is unknown.
func ifKnown[T any](known func(T) bool, f func(T) int64) func(T) render.Cell {
	return func(row T) render.Cell {
		if !known(row) {
			return render.Cell{Text: "?", Tone: render.Warning}
		}
		return render.Cell{Text: format.Integer(f(row))}
	}
}

func topicNSQDKnown(r topicNSQDRow) bool { return r.Known }

var topicNSQDColumns = []render.Column[topicNSQDRow]{
	{Name: "NSQD", Cell: func(r topicNSQDRow) render.Cell { return render.Cell{Text: r.Node} }},
	{Name: "STATE", Cell: func(r topicNSQDRow) render.Cell {
		c := daemonState(clusterinfo.State(r.State))
		if r.Tombstoned {
			c = render.Cell{Text: c.Text + ", tombstoned", Tone: render.Warning}
		}
		return c
	}},
	{Name: "PAUSED", Cell: func(r topicNSQDRow) render.Cell { return pausedCell(r.Paused) }},
	{Name: "DEPTH", Right: true, Cell: ifKnown(topicNSQDKnown, func(r topicNSQDRow) int64 { return r.Depth })},
	{Name: "ON DISK", Right: true, Cell: ifKnown(topicNSQDKnown, func(r topicNSQDRow) int64 { return r.BackendDepth })},
	{Name: "MESSAGES", Right: true, Cell: ifKnown(topicNSQDKnown, func(r topicNSQDRow) int64 { return r.Messages })},
	{Name: "BYTES", Right: true, Wide: true, Cell: func(r topicNSQDRow) render.Cell {
		return render.Cell{Text: format.CompactSize(r.Bytes)}
	}},
}

func pausedCell(paused bool) render.Cell {
	if paused {
		return render.Cell{Text: "yes", Tone: render.Warning}
	}
	return render.Cell{Text: "no"}
}

// topicPage returns the output of topic describe.
func (p *program) topicPage(ctx context.Context, name string) (*render.Page, error) {
	v, err := p.channelView(ctx, name)
	if err != nil {
		return nil, err
	}
	t, err := topicOf(v, name)
	if err != nil {
		return nil, err
	}
	checked := p.health.topicHealth(v, t)
	value := struct {
		topicRow
		Nodes    []topicNSQDRow `json:"nodes"`
		Channels []channelRow   `json:"channels"`

		PausedInRegistry bool `json:"paused_in_registry,omitempty"`
	}{newTopicRow(t, checked), []topicNSQDRow{}, []channelRow{}, t.PausedInRegistry}
	for _, n := range t.Nodes {
		value.Nodes = append(value.Nodes, newTopicNSQDRow(n))
	}
	for i, c := range t.Channels {
		value.Channels = append(value.Channels, newChannelRow(c, checked.Channels[i]))
	}
	return &render.Page{Value: value, Rows: value.Nodes, Err: incompleteError(v), Text: func(out *render.Writer) {
		out.Line(render.Heading, "Topic %s: %s, depth %s, %s published, %s",
			t.Name, value.Condition, format.Integer(t.Depth), format.Integer(t.MessageCount), format.CompactSize(t.MessageBytes))
		writeRegistryPause(out, v, t.PausedInRegistry, t.Paused)
		writeAppliedPolicy(out, t.Policy)
		for _, on := range t.Nodes {
			if r := on.Stats.Retention; r != nil && r.Active && !on.Node.Stale() {
				out.Line(render.Faint, "nsqd %s retains %s for consumers that have not connected yet", on.Node.Address, format.Count(r.Messages, "message"))
			}
		}
		if t.Inactive() {
			out.Line(render.Faint, "no nsqd has this topic: nothing was published to it, or the nsqds that had it are gone")
		}
		out.Blank()
		render.Table(out, topicNSQDColumns, value.Nodes)
		out.Blank()
		if len(value.Channels) == 0 {
			out.Line(render.Faint, "no channels: messages stay in the topic until the first channel is created")
			return
		}
		render.Table(out, channelColumns[1:], value.Channels)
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
	return nil, notFoundError("topic", name, names)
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
	var actions []clusterinfo.Action
	for i, name := range names {
		if !slices.Contains(names[:i], name) {
			actions = append(actions, clusterinfo.Action{Verb: clusterinfo.Create, Topic: name})
		}
	}
	return p.applyPlans(ctx, v, p.daemons.client.Plan(ctx, v, actions...))
}

// completeTopics provides shell completion of topic names.
func (p *program) completeTopics(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return p.complete(cmd, func(ctx context.Context) []string {
		names, _ := p.daemons.client.Topics(ctx, p.daemons.lookupds)
		return slices.DeleteFunc(names, func(name string) bool { return slices.Contains(args, name) })
	})
}

// A pattern is the value of --match: a regular expression that must match a whole name. The
// zero value matches every name.
type pattern struct {
	source string
	re     *regexp.Regexp
}

func (p *pattern) String() string { return p.source }
func (p *pattern) Type() string   { return "regexp" }

func (p *pattern) Set(source string) error {
	re, err := regexp.Compile(`^(?:` + source + `)$`)
	if err != nil {
		return fmt.Errorf("%q is not a valid regular expression", source)
	}
	p.source, p.re = source, re
	return nil
}

func (p *pattern) given() bool         { return p.re != nil }
func (p *pattern) ok(name string) bool { return p.re == nil || p.re.MatchString(name) }
