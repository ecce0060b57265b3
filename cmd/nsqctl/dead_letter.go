package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/escape"
)

func newDeadLetterCommand(p *program) *cobra.Command {
	return group("dead-letter", "Count, list and delete dead letters by source and reason",
		newDeadLetterCountCommand(p), newDeadLetterListCommand(p), newDeadLetterDeleteCommand(p))
}

// deadLetterFlags holds the argument and the flags that select dead letters.
type deadLetterFlags struct {
	clusterinfo.DeadLetterForm
	topic, from string
	filter      wire.DeadLetterFilter // set by parse
	cmd         *cobra.Command        // set by parse
	allowLive   bool                  // the topic may be the source of a dead-letter policy
}

func (f *deadLetterFlags) register(p *program, cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.Source, "source", "", "select only the dead letters from this `queue`: TOPIC/CHANNEL, or TOPIC for all its channels")
	flags.StringVar(&f.Reason, "reason", "", "select only the dead letters with this `reason`: attempts, expired or unknown")
	flags.StringVar(&f.Since, "since", "",
		"select only messages that became dead letters since this `time`: a duration such as 2h, a date or time in UTC, or RFC 3339")
	flags.StringVar(&f.Until, "until", "", "select only messages that became dead letters before this `time`")
	flags.StringVar(&f.Contains, "contains", "", "select only messages whose body contains this `text`")
	flags.StringSliceVar(&f.IDs, "id", nil, "select only the message with this `ID` or original ID; may be repeated or comma-separated")
	flags.StringVar(&f.from, "from-channel", "", "take the messages only from the dead-letter topic's channel with this `name`")
	cmd.RegisterFlagCompletionFunc("reason",
		cobra.FixedCompletions([]string{wire.ReasonAttempts, wire.ReasonExpired, wire.ReasonUnknown},
			cobra.ShellCompDirectiveNoFileComp))
	cmd.RegisterFlagCompletionFunc("from-channel",
		func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
			return p.completeChannels(cmd, append(args, "")[:1], word)
		})
}

// parse validates the flags and the dead-letter topic, and sets f.filter.
func (f *deadLetterFlags) parse(cmd *cobra.Command, topic string) (err error) {
	f.topic = topic
	f.cmd = cmd
	if err := durableName("topic", topic); err != nil {
		return err
	}
	if cmd.Flags().Changed("from-channel") {
		if err := durableName("channel", f.from); err != nil {
			return err
		}
	}
	for name, value := range map[string]string{
		"source": f.Source, "reason": f.Reason, "since": f.Since,
		"until": f.Until, "contains": f.Contains, "id": strings.Join(f.IDs, ""),
	} {
		if value == "" && cmd.Flags().Changed(name) { // probably an unset shell variable, which must not select everything
			return usageError("", "--%s is empty", name)
		}
	}
	if f.filter, err = f.Parse(time.Now()); err != nil {
		return usageError("see "+cmd.CommandPath()+" --help", "%w", err)
	}
	return nil
}

// commandFor returns the command that applies the selection to the dead letters that the named queue has
// moved to topic. It omits --yes, because the user has not seen those messages.
func (f *deadLetterFlags) commandFor(topic string) string {
	source := cmp.Or(f.Source, clusterinfo.SourceOf(wire.DeadLetterGroup{Topic: f.topic, Channel: f.from}))
	words := []string{f.cmd.CommandPath(), escape.ShellWord(topic), escape.ShellWord("--source=" + source)}
	f.cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		switch {
		case !flag.Changed, slices.Contains([]string{"source", "from-channel", "all", "yes"}, flag.Name):
		case flag.Name == "id":
			words = append(words, escape.ShellWord("--id="+strings.Join(f.IDs, ",")))
		default:
			words = append(words, escape.ShellWord("--"+flag.Name+"="+flag.Value.String()))
		}
	})
	return strings.Join(words, " ")
}

func durableName(kind, name string) error {
	if !wire.ValidChannel(name) { // the rule for topics is the same
		return invalidName(kind, name)
	} else if wire.Ephemeral(name) {
		return usageError("", "%s %s is ephemeral; the source and the destination must be durable", kind, name)
	}
	return nil
}

// A deadLetterSet is a selection of dead letters, with the nsqds that may hold them.
type deadLetterSet struct {
	*clusterinfo.DeadLetterPlan
	view   *clusterinfo.View
	notes  []string
	change bool // the command changes the messages, which requires the role admin
}

// deadLetters returns the selection that the parsed flags describe.
func (p *program) deadLetters(ctx context.Context, f *deadLetterFlags) (*deadLetterSet, error) {
	v, err := p.channelView(ctx, f.topic)
	if err != nil {
		return nil, err
	}
	if _, err := topicOf(v, f.topic); err != nil {
		return nil, err
	}

	plan, err := v.PlanDeadLetters(clusterinfo.DeadLetterQuery{Topic: f.topic, Channel: f.from, Filter: f.filter, AllowLive: f.allowLive})
	if source, ok := errors.AsType[*clusterinfo.DeadLetterSource](err); ok {
		return nil, usageError("name the dead-letter topic: "+f.commandFor(source.Destinations[0]), "%w", err)
	}
	if err != nil {
		return nil, usageError("select one with --from-channel", "%w", err)
	}
	if f.from != "" {
		if _, err := channelOf(v, f.topic, f.from); err != nil {
			return nil, err
		}
	}

	s := &deadLetterSet{DeadLetterPlan: plan, view: v}
	if plan.Omitted != "" {
		s.notes = append(s.notes, "note: "+plan.Omitted)
	}
	if len(plan.Queues) > 1 {
		s.notes = append(s.notes, fmt.Sprintf("note: The source includes %s, the only durable channel of %s.", plan.Queues[1], f.topic))
	}
	return s, nil
}

// confirmDeadLetters asks question about the counted selection s and then plans again, unless yes is set. It
// sets the error of the holders that must not be changed, and appends those that s lacks.
func (p *program) confirmDeadLetters(ctx context.Context, f *deadLetterFlags, s *deadLetterSet, yes bool, question string) error {
	for _, h := range s.Holders {
		if h.Err != nil && !yes {
			p.console.note("warning: the messages of nsqd %s are not counted: %v", h.Node.Address, h.Err)
		}
	}

	if err := p.console.confirm(ctx, yes, question); err != nil || yes {
		return err
	}

	current, err := p.deadLetters(ctx, f)
	if err != nil {
		return err
	}
	if err := current.CheckScope(s.Scope()); err != nil {
		return scopeFailure(err)
	}

	for _, h := range current.Holders {
		if shown := s.Holder(h.Node.Address); shown != nil {
			shown.Err = cmp.Or(h.Err, shown.Err)
		} else if h.Err != nil {
			s.Holders = append(s.Holders, h)
		}
	}
	return nil
}

// eachHolder calls ask concurrently for the holders that have messages and no error, and stores its error.
func (s *deadLetterSet) eachHolder(ask func(i int, h *clusterinfo.DeadLetterHolder) error) {
	forEachConcurrently(len(s.Holders), func(i int) {
		if h := &s.Holders[i]; h.Err == nil && h.Ready+h.Unready > 0 {
			h.Err = ask(i, h)
		}
	})
}

// count sets the groups of each holder, and returns their sum.
func (s *deadLetterSet) count(ctx context.Context, client *clusterinfo.Client) (all clusterinfo.DeadLetterGroups) {
	s.eachHolder(func(_ int, h *clusterinfo.DeadLetterHolder) (err error) {
		h.Groups, err = client.CountDeadLetters(ctx, h.Node.Address, s.DeadLetters)
		if s.change {
			err = clusterinfo.RequiringAdmin(err)
		}
		return interrupted(ctx, err)
	})
	for _, h := range s.Holders {
		all = all.Add(h.Groups)
	}
	return all
}

// incomplete returns the failure for the holders that have an error, or nil.
func (s *deadLetterSet) incomplete() error {
	f := &failure{code: exitFailed}
	var reasons []string
	for _, h := range s.Holders {
		if h.Err == nil {
			f.code = exitPartial
			continue
		}
		reasons = append(reasons, fmt.Sprintf("nsqd %s: %v", h.Node.Address, h.Err))
		f.hint = cmp.Or(f.hint, accessHint(h.Err, s.change))
	}
	if reasons == nil {
		return nil
	}
	f.err = fmt.Errorf("the dead letters of some nsqds are missing: %s", strings.Join(reasons, "; "))
	return f
}

// accessHint returns the fix for an error that repeating the command does not cure, or "". For change, see
// clusterinfo.DeadLetterAccess.
func accessHint(err error, change bool) string {
	switch {
	case clusterinfo.DeniedRole(err):
		return deniedHint(err, clusterinfo.DeadLetterAccess(change)+"; use a different --tls-cert or --nsqd-token")
	case errors.Is(err, clusterinfo.ErrNotAllowed):
		return clusterinfo.DeadLetterAccess(change) + "; run the command on the nsqd's host, or add this host to the list; " +
			clusterinfo.KeepLoopback
	}
	return ""
}

func ageCell(unixNanos int64) render.Cell {
	return render.Cell{Text: format.CompactDuration(max(0, time.Since(time.Unix(0, unixNanos))))}
}

// A deadLetterCount is a row of dead-letter count. Times are in Unix nanoseconds.
type deadLetterCount struct {
	Source string `json:"source"` // empty if unknown
	Reason string `json:"reason"`
	Count  int64  `json:"count"`
	Oldest int64  `json:"oldest"`
	Newest int64  `json:"newest"`
}

var deadLetterCountColumns = []render.Column[deadLetterCount]{
	{Name: "SOURCE", Cell: func(r deadLetterCount) render.Cell { return render.Cell{Text: format.OrDash(r.Source)} }},
	{Name: "REASON", Cell: func(r deadLetterCount) render.Cell { return render.Cell{Text: r.Reason} }},
	{Name: "COUNT", Right: true, Cell: number(func(r deadLetterCount) int64 { return r.Count })},
	{Name: "OLDEST", Right: true, Cell: func(r deadLetterCount) render.Cell { return ageCell(r.Oldest) }},
	{Name: "NEWEST", Right: true, Cell: func(r deadLetterCount) render.Cell { return ageCell(r.Newest) }},
}

func newDeadLetterCountCommand(p *program) *cobra.Command {
	var f deadLetterFlags
	cmd := &cobra.Command{
		Use: "count TOPIC [CHANNEL]", Short: "Count the dead letters of a topic by source and reason",
		Example: examples("nsqctl dead-letter count orders.dead", "nsqctl dead-letter count orders.dead --since=2h -o json"),
		Long: "Counts the messages of a dead-letter topic on all nsqds, without consuming them.\n" +
			"OLDEST and NEWEST are the times since the messages became dead letters.",
		Args: exactly("TOPIC"), ValidArgsFunction: p.completeOneTopic,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.parse(cmd, args[0]); err != nil {
				return err
			}
			return p.console.show(cmd.Context(), func(ctx context.Context) (*render.Page, error) { return p.deadLetterCountPage(ctx, &f) })
		},
	}
	f.register(p, cmd)
	return cmd
}

func (p *program) deadLetterCountPage(ctx context.Context, f *deadLetterFlags) (*render.Page, error) {
	s, err := p.deadLetters(ctx, f)
	if err != nil {
		return nil, err
	}

	rows := []deadLetterCount{}
	for _, g := range s.count(ctx, p.daemons.client) {
		rows = append(rows, deadLetterCount{clusterinfo.SourceOf(g), g.Reason, g.Count, g.Oldest, g.Newest})
	}
	text := func(out *render.Writer) { render.Table(out, deadLetterCountColumns, rows) }
	return &render.Page{Value: rows, Err: s.incomplete(), Text: text}, nil
}

// A deadLetterRow is a row of dead-letter ls. Times are in Unix nanoseconds.
type deadLetterRow struct {
	ID         string `json:"id"`
	NSQD       string `json:"nsqd"`
	Source     string `json:"source"` // empty if unknown
	Reason     string `json:"reason"`
	Attempts   int    `json:"attempts"`  // in the source
	Timestamp  int64  `json:"timestamp"` // when it became a dead letter
	OriginalID string `json:"original_id"`
	Published  int64  `json:"original_timestamp"`
	Size       int    `json:"size"` // of the body, in bytes
	preview    string
}

func newDeadLetterRow(m locatedMessage) deadLetterRow {
	r := deadLetterRow{
		ID: m.ID, NSQD: m.node.Address, Reason: wire.ReasonUnknown, Timestamp: m.Timestamp, Size: m.Size,
		preview: newMessageRow(m).preview,
	}
	if o := m.Origin; o != nil {
		r.Source = clusterinfo.SourceOf(wire.DeadLetterGroup{Topic: o.Topic, Channel: o.Channel})
		r.Reason = o.Reason
		r.Attempts = int(o.Attempts)
		r.OriginalID = o.ID
		r.Published = o.Timestamp
	}
	return r
}

var deadLetterColumns = []render.Column[deadLetterRow]{
	{Name: "ID", Cell: func(r deadLetterRow) render.Cell { return render.Cell{Text: r.ID} }},
	{Name: "NSQD", Wide: true, Cell: func(r deadLetterRow) render.Cell { return render.Cell{Text: r.NSQD} }},
	{Name: "SOURCE", Cell: func(r deadLetterRow) render.Cell { return render.Cell{Text: format.OrDash(r.Source)} }},
	{Name: "REASON", Cell: func(r deadLetterRow) render.Cell { return render.Cell{Text: r.Reason} }},
	{Name: "ATTEMPTS", Right: true, Cell: number(func(r deadLetterRow) int64 { return int64(r.Attempts) })},
	{Name: "AGE", Right: true, Cell: func(r deadLetterRow) render.Cell { return ageCell(r.Timestamp) }},
	{Name: "ORIGINAL ID", Wide: true, Cell: func(r deadLetterRow) render.Cell { return render.Cell{Text: format.OrDash(r.OriginalID)} }},
	{Name: "PUBLISHED", Wide: true, Cell: func(r deadLetterRow) render.Cell {
		if r.Published == 0 {
			return render.Cell{Text: "-"}
		}
		return render.Cell{Text: time.Unix(0, r.Published).UTC().Format(time.RFC3339)}
	}},
	{Name: "BODY", Cell: func(r deadLetterRow) render.Cell { return render.Cell{Text: r.preview} }},
}

func newDeadLetterListCommand(p *program) *cobra.Command {
	var f deadLetterFlags
	var most int
	cmd := &cobra.Command{
		Use: "ls TOPIC [CHANNEL]", Short: "List dead letters with their origin, without consuming them",
		Example: examples(
			"nsqctl dead-letter ls orders.dead",
			"nsqctl dead-letter ls orders.dead --source=orders/billing --reason=expired -o wide",
		),
		Long: "Lists the oldest messages of a dead-letter topic. AGE is the time since a message\n" +
			"became a dead letter; -o wide adds its original ID and publish time. For a whole\n" +
			"body, use nsqctl message get.",
		Args: exactly("TOPIC"), ValidArgsFunction: p.completeOneTopic,
		RunE: func(cmd *cobra.Command, args []string) error {
			if most < 1 {
				return usageError("", "-n must be at least 1, not %d", most)
			}
			if err := f.parse(cmd, args[0]); err != nil {
				return err
			}
			return p.listDeadLetters(cmd.Context(), &f, most)
		},
	}

	f.register(p, cmd)
	cmd.Flags().IntVarP(&most, "number", "n", 20, "number of messages to list")
	return cmd
}

func (p *program) listDeadLetters(ctx context.Context, f *deadLetterFlags, most int) error {
	s, err := p.deadLetters(ctx, f)
	if err != nil {
		return err
	}

	lists := make([][]wire.Message, len(s.Holders))
	s.eachHolder(func(i int, h *clusterinfo.DeadLetterHolder) (err error) {
		// One more shows whether the list is complete.
		lists[i], err = p.daemons.client.ListDeadLetters(ctx, h.Node.Address, s.DeadLetters, max(most, most+1), previewBytes)
		return interrupted(ctx, err)
	})

	rows := []deadLetterRow{}
	for i, list := range lists {
		for _, m := range list {
			rows = append(rows, newDeadLetterRow(locatedMessage{m, s.Holders[i].Node}))
		}
	}
	slices.SortStableFunc(rows, func(a, b deadLetterRow) int { return cmp.Compare(a.Timestamp, b.Timestamp) })
	if len(rows) > most {
		rows = rows[:most]
		defer p.console.note("stopped after %s; raise -n to see more", format.Count(most, "message"))
	}

	text := func(out *render.Writer) { render.Table(out, deadLetterColumns, rows) }
	if err := p.console.write(&render.Page{Value: rows, Text: text}); err != nil {
		return err
	}
	return s.incomplete()
}

func newDeadLetterDeleteCommand(p *program) *cobra.Command {
	var f deadLetterFlags
	var all, yes, dry bool
	cmd := &cobra.Command{
		Use: "delete TOPIC [CHANNEL]", Short: "Delete selected dead letters",
		Example: examples(
			"nsqctl dead-letter delete orders.dead --id=18f3a2b4c5d6e000",
			"nsqctl dead-letter delete orders.dead --reason=expired --until=7d --dry-run",
		),
		Long: "Permanently deletes the selected messages of a dead-letter topic on all nsqds.\n" +
			"It requires a selection or --all. In-flight and deferred messages stay.",
		Args: exactly("TOPIC"), ValidArgsFunction: p.completeOneTopic,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.parse(cmd, args[0]); err != nil {
				return err
			}
			if all != f.IsZero() {
				return usageError("select with --source, --reason, --since, --until, --contains or --id",
					"specify either a selection or --all")
			}
			return p.deleteDeadLetters(cmd.Context(), &f, yes, dry)
		},
	}

	f.register(p, cmd)
	cmd.Flags().BoolVar(&all, "all", false, "delete all messages")
	addConfirmFlags(cmd, &yes, &dry)
	return cmd
}

func (p *program) deleteDeadLetters(ctx context.Context, f *deadLetterFlags, yes, dry bool) error {
	s, err := p.deadLetters(ctx, f)
	if err != nil {
		return err
	}

	s.change = !dry
	selected := s.count(ctx, p.daemons.client)
	for _, note := range s.notes {
		p.console.note("%s", note)
	}
	warning := selected.DeletionWarning(s.Topic)
	if warning != "" {
		p.console.note("warning: %s", warning)
	}
	if s.ConsumerWarning != "" && len(selected) > 0 {
		p.console.note("warning: %s", s.ConsumerWarning)
	}

	what := fmt.Sprintf("%s of %s, from %s", format.Count(selected.Total(), selected.Noun()), s.Topic, selected.Sources())
	switch {
	case len(selected) == 0 && s.incomplete() != nil:
		p.console.note("nothing was changed")
		return s.incomplete()
	case len(selected) == 0:
		p.console.note("no message in %s matches; nothing was changed", s.Topic)
		return nil
	case dry:
		p.console.note("would delete %s; nothing was changed (--dry-run)", what)
		return s.incomplete()
	}

	if err := p.confirmDeadLetters(ctx, f, s, yes, "Delete "+what+"? They cannot be recovered."); err != nil {
		return err
	}

	scope := s.Scope()
	results := make([]messageResult, len(s.Holders))
	forEachConcurrently(len(results), func(i int) {
		h := s.Holders[i]
		r := &results[i]
		start := time.Now()
		*r = messageResult{Action: "delete", NSQD: h.Node.Address, Selected: int(h.Groups.Total())}
		if h.Err == nil {
			change := clusterinfo.DeadLetterChange{DeadLetters: s.DeadLetters, Delete: true}
			var limit int64
			change.Filter, limit = scope.Limit(r.NSQD, s.Filter)
			count := func(done clusterinfo.DeadLetterGroups) { r.Changed += int(done.Total()) }
			h.Err = interrupted(ctx, p.daemons.client.ChangeDeadLetters(ctx, r.NSQD, change, limit, count))
		}
		if h.Err != nil {
			h.Err = &clusterinfo.DaemonError{Address: r.NSQD, Err: h.Err}
		}
		result := clusterinfo.Result{Address: r.NSQD, Kind: "nsqd", Err: h.Err, Took: time.Since(start)}
		r.event = newActionResult(r.Action, "", "", []clusterinfo.Result{result}).Results[0]
		r.Outcome, r.Error = r.event.Outcome, r.event.Error
	})

	e := cluster.Event{Action: "delete_dead_letters", Topic: s.Topic}
	deleted := 0
	for _, r := range results {
		deleted += r.Changed
		if len(e.Results) < maxRecorded {
			e.Results = append(e.Results, cluster.EventResult(r.event))
		}
	}
	p.audit.record(ctx, targets(s.view), e, fmt.Sprintf("deleted %s of topic %s", format.Count(deleted, selected.Noun()), s.Topic))
	return p.console.showMessageResults(results, false)
}
