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
	verb     clusterinfo.Verb
	topics   string // help text of the topic command
	channels string // help text of the channel command
}

var (
	pauseAction = action{
		verb:     clusterinfo.Pause,
		topics:   "Pause topics: queue new messages without passing them to channels",
		channels: "Pause channels: queue new messages without delivering them to consumers",
	}
	unpauseAction = action{
		verb:     clusterinfo.Unpause,
		topics:   "Unpause topics: resume passing messages to channels",
		channels: "Unpause channels: resume delivering messages to consumers",
	}
	emptyAction = action{
		verb:     clusterinfo.Empty,
		topics:   "Discard the messages queued in topics; messages already in channels are kept",
		channels: "Discard all messages in channels",
	}
	deleteAction = action{
		verb:     clusterinfo.Delete,
		topics:   "Delete topics, their channels and all their messages",
		channels: "Delete channels and their messages, and disconnect their consumers",
	}
)

// on returns a for a topic or, if channel is not empty, for a channel.
func (a action) on(topic, channel string) clusterinfo.Action {
	return clusterinfo.Action{Verb: a.verb, Topic: topic, Channel: channel}
}

// An object is a plan in the output of --dry-run.
type object struct {
	Action   string   `json:"action"`
	Topic    string   `json:"topic"`
	Channel  string   `json:"channel,omitempty"`
	Messages int64    `json:"messages"` // messages that it holds
	Clients  int64    `json:"clients"`  // connected consumers
	Nodes    []string `json:"nodes"`
	// InCopies is the part of Messages that replicas store for absent primaries.
	InCopies int64    `json:"messages_in_copies,omitempty"`
	Warnings []string `json:"warnings,omitempty"`

	stale int
}

var objectColumns = []render.Column[object]{
	{Name: "WOULD", Cell: func(o object) render.Cell { return render.Cell{Text: o.Action} }},
	{Name: "TOPIC", Cell: func(o object) render.Cell { return render.Cell{Text: o.Topic} }},
	{Name: "CHANNEL", Cell: func(o object) render.Cell { return render.Cell{Text: format.OrDash(o.Channel)} }},
	{Name: "MESSAGES", Right: true, Cell: number(func(o object) int64 { return o.Messages })},
	{Name: "CLIENTS", Right: true, Cell: number(func(o object) int64 { return o.Clients })},
	{Name: "NSQDS", Cell: func(o object) render.Cell { return nsqdsCell(len(o.Nodes), o.stale) }},
}

func objectsOf(plans []*clusterinfo.Plan) []object {
	objects := make([]object, len(plans))
	for i, plan := range plans {
		objects[i] = object{
			Action: string(plan.Verb), Topic: plan.Topic, Channel: plan.Channel,
			Messages: plan.Messages(), Clients: plan.Consumers, Nodes: plan.Addresses(),
			InCopies: plan.Copies.Messages, Warnings: append(clusterinfo.Warnings(plan), plan.Caveats...),
		}
		for _, h := range plan.NSQDs {
			if h.Stale {
				objects[i].stale++
			}
		}
	}
	return objects
}

// A selection holds the flags that select an action's objects and control confirmation.
type selection struct {
	match    pattern
	inactive bool // only objects that no running nsqd has
	yes, dry bool

	unread []string // with inactive: the missing nsqds, whose topics and channels are unknown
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

// noteInactiveTopics reports the topics whose channels --inactive skips, because no nsqd has the topic. args are
// those of a channel command.
func (p *program) noteInactiveTopics(s *selection, v *clusterinfo.View, args []string) {
	if !s.inactive {
		return
	}
	var skipped []string
	for _, t := range v.Topics {
		prefix := t.Name + "/"
		if len(args) == 1 {
			prefix = ""
		}
		matches := func(c *clusterinfo.Channel) bool { return s.match.ok(prefix + c.Name) }
		if t.Inactive() && (len(args) == 0 || args[0] == t.Name) && slices.ContainsFunc(t.Channels, matches) {
			skipped = append(skipped, t.Name)
		}
	}
	if skipped != nil {
		p.console.note("skipping the channels of %s: no running nsqd has the topic, and a stopped nsqd may need them; "+
			"to delete one, run nsqctl channel delete TOPIC CHANNEL", format.List(skipped))
	}
}

// bulk reports whether the flags select the objects, instead of names.
func (s *selection) bulk() bool { return s.match.given() || s.inactive }

// selectsTopic reports whether the flags select t.
func (s *selection) selectsTopic(t *clusterinfo.Topic) bool {
	mayBeOnMissingNSQD := s.unread != nil || slices.ContainsFunc(t.Channels, onAbsentNSQD)
	unused := t.Inactive() && !mayBeOnMissingNSQD
	return s.bulk() && s.match.ok(t.Name) && (!s.inactive || unused)
}

// selectsChannel reports whether the flags select c, a channel of t. name is compared with --match. As for the expiry
// of names, no channel is unused while no nsqd has its topic: its consumers cannot subscribe.
func (s *selection) selectsChannel(t *clusterinfo.Topic, c *clusterinfo.Channel, name string) bool {
	mayBeOnMissingNSQD := t.StaleNodes > 0 || onAbsentNSQD(c) || s.unread != nil
	unused := c.Inactive() && !t.Inactive() && !mayBeOnMissingNSQD
	return s.match.ok(name) && (!s.inactive || unused)
}

// onAbsentNSQD reports whether the registry records that a disconnected nsqd has c.
func onAbsentNSQD(c *clusterinfo.Channel) bool {
	return c.Unregistered != nil && c.Unregistered.Absent > 0
}

func (s *selection) flags(cmd *cobra.Command, a action, match string) {
	cmd.Flags().Var(&s.match, "match", match)
	if a.verb == clusterinfo.Delete {
		cmd.Flags().BoolVar(&s.inactive, "inactive", false,
			"select only those that are in the registry and on no running nsqd; without --match, select all of them")
	}
	cmd.Flags().BoolVar(&s.dry, "dry-run", false, "show what would change, without changing anything")
	yes := "do not ask for confirmation"
	if !a.verb.Discards() {
		yes = "no effect, because this command never asks for confirmation; accepted for scripts"
	}
	cmd.Flags().BoolVarP(&s.yes, "yes", "y", false, yes)
}

func newTopicActionCommand(p *program, a action) *cobra.Command {
	var s selection
	cmd := &cobra.Command{
		Use: string(a.verb) + " [TOPIC...]", Short: a.topics,
		Example: examples(
			"nsqctl topic "+string(a.verb)+" orders",
			"nsqctl topic "+string(a.verb)+" --match 'test-.*' --dry-run",
		),
		ValidArgsFunction: p.completeTopics,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 == s.bulk() {
				return usageError("usage: "+cmd.UseLine(), "specify either topic names or --match")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.act(cmd.Context(), a, &s, func(ctx context.Context) (*clusterinfo.View, []clusterinfo.Action, error) {
				return p.findTopicActions(ctx, a, &s, args)
			})
		},
	}

	s.flags(cmd, a, "select all topics whose whole name matches this regular `expression`")
	return cmd
}

// findTopicActions is the actionFinder of the topic commands.
func (p *program) findTopicActions(
	ctx context.Context, a action, s *selection, args []string,
) (*clusterinfo.View, []clusterinfo.Action, error) {
	v, err := p.view(ctx)
	if err != nil {
		return nil, nil, err
	}
	p.findUnreadNSQDs(s, v)
	return v, selectTopics(v, a, s, args), nil
}

func newChannelActionCommand(p *program, a action) *cobra.Command {
	var s selection
	cmd := &cobra.Command{
		Use: string(a.verb) + " [TOPIC] [CHANNEL...]", Short: a.channels,
		Example: examples(
			"nsqctl channel "+string(a.verb)+" orders billing",
			"nsqctl channel "+string(a.verb)+" --match '.*/audit' --dry-run",
		),
		ValidArgsFunction: p.completeChannels,
		Args: func(cmd *cobra.Command, args []string) error {
			if (s.bulk() && len(args) > 1) || (!s.bulk() && len(args) < 2) {
				return usageError("usage: "+cmd.UseLine(), "specify either a topic and channel names, or --match with at most one topic")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.act(cmd.Context(), a, &s, func(ctx context.Context) (*clusterinfo.View, []clusterinfo.Action, error) {
				return p.findChannelActions(ctx, a, &s, args)
			})
		},
	}

	s.flags(cmd, a, "select all channels of TOPIC whose whole name matches this regular `expression`; "+
		"without TOPIC, match against topic/channel")
	return cmd
}

// findChannelActions is the actionFinder of the channel commands.
func (p *program) findChannelActions(
	ctx context.Context, a action, s *selection, args []string,
) (*clusterinfo.View, []clusterinfo.Action, error) {
	v, err := p.channelView(ctx, args...)
	if err != nil {
		return nil, nil, err
	}
	p.findUnreadNSQDs(s, v)
	p.noteInactiveTopics(s, v, args)
	actions, err := selectChannels(v, a, s, args)
	return v, actions, err
}

// selectTopics returns a for each topic that is named in args or selected by s.
func selectTopics(v *clusterinfo.View, a action, s *selection, args []string) (actions []clusterinfo.Action) {
	for _, name := range args {
		actions = append(actions, a.on(name, ""))
	}
	for _, t := range v.Topics {
		if s.selectsTopic(t) {
			actions = append(actions, a.on(t.Name, ""))
		}
	}
	return actions
}

// selectChannels returns a for each channel that is named in args or selected by s.
func selectChannels(v *clusterinfo.View, a action, s *selection, args []string) (actions []clusterinfo.Action, err error) {
	switch {
	case !s.bulk():
		for _, name := range args[1:] {
			if name == "" { // it would select the topic
				return nil, invalidName("channel", name)
			}
			actions = append(actions, a.on(args[0], name))
		}
	case len(args) == 1:
		t, err := topicOf(v, args[0])
		if err != nil {
			return nil, err
		}
		for _, c := range t.Channels {
			if s.selectsChannel(t, c, c.Name) {
				actions = append(actions, a.on(t.Name, c.Name))
			}
		}
	default:
		for _, t := range v.Topics {
			for _, c := range t.Channels {
				if s.selectsChannel(t, c, t.Name+"/"+c.Name) {
					actions = append(actions, a.on(t.Name, c.Name))
				}
			}
		}
	}
	return actions, nil
}

// An actionFinder reads the cluster's current state, and returns it with the selected actions.
type actionFinder func(context.Context) (*clusterinfo.View, []clusterinfo.Action, error)

// planActions plans the actions that find returns. It fails if a topic or channel does not exist.
func (p *program) planActions(ctx context.Context, s *selection, find actionFinder) (*clusterinfo.View, []*clusterinfo.Plan, error) {
	v, actions, err := find(ctx)
	if err != nil {
		return nil, nil, err
	}
	plans := p.daemons.client.Plan(ctx, v, actions...)
	for _, plan := range plans {
		switch {
		case len(plan.Copies.Primaries) > 0: // no View has the queues of copies
		case plan.Channel == "":
			_, err = topicOf(v, plan.Topic)
		default:
			_, err = channelOf(v, plan.Topic, plan.Channel)
		}
		if err != nil {
			return nil, nil, err
		}
	}
	return v, slices.DeleteFunc(plans, func(plan *clusterinfo.Plan) bool { return s.inactive && plan.Copies.Messages > 0 }), nil
}

// planAgain returns the current plans for the confirmed queues, because the prompt may have been open for
// long. It fails if their nsqds have changed. It ignores queues that have begun to match the selection.
func (p *program) planAgain(
	ctx context.Context, s *selection, find actionFinder, confirmed []*clusterinfo.Plan,
) (*clusterinfo.View, []*clusterinfo.Plan, error) {
	v, plans, err := p.planActions(ctx, s, find)
	if err != nil {
		return nil, nil, err
	}
	shown := make(map[string]bool)
	for _, plan := range confirmed {
		shown[plan.Name()] = true
	}
	plans = slices.DeleteFunc(plans, func(plan *clusterinfo.Plan) bool { return !shown[plan.Name()] })
	if err := clusterinfo.CheckScope(clusterinfo.Scope(confirmed...), plans...); err != nil {
		return nil, nil, scopeFailure(err)
	}
	known := clusterinfo.Warnings(confirmed...)
	p.console.noteEach("warning", slices.DeleteFunc(clusterinfo.Warnings(plans...), func(w string) bool {
		return slices.Contains(known, w)
	}))
	return v, plans, nil
}

// scopeFailure returns the failure for clusterinfo.ErrScopeChanged.
func scopeFailure(err error) error {
	return &failure{exitFailed, fmt.Errorf("%w; nothing was changed", err), "run the command again to see the current state"}
}

// act performs the actions that find returns, and prints the results. Destructive actions require
// confirmation. With --dry-run, it only lists the plans.
func (p *program) act(ctx context.Context, a action, s *selection, find actionFinder) error {
	v, plans, err := p.planActions(ctx, s, find)
	if err != nil {
		return err
	}

	asks := a.verb.Discards() && !s.yes
	p.console.noteEach("warning", clusterinfo.Warnings(plans...))
	if s.dry || asks {
		p.console.noteEach("warning", clusterinfo.Caveats(plans...))
	}

	objects := objectsOf(plans)
	if s.dry {
		p.console.note("nothing was changed (--dry-run)")
		return p.console.write(&render.Page{Value: objects, Text: func(t *render.Writer) { render.Table(t, objectColumns, objects) }})
	}

	if len(plans) == 0 {
		flag := "--match"
		if s.inactive {
			flag = "--inactive"
		}
		p.console.note("nothing matches %s; nothing was changed", flag)
		return p.console.showResults([]actionResult{})
	}

	if asks {
		if err := p.console.confirm(ctx, false, confirmationPrompt(a, objects)); err != nil {
			return err
		}
		v, plans, err = p.planAgain(ctx, s, find, plans)
		if err != nil {
			return err
		}
	}

	return p.applyPlans(ctx, v, plans)
}

// applyPlans performs plans in order, records them in the audit log, and prints the results.
func (p *program) applyPlans(ctx context.Context, v *clusterinfo.View, plans []*clusterinfo.Plan) error {
	var all []actionResult
	for _, plan := range plans {
		results := p.daemons.client.Apply(ctx, targets(v), plan)
		plan.Caveats = append(plan.Caveats, clusterinfo.ResultCaveats(results)...)
		all = append(all, newActionResult(string(plan.Verb), plan.Topic, plan.Channel, results))
		if ctx.Err() != nil {
			break
		}
	}
	p.audit.recordResults(ctx, v, all)
	p.console.noteEach("note", clusterinfo.Caveats(plans...))
	return p.console.showResults(all)
}

// noteEach prints each sentence after label.
func (con *console) noteEach(label string, sentences []string) {
	for _, sentence := range sentences {
		con.note("%s: %s", label, sentence)
	}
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
		names = append(names, a.on(o.Topic, o.Channel).Name())
	}

	what := strings.Join(names, ", ")
	if len(names) > 5 {
		what = fmt.Sprintf("%s and %d more", strings.Join(names[:5], ", "), len(names)-5)
	}

	cost := fmt.Sprintf("This discards %s on %s", format.Count(int(messages), "message"), format.Count(len(nsqds), "nsqd"))
	if inCopies > 0 {
		cost += fmt.Sprintf(" (%s in the copies of absent nsqds)", format.Integer(inCopies))
	}
	if clients > 0 && a.verb == clusterinfo.Delete {
		cost += fmt.Sprintf(" and disconnects %s", format.Count(int(clients), "consumer"))
	}
	return fmt.Sprintf("%s%s %s? %s.", strings.ToUpper(string(a.verb[:1])), a.verb[1:], what, cost)
}

// invalidName returns the usage error for an invalid topic or channel name.
func invalidName(kind, name string) error {
	return usageError("names have 1 to 64 letters, digits, '.', '_' or '-', and may end in #ephemeral",
		"%q is not a valid %s name", name, kind)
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
