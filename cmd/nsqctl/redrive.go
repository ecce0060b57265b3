package main

import (
	"context"
	"errors"
	"fmt"
	"math"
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
)

// progressInterval is the time between two progress lines of a redrive.
const progressInterval = time.Second

// redriveOptions holds the argument and flags of redrive.
type redriveOptions struct {
	source, from string
	to, channel  string
	limit        int64
	yes, dry     bool
}

func newRedriveCommand(p *program) *cobra.Command {
	var o redriveOptions
	cmd := &cobra.Command{
		Use: "redrive SOURCE --to=TOPIC --channel=CHANNEL", Short: "Move the messages of a dead-letter topic back into one channel",
		Example: examples("nsqctl redrive orders.dead --to=orders --channel=billing", "nsqctl redrive orders.dead --to=orders --channel=billing --limit=100 --dry-run"),
		Long: "Moves the ready messages of topic SOURCE into one existing channel, on every nsqd.\n" +
			"Other channels of the destination topic receive nothing. If SOURCE has one durable\n" +
			"channel, its messages are moved too; if it has several, use --from-channel.\n\n" +
			"Each nsqd moves at most as many messages as it held at the start, so a message\n" +
			"that fails again stays in SOURCE. It is safe to interrupt the command and to run\n" +
			"it again. It asks for confirmation only if the destination's drop-oldest limit\n" +
			"may discard messages.",
		Args: exactly("SOURCE"), ValidArgsFunction: p.completeOneTopic,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.source = args[0]
			if err := o.validate(cmd); err != nil {
				return err
			}
			return p.redrive(cmd.Context(), &o)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&o.to, "to", "", "destination `topic` (required)")
	flags.StringVar(&o.channel, "channel", "", "`name` of the destination channel (required)")
	flags.StringVar(&o.from, "from-channel", "", "take the messages only from the channel of SOURCE with this `name`")
	flags.Int64Var(&o.limit, "limit", 0, "move at most this `number` of messages in total")
	addConfirmFlags(cmd, &o.yes, &o.dry)
	cmd.RegisterFlagCompletionFunc("to", p.completeTopics)
	cmd.RegisterFlagCompletionFunc("channel", func(cmd *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
		return p.completeChannels(cmd, []string{o.to}, word)
	})
	cmd.RegisterFlagCompletionFunc("from-channel", func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		return p.completeChannels(cmd, append(args, "")[:1], word)
	})
	return cmd
}

// validate checks the options, and replaces an omitted limit by the largest one.
func (o *redriveOptions) validate(cmd *cobra.Command) error {
	if o.to == "" || o.channel == "" {
		return usageError("usage: "+cmd.UseLine(), "--to and --channel are required")
	}
	names := [][2]string{{"topic", o.source}, {"topic", o.to}, {"channel", o.channel}}
	if cmd.Flags().Changed("from-channel") {
		names = append(names, [2]string{"channel", o.from})
	}
	for _, n := range names {
		if kind, name := n[0], n[1]; !wire.ValidChannel(name) { // the rule for topics is the same
			return invalidName(kind, name)
		} else if wire.Ephemeral(name) {
			return usageError("", "%s %s is ephemeral; the source and the destination must be durable", kind, name)
		}
	}
	switch {
	case o.source == o.to && (o.from == "" || o.from == o.channel):
		return usageError("to move messages within one topic, name another channel with --from-channel", "the source and the destination must differ")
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
	Selected int64  `json:"selected"` // the part of Queued within --limit
	Moved    int64  `json:"moved"`
	Outcome  string `json:"outcome"` // planned (--dry-run), done, interrupted, failed, or unknown (more may have moved)
	Error    string `json:"error,omitempty"`
	err      error
	took     time.Duration
}

func (r *redriveResult) fail(err error) {
	r.Outcome, r.Error, r.err = "failed", err.Error(), err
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
		selected, moved = selected+r.Selected, moved+r.Moved
	}
	return selected, moved
}

// describe names n messages with their source and destination.
func (pl *redrivePlan) describe(n int64) string {
	return fmt.Sprintf("%s from %s to %s", format.Count(n, "message"), pl.Topic, pl.destination())
}

func (p *program) redrive(ctx context.Context, o *redriveOptions) error {
	v, err := p.channelView(ctx, o.source)
	if err != nil {
		return err
	}
	if v, err = p.daemons.client.CompleteChannels(ctx, v, o.to); err != nil {
		return interrupted(ctx, &failure{exitUnreachable, fmt.Errorf("read the registered channels: %w", err), "see nsqctl doctor"})
	}
	plan, err := planRedrive(v, o)
	if err != nil {
		return err
	}
	for _, note := range plan.notes {
		p.console.note("%s", note)
	}
	selected, _ := plan.totals()
	if o.dry {
		p.console.note("would move %s; nothing was changed (--dry-run)", plan.describe(selected))
		return p.console.showRedrive(plan)
	}
	if plan.discards > 0 {
		if err := p.console.confirm(ctx, o.yes, "Move "+plan.describe(selected)+"?"); err != nil {
			return err
		}
	}
	p.runRedrive(ctx, plan)
	_, moved := plan.totals()
	p.console.note("moved %s", plan.describe(moved))
	p.recordRedrive(ctx, v, plan)
	return p.console.showRedrive(plan)
}

// runRedrive executes the plan on all nsqds concurrently, fills in its results and reports the progress.
func (p *program) runRedrive(ctx context.Context, plan *redrivePlan) {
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
		r, start := &plan.results[i], time.Now()
		if r.err != nil {
			return
		}
		err := p.daemons.client.Redrive(ctx, r.NSQD, plan.Redrive, r.Selected, func(n int64) {
			r.Moved += n
			moved.Add(n)
		})
		if r.Outcome, r.took = "done", time.Since(start); err != nil {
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
	e := cluster.Event{Action: "redrive_messages", Topic: plan.To, Channel: plan.ToChannel}
	for _, r := range plan.results {
		changed = changed || errors.Is(r.err, clusterinfo.ErrUnknownOutcome)
		if len(e.Results) < maxRecorded {
			result := newActionResult("redrive", "", "", []clusterinfo.Result{{Address: r.NSQD, Kind: "nsqd", Err: r.err, Took: r.took}})
			e.Results = append(e.Results, cluster.EventResult(result.Results[0]))
		}
	}
	text := "redrove " + plan.describe(moved)
	if moved < selected {
		text += fmt.Sprintf(", of %d selected", selected)
	}
	if changed {
		p.audit.record(ctx, targets(v), e, text)
	}
}

// showRedrive prints the results. It returns a failure if the redrive is incomplete on any nsqd.
func (con *console) showRedrive(plan *redrivePlan) error {
	f := &failure{code: exitFailed, hint: "no message was lost; the rest is still in " + plan.Topic + ", so you can run the same command again"}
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
	}
	err := con.write(&render.Page{Value: plan.results, Text: func(out *render.Writer) { render.Table(out, redriveColumns, plan.results) }})
	if err != nil || incomplete == 0 {
		return err
	}
	if f.err == nil {
		f.err = fmt.Errorf("incomplete on %d of %s", incomplete, format.Count(len(plan.results), "nsqd"))
	}
	return f
}
