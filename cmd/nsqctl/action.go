package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/cli/suggest"
)

// An action is an operation on existing topics or channels, such as pause or delete.
type action struct {
	name     string
	topics   string // help text of the topic command
	channels string // help text of the channel command
	takes    bool   // destructive, so it requires confirmation
	do       func(ctx context.Context, c *clusterinfo.Client, to clusterinfo.Targets, topic, channel string) []clusterinfo.Result
}

var (
	pauseAction = action{
		name:     "pause",
		topics:   "Pause topics: queue new messages without passing them to channels",
		channels: "Pause channels: queue new messages without delivering them to consumers",
		do: func(ctx context.Context, c *clusterinfo.Client, to clusterinfo.Targets, topic, channel string) []clusterinfo.Result {
			return c.Pause(ctx, to, topic, channel, true)
		},
	}
	unpauseAction = action{
		name:     "unpause",
		topics:   "Unpause topics: resume passing messages to channels",
		channels: "Unpause channels: resume delivering messages to consumers",
		do: func(ctx context.Context, c *clusterinfo.Client, to clusterinfo.Targets, topic, channel string) []clusterinfo.Result {
			return c.Pause(ctx, to, topic, channel, false)
		},
	}
	emptyAction = action{
		name:     "empty",
		topics:   "Discard the messages queued in topics; messages already in channels are kept",
		channels: "Discard all messages in channels",
		takes:    true,
		do: func(ctx context.Context, c *clusterinfo.Client, to clusterinfo.Targets, topic, channel string) []clusterinfo.Result {
			return c.Empty(ctx, to, topic, channel)
		},
	}
	deleteAction = action{
		name:     "delete",
		topics:   "Delete topics, their channels and all their messages",
		channels: "Delete channels and their messages, and disconnect their consumers",
		takes:    true,
		do: func(ctx context.Context, c *clusterinfo.Client, to clusterinfo.Targets, topic, channel string) []clusterinfo.Result {
			if channel == "" {
				return c.DeleteTopic(ctx, to, topic)
			}
			return c.DeleteChannel(ctx, to, topic, channel)
		},
	}
)

// An object is a topic or channel that an action will be applied to.
type object struct {
	Action   string   `json:"action"`
	Topic    string   `json:"topic"`
	Channel  string   `json:"channel,omitempty"`
	Messages int64    `json:"messages"` // messages that it holds
	Clients  int64    `json:"clients"`  // connected consumers
	Nodes    []string `json:"nodes"`
	// InCopies is the part of Messages that replicas store for absent primaries.
	InCopies int64    `json:"messages_in_copies,omitempty"`
	Warnings []string `json:"warnings,omitempty"` // see clusterinfo.CopiesPreview

	stale  int
	kept   int64            // see clusterinfo.Channel.KeptByTopic
	byNSQD map[string]int64 // the messages that each nsqd has reported
}

// name returns "topic" or "topic/channel".
func (o object) name() string { return strings.TrimSuffix(o.Topic+"/"+o.Channel, "/") }

var objectColumns = []render.Column[object]{
	{Name: "WOULD", Cell: func(o object) render.Cell { return render.Cell{Text: o.Action} }},
	{Name: "TOPIC", Cell: func(o object) render.Cell { return render.Cell{Text: o.Topic} }},
	{Name: "CHANNEL", Cell: func(o object) render.Cell { return render.Cell{Text: format.OrDash(o.Channel)} }},
	{Name: "MESSAGES", Right: true, Cell: number(func(o object) int64 { return o.Messages })},
	{Name: "CLIENTS", Right: true, Cell: number(func(o object) int64 { return o.Clients })},
	{Name: "NSQDS", Cell: func(o object) render.Cell { return nsqdsCell(len(o.Nodes), o.stale) }},
}

func topicObject(a action, t *clusterinfo.Topic) object {
	o := object{Action: a.name, Topic: t.Name, Messages: t.Depth, Nodes: []string{}, stale: t.StaleNodes, byNSQD: make(map[string]int64)}
	if a.name != emptyAction.name {
		o.Clients = t.Clients
		for _, c := range t.Channels {
			o.Messages += c.Unfinished()
			for _, n := range c.Nodes {
				o.byNSQD[n.Node.Address] += n.Stats.Unfinished()
			}
		}
	}
	for _, n := range t.Nodes {
		o.Nodes = append(o.Nodes, n.Node.Address)
		o.byNSQD[n.Node.Address] += n.Stats.Depth
	}
	return o
}

// channelObject returns the object for c. Its nsqds are those that report the channel, plus
// the topic's unresponsive nsqds, which may also have it.
func channelObject(a action, t *clusterinfo.Topic, c *clusterinfo.Channel) object {
	o := object{
		Action: a.name, Topic: c.Topic, Channel: c.Name,
		Messages: c.Unfinished(), Clients: c.Clients, Nodes: []string{}, stale: c.StaleNodes, kept: c.KeptByTopic(),
		byNSQD: make(map[string]int64),
	}
	for _, n := range c.Nodes {
		o.Nodes = append(o.Nodes, n.Node.Address)
		o.byNSQD[n.Node.Address] = n.Stats.Unfinished()
	}
	for _, n := range t.Nodes {
		if n.Node.Stale() && !slices.Contains(o.Nodes, n.Node.Address) {
			o.Nodes = append(o.Nodes, n.Node.Address)
		}
	}
	return o
}

// A selection holds the flags that select an action's objects and control confirmation.
type selection struct {
	match    pattern
	inactive bool // only objects that no nsqd has
	yes, dry bool

	unread []string // with inactive: the missing nsqds, whose topics and channels are unknown
	copies copiesPreviewer
}

// findUnreadNSQDs sets s.unread from v, and reports that those nsqds restrict the selection.
func (p *program) findUnreadNSQDs(s *selection, v *clusterinfo.View) {
	if !s.inactive {
		return
	}
	s.unread = nil
	for _, n := range p.health.checker.Check(v).NSQDs {
		if n.Stats == nil && !v.FailedOver(n) {
			s.unread = append(s.unread, n.Address)
		}
	}
	if s.unread != nil {
		p.console.note("skipping the names that nsqd %s may have, because it does not respond; see nsqctl status", format.List(s.unread))
	}
}

// bulk reports whether the flags select the objects, instead of names.
func (s *selection) bulk() bool { return s.match.given() || s.inactive }

// selectsTopic reports whether the flags select t.
func (s *selection) selectsTopic(t *clusterinfo.Topic) bool {
	return s.bulk() && s.match.ok(t.Name) && (!s.inactive || t.Inactive() && s.unread == nil && !slices.ContainsFunc(t.Channels, onAbsentNSQD))
}

// selectsChannel reports whether the flags select c, a channel of t. name is compared with --match.
func (s *selection) selectsChannel(t *clusterinfo.Topic, c *clusterinfo.Channel, name string) bool {
	unused := c.Inactive() && t.StaleNodes == 0 && !onAbsentNSQD(c) && s.unread == nil
	return s.match.ok(name) && (!s.inactive || unused)
}

// onAbsentNSQD reports whether the registry records that a disconnected nsqd has c.
func onAbsentNSQD(c *clusterinfo.Channel) bool {
	return c.Unregistered != nil && c.Unregistered.Absent > 0
}

func (s *selection) flags(cmd *cobra.Command, a action, match string) {
	cmd.Flags().Var(&s.match, "match", match)
	if a.name == deleteAction.name {
		cmd.Flags().BoolVar(&s.inactive, "inactive", false, "select only those that are in the registry and on no nsqd; without --match, select all of them")
	}
	cmd.Flags().BoolVar(&s.dry, "dry-run", false, "show what would change, without changing anything")
	yes := "do not ask for confirmation"
	if !a.takes {
		yes = "no effect, because this command never asks for confirmation; accepted for scripts"
	}
	cmd.Flags().BoolVarP(&s.yes, "yes", "y", false, yes)
}

func newTopicActionCommand(p *program, a action) *cobra.Command {
	var s selection
	cmd := &cobra.Command{
		Use: a.name + " [TOPIC...]", Short: a.topics,
		Example:           examples("nsqctl topic "+a.name+" orders", "nsqctl topic "+a.name+" --match 'test-.*' --dry-run"),
		ValidArgsFunction: p.completeTopics,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 == s.bulk() {
				return usageError("usage: "+cmd.UseLine(), "specify either topic names or --match")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.act(cmd.Context(), a, &s, func(ctx context.Context) (*clusterinfo.View, []object, error) {
				v, err := p.view(ctx)
				if err != nil {
					return nil, nil, err
				}
				p.findUnreadNSQDs(&s, v)
				s.copies = p.findCopies(ctx, v, a)
				objects, err := topicObjects(v, a, &s, args)
				return v, s.copies.addTo(objects, s.inactive), err
			})
		},
	}
	s.flags(cmd, a, "select all topics whose whole name matches this regular `expression`")
	return cmd
}

func newChannelActionCommand(p *program, a action) *cobra.Command {
	var s selection
	cmd := &cobra.Command{
		Use: a.name + " [TOPIC] [CHANNEL...]", Short: a.channels,
		Example:           examples("nsqctl channel "+a.name+" orders billing", "nsqctl channel "+a.name+" --match '.*/audit' --dry-run"),
		ValidArgsFunction: p.completeChannels,
		Args: func(cmd *cobra.Command, args []string) error {
			if s.bulk() && len(args) > 1 || !s.bulk() && len(args) < 2 {
				return usageError("usage: "+cmd.UseLine(), "specify either a topic and channel names, or --match with at most one topic")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.act(cmd.Context(), a, &s, func(ctx context.Context) (*clusterinfo.View, []object, error) {
				v, err := p.channelView(ctx, args...)
				if err != nil {
					return nil, nil, err
				}
				p.findUnreadNSQDs(&s, v)
				s.copies = p.findCopies(ctx, v, a)
				objects, err := channelObjects(v, a, &s, args)
				return v, s.copies.addTo(objects, s.inactive), err
			})
		},
	}
	s.flags(cmd, a, "select all channels of TOPIC whose whole name matches this regular `expression`; without TOPIC, match against topic/channel")
	return cmd
}

// topicObjects returns the topics that are named in args or selected by s.
func topicObjects(v *clusterinfo.View, a action, s *selection, args []string) ([]object, error) {
	objects := []object{}
	for _, name := range args {
		switch t, err := topicOf(v, name); {
		case err == nil:
			objects = append(objects, topicObject(a, t))
		case s.copies.have(name, ""):
			objects = append(objects, object{Action: a.name, Topic: name, Nodes: []string{}})
		default:
			return nil, err
		}
	}
	for _, t := range v.Topics {
		if s.selectsTopic(t) {
			objects = append(objects, topicObject(a, t))
		}
	}
	return objects, nil
}

// channelObjects returns the channels that are named in args or selected by s.
func channelObjects(v *clusterinfo.View, a action, s *selection, args []string) ([]object, error) {
	objects := []object{}
	if !s.bulk() {
		t := v.Topic(args[0])
		for _, name := range args[1:] {
			switch c, err := channelOf(v, args[0], name); {
			case err == nil:
				objects = append(objects, channelObject(a, t, c))
			case name != "" && s.copies.have(args[0], name):
				objects = append(objects, object{Action: a.name, Topic: args[0], Channel: name, Nodes: []string{}})
			default:
				return nil, err
			}
		}
		return objects, nil
	}
	if len(args) == 1 {
		t, err := topicOf(v, args[0])
		if err != nil {
			return nil, err
		}
		for _, c := range t.Channels {
			if s.selectsChannel(t, c, c.Name) {
				objects = append(objects, channelObject(a, t, c))
			}
		}
		return objects, nil
	}
	for _, t := range v.Topics {
		for _, c := range t.Channels {
			if s.selectsChannel(t, c, t.Name+"/"+c.Name) {
				objects = append(objects, channelObject(a, t, c))
			}
		}
	}
	return objects, nil
}

// An objectFinder reads the cluster's current state, and returns it with the selected objects.
type objectFinder func(context.Context) (*clusterinfo.View, []object, error)

// act applies a to the objects that find returns, and prints the results. Destructive actions require
// confirmation. With --dry-run, it only lists the objects.
func (p *program) act(ctx context.Context, a action, s *selection, find objectFinder) error {
	v, objects, err := find(ctx)
	if err != nil {
		return err
	}
	p.console.noteWarnings(objects)
	if s.dry {
		p.console.note("nothing was changed (--dry-run)")
		return p.console.write(&render.Page{Value: objects, Text: func(t *render.Writer) { render.Table(t, objectColumns, objects) }})
	}
	if len(objects) == 0 {
		flag := "--match"
		if s.inactive {
			flag = "--inactive"
		}
		p.console.note("nothing matches %s; nothing was changed", flag)
		return p.console.showResults([]actionResult{})
	}
	if a.takes {
		if err := p.console.confirm(ctx, s.yes, confirmationPrompt(a, objects)); err != nil {
			return err
		}
		if !s.yes { // the prompt may have been open for long
			if err := checkStillInactive(ctx, objects, find); err != nil {
				return err
			}
		}
	}
	var holders []string
	if a.takes {
		holders = p.daemons.client.CopyHolders(ctx, v) // a primary may have disconnected since the preview
	}
	var all []actionResult
	for _, o := range objects {
		to := clusterinfo.Targets{Lookupds: targets(v), NSQDs: o.Nodes, Holders: holders}
		all = append(all, newActionResult(a.name, o.Topic, o.Channel, a.do(ctx, p.daemons.client, to, o.Topic, o.Channel)))
		if ctx.Err() != nil {
			break
		}
	}
	p.audit.recordResults(ctx, v, all)
	for _, o := range objects {
		if a.takes && o.kept > 0 {
			p.console.note("note: Topic %s still keeps %s for its first consumer, because %s is only a copy from the registry there. To discard them, run: nsqctl topic empty %s",
				o.Topic, format.Count(int(o.kept), "message"), o.Channel, format.Word(o.Topic))
		}
	}
	if warning := v.Distrust(v.Nodes).Warning("the registry's pauses"); warning != "" && a.name == pauseAction.name {
		p.console.note("note: The pause is sent to each nsqd that has the queue now. It may not reach an nsqd that creates the queue later: %s.", warning)
	}
	return p.console.showResults(all)
}

// checkStillInactive returns an error if an object that was on no nsqd has since appeared on one, or is
// no longer selected. Its deletion would hide a queue that is in use from discovery.
func checkStillInactive(ctx context.Context, confirmed []object, find objectFinder) error {
	onNSQD := func(o object) bool { return len(o.Nodes) > 0 }
	confirmed = slices.DeleteFunc(slices.Clone(confirmed), onNSQD)
	if len(confirmed) == 0 {
		return nil
	}
	_, current, err := find(ctx)
	if err != nil {
		return err
	}
	inactive := make(map[string]bool)
	for _, o := range current {
		inactive[o.name()] = !onNSQD(o)
	}
	for _, o := range confirmed {
		if !inactive[o.name()] {
			return &failure{exitFailed, fmt.Errorf("%s is no longer only in the registry; nothing was changed", o.name()), "run the command again to see the current state"}
		}
	}
	return nil
}

// confirmationPrompt returns the confirmation prompt for a, including the number of affected
// messages and consumers.
func confirmationPrompt(a action, objects []object) string {
	var messages, inCopies, clients int64
	nsqds := make(map[string]bool)
	var names []string
	for _, o := range objects {
		messages += o.Messages
		inCopies += o.InCopies
		clients += o.Clients
		for _, n := range o.Nodes {
			nsqds[n] = true
		}
		names = append(names, o.name())
	}
	what := strings.Join(names, ", ")
	if len(names) > 5 {
		what = fmt.Sprintf("%s and %d more", strings.Join(names[:5], ", "), len(names)-5)
	}
	cost := fmt.Sprintf("This discards %s on %s", format.Count(int(messages), "message"), format.Count(len(nsqds), "nsqd"))
	if inCopies > 0 {
		cost += fmt.Sprintf(" (%s in the copies of absent nsqds)", format.Integer(inCopies))
	}
	if clients > 0 && a.name == deleteAction.name {
		cost += fmt.Sprintf(" and disconnects %s", format.Count(int(clients), "consumer"))
	}
	return fmt.Sprintf("%s%s %s? %s.", strings.ToUpper(a.name[:1]), a.name[1:], what, cost)
}

// invalidName returns the usage error for an invalid topic or channel name.
func invalidName(kind, name string) error {
	return usageError("names have 1 to 64 letters, digits, '.', '_' or '-', and may end in #ephemeral", "%q is not a valid %s name", name, kind)
}

// notFoundError returns the error for a topic or channel that does not exist. Its hint suggests the
// most similar of names.
func notFoundError(kind, name string, names []string) error {
	if !wire.ValidChannel(name) { // the rule for topics is the same
		kind, _, _ = strings.Cut(kind, " ")
		return invalidName(kind, name)
	}
	f := &failure{exitFailed, fmt.Errorf("there is no %s called %s", kind, name), ""}
	if near := suggest.Nearest(name, names); near != "" {
		f.hint = "did you mean " + near + "?"
	} else if word, _, _ := strings.Cut(kind, " "); len(names) > 0 {
		f.hint = fmt.Sprintf("see nsqctl %s ls", word)
	}
	return f
}
