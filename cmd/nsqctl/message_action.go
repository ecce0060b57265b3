package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/cli/suggest"
)

// A messageAction is an operation on selected messages of a channel.
type messageAction struct {
	name, past string // of the command
	verb       string // in nsqd's API, JSON output and the audit log
	short      string
	example    string // flags that the examples need
	question   string // first word of the confirmation; "": none is asked
}

var messageActions = []messageAction{
	{"delete", "deleted", "delete", "Discard messages as if they were finished", "", "Delete"},
	{"prioritize", "prioritized", "hurry", "Deliver messages next, even if they are deferred", "", ""},
	{"move", "moved", "move", "Publish messages to another topic and remove them from the channel", " --to=orders-failed", "Move"},
}

// A messageChange holds the flags and arguments of a messageAction.
type messageChange struct {
	messageAction
	filter   filterFlags
	ids      []string
	most     int
	all      bool
	to       string
	create   bool
	yes, dry bool
}

func newMessageActionCommand(p *program, a messageAction) *cobra.Command {
	c := messageChange{messageAction: a}
	start := "nsqctl message " + a.name + " orders billing "
	cmd := &cobra.Command{
		Use: a.name + " TOPIC CHANNEL [ID...]", Short: a.short,
		Example: examples(start+"18f3a2b4c5d6e000"+a.example, start+"--min-attempts=100"+a.example+" --dry-run"),
		Long: a.short + ".\n\nSelect the messages by ID, with filters, or with --all. In-flight messages are\n" +
			"not changed: pause the channel and wait until they are requeued or time out.",
		ValidArgsFunction: p.completeChannels,
		Args: func(cmd *cobra.Command, args []string) error {
			return between(2, "TOPIC", "CHANNEL")(cmd, args[:min(len(args), 2)])
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			c.ids = args[2:]
			if err := c.validate(args[0], args[1]); err != nil {
				return err
			}
			return p.changeMessages(cmd.Context(), args[0], args[1], &c)
		},
	}

	c.filter.register(cmd)
	cmd.Flags().BoolVar(&c.all, "all", false, "select messages without a filter")
	cmd.Flags().IntVarP(&c.most, "number", "n", 10_000, "select at most this many messages with filters or --all")
	addConfirmFlags(cmd, &c.yes, &c.dry)
	if a.question == "" {
		cmd.Flags().Lookup("yes").Usage = "no effect, because this command never asks for confirmation; accepted for scripts"
	}
	if a.verb == "move" {
		cmd.Flags().StringVar(&c.to, "to", "", "destination `topic` (required)")
		cmd.Flags().BoolVar(&c.create, "create", false, "create the destination topic if it does not exist")
	}
	return cmd
}

func (c *messageChange) validate(topic, channel string) error {
	filtered := c.all || c.filter.MessageFilter != wire.MessageFilter{}
	switch {
	case channel == "":
		return invalidName("channel", channel)
	case filtered == (len(c.ids) > 0):
		return usageError("the filters are --state, --min-attempts and --contains", "specify either message IDs, or filters or --all")
	case c.most < 1:
		return usageError("", "-n must be at least 1, not %d", c.most)
	case c.verb == "move" && (c.to == "" || c.to == topic):
		return usageError("", "--to must name a topic other than %s", topic)
	case c.verb == "move" && !wire.ValidTopic(c.to):
		return invalidName("topic", c.to)
	}
	return validMessageIDs(c.ids)
}

// checkDestination fails if a move would create its destination without --create.
func (c *messageChange) checkDestination(v *clusterinfo.View) error {
	if c.to == "" || c.create || v.Topic(c.to) != nil {
		return nil
	}
	var names []string
	for _, t := range v.Topics {
		names = append(names, t.Name)
	}
	hint := "add --create to create it"
	if near := suggest.Nearest(c.to, names); near != "" {
		hint = "did you mean " + near + "? Otherwise, " + hint
	}
	return &failure{exitFailed, fmt.Errorf("there is no topic %s", c.to), hint}
}

// selectMessages returns the messages that c names or matches. more reports that -n cut them short.
func (c *messageChange) selectMessages(ctx context.Context, q *messageQueue) (rows []messageRow, more bool, err error) {
	rows = []messageRow{}
	if len(c.ids) > 0 {
		found, err := q.find(ctx, c.ids)
		for _, m := range found {
			rows = append(rows, newMessageRow(m))
		}
		return rows, false, c.withRole(err)
	}
	more, err = q.each(ctx, c.most, func(m locatedMessage) bool {
		rows = append(rows, newMessageRow(m))
		return true
	})
	if err != nil {
		err = &failure{exitFailed, fmt.Errorf("select messages: %w", c.withRole(err)),
			"nothing was changed; select a working nsqd with --nsqd, or give message IDs"}
	}
	return rows, more, err
}

// withRole returns err, the error of selecting messages. A denial names the role that the whole command requires.
func (c *messageChange) withRole(err error) error {
	if c.dry || c.verb == "hurry" {
		return err
	}
	return clusterinfo.RequiringAdmin(err)
}

// describe names n of the selected messages, and their destination if they have one.
func (c *messageChange) describe(q *messageQueue, n int) string {
	text := format.Count(n, "message") + " of channel " + q.query.Channel + " of topic " + q.query.Topic
	if c.to != "" {
		text += " to topic " + c.to
	}
	return text
}

func (p *program) changeMessages(ctx context.Context, topic, channel string, c *messageChange) error {
	q, err := p.messageQueue(ctx, topic, channel, &c.filter)
	if err != nil {
		return err
	}
	if err := c.checkDestination(q.view); err != nil {
		return err
	}

	rows, more, err := c.selectMessages(ctx, q)
	switch {
	case err != nil:
		return err
	case more:
		p.console.note("the selection stops after %s; raise -n or repeat the command for the others", format.Count(len(rows), "message"))
	case len(rows) == 0:
		p.console.note("no message in %s matches; nothing was changed", q)
	}

	if c.to != "" && len(rows) > 0 {
		for _, warning := range q.view.MoveWarnings(c.to) {
			p.console.note("warning: %s", warning)
		}
	}

	if c.dry {
		p.console.note("nothing was changed (--dry-run)")
		return p.console.writeMessages(rows)
	}
	if c.question != "" && len(rows) > 0 {
		if err := p.console.confirm(ctx, c.yes, c.question+" "+c.describe(q, len(rows))+"?"); err != nil {
			return err
		}
	}

	results := c.apply(ctx, q, rows)
	p.recordMessageChange(ctx, q, c, results)
	return p.console.showMessageResults(append(results, c.absentResults(q.view)...), more)
}

// absentResults returns a failed result for each absent nsqd that may have messages that match c's filters.
func (c *messageChange) absentResults(v *clusterinfo.View) (results []messageResult) {
	if len(c.ids) > 0 || c.filter.nsqd != "" {
		return nil
	}
	for _, n := range v.Nodes {
		if v.MayHaveAnyTopic(n) {
			err := &clusterinfo.DaemonError{Address: n.Address, Err: clusterinfo.SkipError(n)}
			results = append(results, messageResult{
				Action: c.verb, NSQD: n.Address, Outcome: "failed", Error: err.Error(), command: c.name,
			})
		}
	}
	return results
}

// A messageResult is the result of a messageAction on one nsqd.
type messageResult struct {
	Action   string `json:"action"`
	NSQD     string `json:"nsqd"`
	Selected int    `json:"selected"`
	Changed  int    `json:"changed"`
	Outcome  string `json:"outcome"` // see outcome; failed unless all messages were changed
	Error    string `json:"error,omitempty"`
	event    outcome
	command  string // shown in the table instead of Action, if set
}

var messageResultColumns = []render.Column[messageResult]{
	{Name: "ACTION", Cell: func(r messageResult) render.Cell { return render.Cell{Text: cmp.Or(r.command, r.Action)} }},
	{Name: "NSQD", Cell: func(r messageResult) render.Cell { return render.Cell{Text: r.NSQD} }},
	{Name: "SELECTED", Right: true, Cell: number(func(r messageResult) int64 { return int64(r.Selected) })},
	{Name: "CHANGED", Right: true, Cell: number(func(r messageResult) int64 { return int64(r.Changed) })},
}

// apply changes the messages, each on its own nsqd.
func (c *messageChange) apply(ctx context.Context, q *messageQueue, rows []messageRow) []messageResult {
	ids := make(map[string][]string)
	for _, m := range rows {
		ids[m.NSQD] = append(ids[m.NSQD], m.ID)
	}
	results := []messageResult{}
	for _, n := range q.nodes {
		if selected := len(ids[n.Address]); selected > 0 {
			results = append(results, messageResult{Action: c.verb, NSQD: n.Address, Selected: selected, command: c.name})
		}
	}
	forEachConcurrently(len(results), func(i int) {
		r := &results[i]
		start := time.Now()
		var err error
		r.Changed, err = q.client.ChangeMessages(ctx, r.NSQD, q.query.Topic, q.query.Channel, c.verb, ids[r.NSQD], c.to)
		result := clusterinfo.Result{Address: r.NSQD, Kind: "nsqd", Err: err, Took: time.Since(start)}
		r.event = newActionResult(c.verb, "", "", []clusterinfo.Result{result}).Results[0]
		r.Outcome, r.Error = r.event.Outcome, r.event.Error
	})
	return results
}

// recordMessageChange writes the results to the audit log, under the action names of nsqadmin.
func (p *program) recordMessageChange(ctx context.Context, q *messageQueue, c *messageChange, results []messageResult) {
	if len(results) == 0 {
		return
	}
	e := cluster.Event{Action: c.verb + "_messages", Topic: q.query.Topic, Channel: q.query.Channel}
	selected, changed := 0, 0
	for _, r := range results {
		selected += r.Selected
		changed += r.Changed
		if len(e.Results) < maxRecorded {
			e.Results = append(e.Results, cluster.EventResult(r.event))
		}
	}
	text := c.past + " " + c.describe(q, changed)
	if changed < selected {
		text += fmt.Sprintf(", of %d selected", selected)
	}
	p.audit.record(ctx, targets(q.view), e, text)
}

// showMessageResults prints the results. It returns a failure unless all selected messages were
// changed and no more may match.
func (con *console) showMessageResults(results []messageResult, more bool) error {
	text := func(t *render.Writer) { render.Table(t, messageResultColumns, results) }
	if err := con.write(&render.Page{Value: results, Text: text}); err != nil {
		return err
	}
	code := exitFailed
	var problems []string
	for _, r := range results {
		if r.Changed > 0 {
			code = exitPartial
		}
		if r.Error != "" {
			problems = append(problems, r.Error)
		}
	}
	switch {
	case problems != nil:
		return &failure{code, errors.New(strings.Join(problems, "; ")), ""}
	case more:
		return &failure{code: exitPartial}
	}
	return nil
}
