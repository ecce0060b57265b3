package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/units"
)

// progressInterval is the time between two progress lines of a redrive.
const progressInterval = time.Second

// redriveOptions holds the argument and flags of redrive.
type redriveOptions struct {
	deadLetterFlags
	to, channel string
	limit       int64
	yes, dry    bool
}

func newRedriveCommand(p *program) *cobra.Command {
	var o redriveOptions
	cmd := &cobra.Command{
		Use: "redrive TOPIC [CHANNEL]", Short: "Return dead letters to the channels that they came from",
		Example: examples("nsqctl redrive orders.dead", "nsqctl redrive orders.dead --source=orders/billing --since=2h --dry-run",
			"nsqctl redrive orders.dead --to=orders --channel=billing --limit=100"),
		Long: "Returns each ready message of a dead-letter topic to its source channel, on every\n" +
			"nsqd. Other channels receive nothing. If the topic has one durable channel, its\n" +
			"messages are moved too; if it has several, name one as CHANNEL.\n\n" +
			"--to and --channel name one existing channel as the destination, which messages of\n" +
			"unknown origin need. If that channel is one of the sources, the other sources'\n" +
			"messages stay, unless --source selects them.\n\n" +
			"A message that fails again is not moved twice. It is safe to interrupt the command\n" +
			"and to run it again. It asks for confirmation if it takes messages from consumers,\n" +
			"gives them to another channel, or may exceed a drop-oldest limit.",
		Args: exactly("TOPIC"), ValidArgsFunction: p.completeOneTopic,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.parse(cmd, args[0]); err != nil {
				return err
			}
			if err := o.validate(cmd); err != nil {
				return err
			}
			return p.redrive(cmd.Context(), &o)
		},
	}

	o.register(p, cmd)
	flags := cmd.Flags()
	flags.StringVar(&o.to, "to", "", "destination `channel`, instead of each message's source: TOPIC/CHANNEL, or TOPIC with --channel")
	flags.StringVar(&o.channel, "channel", "", "`name` of the destination channel; requires --to")
	flags.Var((*decimal)(&o.limit), "limit", "move at most this `number` of messages in total")
	addConfirmFlags(cmd, &o.yes, &o.dry)

	cmd.RegisterFlagCompletionFunc("to", p.completeTopics)
	cmd.RegisterFlagCompletionFunc("channel", func(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		return p.completeChannels(cmd, []string{o.to}, word)
	})
	return cmd
}

// validate checks the destination and the limit, and replaces an omitted limit by the largest one.
func (o *redriveOptions) validate(cmd *cobra.Command) error {
	if cmd.Flags().Changed("to") || cmd.Flags().Changed("channel") {
		if topic, channel, found := strings.Cut(o.to, "/"); found && !cmd.Flags().Changed("channel") {
			o.to, o.channel = topic, channel
		}
		if o.to == "" || o.channel == "" {
			return usageError("omit both to return each message to its source, or select a source with --source=TOPIC/CHANNEL",
				"--to and --channel are required together")
		}
		if err := cmp.Or(durableName("topic", o.to), durableName("channel", o.channel)); err != nil {
			return err
		}
	}
	switch {
	case o.topic == o.to && (o.from == "" || o.from == o.channel):
		return usageError("to move messages within one topic, name another channel with --from-channel",
			"the source and the destination must differ")
	case !cmd.Flags().Changed("limit"):
		o.limit = math.MaxInt64
	case o.limit < 1:
		return usageError("omit --limit to move all messages", "--limit must be at least 1, not %d", o.limit)
	}
	return nil
}

// A redriveResult is the result of a redrive on one nsqd.
type redriveResult struct {
	NSQD     string `json:"nsqd"`
	Queued   int64  `json:"queued"`   // ready messages in the source at the start
	Selected int64  `json:"selected"` // the part of Queued that matches, within --limit
	Moved    int64  `json:"moved"`
	Outcome  string `json:"outcome"` // planned (--dry-run), done, interrupted, failed, or unknown (more may have moved)
	Error    string `json:"error,omitempty"`
	err      error
	took     time.Duration
	plain    bool                         // all messages move and none has an origin, so nsqd need not scan the queue
	groups   clusterinfo.DeadLetterGroups // the moved messages, unless plain
}

func (r *redriveResult) fail(err error) {
	r.Outcome = "failed"
	r.Error = err.Error()
	r.err = err
	if errors.Is(err, clusterinfo.ErrUnknownOutcome) {
		r.Outcome = "unknown"
	} else if errors.Is(err, errInterrupted) {
		r.Outcome = "interrupted"
	}
}

var redriveColumns = []render.Column[redriveResult]{
	{Name: "NSQD", Cell: func(r redriveResult) render.Cell { return render.Cell{Text: r.NSQD} }},
	{Name: "QUEUED", Right: true, Cell: number(func(r redriveResult) int64 { return r.Queued })},
	{Name: "SELECTED", Right: true, Cell: number(func(r redriveResult) int64 { return r.Selected })},
	{Name: "MOVED", Right: true, Cell: number(func(r redriveResult) int64 { return r.Moved })},
	{Name: "RESULT", Cell: func(r redriveResult) render.Cell {
		if r.err != nil {
			return render.Cell{Text: r.Outcome, Tone: render.Bad}
		}
		return render.Cell{Text: r.Outcome, Tone: render.Good}
	}},
}

// totals returns the numbers of selected and of moved messages on all nsqds.
func (pl *redrivePlan) totals() (selected, moved int64) {
	for _, r := range pl.results {
		selected += r.Selected
		moved += r.Moved
	}
	return selected, moved
}

// describe names n messages with their source and destination. groups lists their origins, or more.
func (pl *redrivePlan) describe(n int64, groups clusterinfo.DeadLetterGroups) string {
	to := "their sources"
	if pl.To != "" {
		to = pl.destination()
	} else if n > 0 && n == groups.Total() {
		to = groups.Sources()
	}
	return fmt.Sprintf("%s from %s to %s", format.Count(n, "message"), pl.Topic, to)
}

// describeMoved is describe for the messages that the redrive has moved.
func (pl *redrivePlan) describeMoved() string {
	var groups clusterinfo.DeadLetterGroups
	for _, r := range pl.results {
		groups = groups.Add(r.groups)
	}
	_, moved := pl.totals()
	return pl.describe(moved, groups)
}

func (p *program) redrive(ctx context.Context, o *redriveOptions) error {
	o.allowLive = o.to != ""
	s, err := p.deadLetters(ctx, &o.deadLetterFlags)
	if err != nil {
		return err
	}

	var destination *clusterinfo.Channel
	if o.to != "" {
		v, err := p.daemons.client.CompleteChannels(ctx, s.view, o.to)
		if err != nil {
			return interrupted(ctx, &failure{exitUnreachable, fmt.Errorf("read the registered channels: %w", err), "see nsqctl doctor"})
		}
		if destination, err = channelOf(v, o.to, o.channel); err != nil {
			return err
		}
	}

	s.change = !o.dry
	plan := planRedrive(s, s.count(ctx, p.daemons.client), destination, o)
	for _, note := range plan.notes {
		p.console.note("%s", note)
	}

	selected, _ := plan.totals()
	if o.dry {
		p.console.note("would move %s; nothing was changed (--dry-run)", plan.describe(selected, plan.planned))
		return p.console.showRedrive(plan)
	}
	if selected > 0 && (plan.risky || (plan.doubtful && p.console.interactive())) {
		if err := p.confirmDeadLetters(ctx, &o.deadLetterFlags, s, o.yes, "Move "+plan.describe(selected, plan.planned)+"?"); err != nil {
			return err
		}
		plan.skipFailed(s.Holders)
	}

	p.runRedrive(ctx, plan, s.Scope())
	p.console.note("moved %s", plan.describeMoved())
	p.recordRedrive(ctx, s.view, plan)
	return p.console.showRedrive(plan)
}

// runRedrive executes the plan on all nsqds concurrently, fills in its results and reports the progress.
func (p *program) runRedrive(ctx context.Context, plan *redrivePlan, scope *clusterinfo.DeadLetterScope) {
	selected, _ := plan.totals()
	var moved atomic.Int64
	var reporter sync.WaitGroup
	finished := make(chan struct{})
	reporter.Go(func() {
		for ctxtime.SleepOrStop(finished, progressInterval) {
			p.console.note("moved %s of %s", format.Integer(moved.Load()), format.Count(selected, "message"))
		}
	})

	forEachConcurrently(len(plan.results), func(i int) {
		r := &plan.results[i]
		start := time.Now()
		if r.err != nil {
			return
		}
		count := func(n int64) {
			r.Moved += n
			moved.Add(n)
		}

		var err error
		if r.plain {
			queues := slices.Clone(plan.Queues)
			slices.Reverse(queues) // the channel has the older messages
			redrive := clusterinfo.Redrive{Topic: plan.Topic, Queues: queues, To: plan.To, ToChannel: plan.ToChannel}
			err = p.daemons.client.Redrive(ctx, r.NSQD, redrive, r.Selected, count)
		} else {
			change := plan.DeadLetterChange
			change.Filter, _ = scope.Limit(r.NSQD, plan.Filter) // r.Selected is within the limit
			err = p.daemons.client.ChangeDeadLetters(ctx, r.NSQD, change, r.Selected, func(batch clusterinfo.DeadLetterGroups) {
				r.groups = r.groups.Add(batch)
				count(batch.Total())
			})
		}

		r.Outcome = "done"
		r.took = time.Since(start)
		if err != nil {
			r.fail(interrupted(ctx, err))
		}
	})

	close(finished)
	reporter.Wait()
}

// recordRedrive writes a redrive that moved messages, or may have, to the audit log.
func (p *program) recordRedrive(ctx context.Context, v *clusterinfo.View, plan *redrivePlan) {
	selected, moved := plan.totals()
	changed := moved > 0
	e := cluster.Event{Action: "redrive_messages", Topic: cmp.Or(plan.To, plan.Topic), Channel: plan.ToChannel}
	for _, r := range plan.results {
		changed = changed || errors.Is(r.err, clusterinfo.ErrUnknownOutcome)
		if len(e.Results) < maxRecorded {
			result := newActionResult("redrive", "", "", []clusterinfo.Result{{Address: r.NSQD, Kind: "nsqd", Err: r.err, Took: r.took}})
			e.Results = append(e.Results, cluster.EventResult(result.Results[0]))
		}
	}
	text := "redrove " + plan.describeMoved()
	if moved < selected {
		text += fmt.Sprintf(", of %d selected", selected)
	}
	if changed {
		p.audit.record(ctx, targets(v), e, text)
	}
}

// showRedrive prints the results. It returns a failure if the redrive is incomplete on any nsqd.
func (con *console) showRedrive(plan *redrivePlan) error {
	f := &failure{
		code: exitFailed,
		hint: "no message was lost; the rest is still in " + plan.Topic + ", so you can run the same command again",
	}
	incomplete := 0
	for _, r := range plan.results {
		if r.err == nil || r.Moved > 0 {
			f.code = exitPartial
		}
		if r.err == nil {
			continue
		}
		incomplete++
		if errors.Is(r.err, errInterrupted) {
			f.err = errInterrupted
			continue
		}
		con.note("nsqd %s: %s", r.NSQD, r.Error)
		f.hint = cmp.Or(accessHint(r.err, true), f.hint)
	}

	err := con.write(&render.Page{Value: plan.results, Text: func(out *render.Writer) { render.Table(out, redriveColumns, plan.results) }})
	switch selected, _ := plan.totals(); {
	case err != nil || (incomplete == 0 && plan.unknown == 0):
		return err
	case incomplete == 0:
		f.err = fmt.Errorf("%s left in %s, because the origin is unknown", format.Count(plan.unknown, "message"), plan.Topic)
		f.hint = "name the destination: nsqctl redrive " + wire.NameArguments("--reason=unknown --to=TOPIC --channel=CHANNEL", plan.Topic)
		if selected == 0 {
			f.code = exitFailed
		}
	case f.err == nil:
		f.err = fmt.Errorf("incomplete on %d of %s", incomplete, format.Count(len(plan.results), "nsqd"))
	}
	return f
}

// A decimal is an integer flag with the syntax of units.ParseCount.
type decimal int64

func (d *decimal) String() string { return strconv.FormatInt(int64(*d), 10) }
func (*decimal) Type() string     { return "int" }

func (d *decimal) Set(text string) error {
	n, err := units.ParseCount(text)
	*d = decimal(n)
	return err
}
