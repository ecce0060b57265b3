package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
)

func newSilenceCommand(p *program) *cobra.Command {
	list := &cobra.Command{
		Use: "ls", Short: "List the unexpired silences",
		Example: examples("nsqctl silence ls"),
		Args:    exactly(),
		RunE:    func(cmd *cobra.Command, _ []string) error { return p.console.show(cmd.Context(), p.silencesPage) },
	}
	remove := &cobra.Command{
		Use: "delete SUBJECT", Short: "Remove all silences of a subject",
		Example: examples("nsqctl silence delete channel orders/archive"),
		Args:    oneOrMore("SUBJECT", "NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			subject, err := subjectArgument(cmd, args)
			if err != nil {
				return err
			}
			return p.withdrawSilences(cmd.Context(), subject)
		},
	}
	addChannelFlag(remove)
	cmd := newSilenceSubjectCommand(p)
	cmd.AddCommand(list, remove)
	return cmd
}

// newSilenceSubjectCommand returns the silence command without its subcommands.
func newSilenceSubjectCommand(p *program) *cobra.Command {
	var o silenceOptions
	cmd := &cobra.Command{
		Use: "silence [SUBJECT]", Short: "Silence the problems of a subject, and list or remove silences",
		Long: "Silences the current problems of SUBJECT for all users of nsqctl and nsqadmin,\n" +
			"until the silence expires, a problem becomes more severe, or it exceeds\n" +
			"--max-messages or --max-age. Without SUBJECT, lists all unexpired silences.\n\n" +
			"If SUBJECT has no unsilenced problem, or with --planned, the silence is set in\n" +
			"advance. It covers all problems of SUBJECT up to the severity degraded, or down\n" +
			"for an nsqd, and requires an expiry or a limit.\n\n" +
			"SUBJECT is the subject of a problem in nsqctl status, such as \"nsqd\n" +
			"queue1:4151\", \"topic orders\", \"channel orders/archive\", \"nsqlookupd\n" +
			"lookup1:4161\" or \"cluster\". Quote a client's subject: 'client shop'.",
		Example: examples(
			"nsqctl silence channel orders/archive --for=2h --reason='consumer upgrade'",
			"nsqctl silence channel orders/nightly --for=0 --max-age=26h",
			"nsqctl silence nsqd queue1:4151 --planned --for=30m --reason='kernel update'",
			"nsqctl silence delete channel orders/archive",
		),
		Args: func(cmd *cobra.Command, args []string) error {
			_, err := subjectArgument(cmd, args)
			return err
		},
		RunE: func(cmd *cobra.Command, args []string) error { return p.runSilence(cmd, args, o) },
	}

	cmd.Flags().DurationVar(&o.span, "for", 24*time.Hour, "how long the silence lasts; 0 means that it never expires")
	cmd.Flags().Int64Var(&o.silence.MaxMessages, "max-messages", 0,
		"report the problem again while it affects more than this `number` of messages; 0 means no limit")
	cmd.Flags().DurationVar(&o.silence.MaxAge, "max-age", 0,
		"report the problem again while its oldest message is older than this; 0 means no limit")
	cmd.Flags().StringVar(&o.silence.Why, "reason", "", "`text` that explains the silence to other users")
	cmd.Flags().BoolVar(&o.planned, "planned", false, "also silence future problems, even if the subject has a problem now")
	addChannelFlag(cmd)
	return cmd
}

// silenceOptions are the flags of silence.
type silenceOptions struct {
	silence health.Silence // the limits and the reason
	span    time.Duration
	planned bool
}

// runSilence sets the silence of the subject in args. Without a subject, it lists the silences.
func (p *program) runSilence(cmd *cobra.Command, args []string, o silenceOptions) error {
	if len(args) == 0 {
		if cmd.Flags().Changed("for") { // hints name this flag, and leave the subject to the operator
			p.console.note("nothing was silenced; add the problem's subject, such as: nsqd queue1:4151")
		}
		return p.console.show(cmd.Context(), p.silencesPage)
	}
	if o.span < 0 {
		return usageError("use --for=0 for a silence that never expires", "--for must be 0 or greater, not %v", o.span)
	}
	if o.silence.MaxMessages < 0 || o.silence.MaxAge < 0 {
		return usageError("use 0 for no limit", "--max-messages and --max-age must be 0 or greater")
	}

	if o.span > 0 {
		o.silence.Until = time.Now().Add(o.span).UTC().Truncate(time.Second)
	}
	o.silence.By = operatorName()
	o.silence.Why = strings.TrimSpace(o.silence.Why)
	subject, err := subjectArgument(cmd, args)
	if err != nil {
		return err
	}
	return p.silence(cmd.Context(), subject, o.silence, o.planned)
}

// subjectKinds are the first words of health.Problem.Subject. "client" is omitted, because the two
// arguments "client NAME" name a channel of the topic client.
var subjectKinds = []string{"channel", "topic", "nsqd", "nsqds", "nsqlookupd", "cluster"}

// subjectArgument returns the subject that args and --channel name, in the spelling of
// health.Problem.Subject. A channel has the spellings of acceptChannelSpellings, optionally after the word
// "channel".
func subjectArgument(cmd *cobra.Command, args []string) (string, error) {
	args = joinChannel(args)
	flagged := cmd.Flags().Changed("channel")
	switch {
	case len(args) > 2 && args[0] == "channel", flagged && len(args) == 2 && (args[0] == "channel" || args[0] == "topic"):
		args = args[1:]
	case flagged, len(args) == 2 && !slices.Contains(subjectKinds, args[0]):
	default:
		if err := between(0, "KIND", "NAME")(cmd, args); err != nil {
			return "", err
		}
		return health.ParseSubject(strings.Join(args, " ")), nil
	}
	args, err := channelToArgument(cmd, args)
	if err == nil {
		err = between(1, "TOPIC", "CHANNEL")(cmd, args)
	}
	if err != nil {
		return "", err
	}
	return "channel " + strings.Join(args, "/"), nil
}

// joinChannel joins the arguments around a lone slash, because problem titles spell a channel as
// "orders / billing".
func joinChannel(args []string) []string {
	if i := slices.Index(args, "/"); i > 0 && i < len(args)-1 {
		return slices.Concat(args[:i-1], []string{args[i-1] + "/" + args[i+1]}, args[i+2:])
	}
	return args
}

// problems returns the current problems, split into unsilenced and silenced ones. known also has the
// silences that do not currently apply.
func (p *program) problems(ctx context.Context) (open []health.Problem, known []health.Silenced, v *clusterinfo.View, err error) {
	if v, err = p.healthView(ctx, nil); err != nil {
		return nil, nil, nil, err
	}
	p.health.loadSilences(ctx)
	p.health.loadHistory(ctx, v)
	open, known = p.health.checker.Check(v).Aside(p.health.silences)
	return open, append(known, health.Dormant(p.health.silences, known, v.At)...), v, nil
}

func (p *program) silencesPage(ctx context.Context) (*render.Page, error) {
	_, known, _, err := p.problems(ctx)
	if err != nil {
		return nil, err
	}
	rows := silencedProblems(known)
	if len(rows) == 0 {
		p.console.note("no problems are silenced")
	}
	return &render.Page{Value: rows, Text: func(t *render.Writer) { render.Table(t, silenceColumns, rows) }}, nil
}

var silenceColumns = []render.Column[silencedProblem]{
	{Name: "SUBJECT", Cell: func(k silencedProblem) render.Cell { return render.Cell{Text: k.Subject} }},
	{Name: "UNTIL", Cell: func(k silencedProblem) render.Cell {
		until := "indefinitely"
		if !k.Until.IsZero() {
			until = k.Until.UTC().Format("2006-01-02 15:04 MST")
		}
		return render.Cell{Text: strings.TrimSpace(until + " " + k.text)}
	}},
	{Name: "BY", Cell: func(k silencedProblem) render.Cell { return render.Cell{Text: format.OrDash(k.By)} }},
	{Name: "REASON", Cell: func(k silencedProblem) render.Cell { return render.Cell{Text: format.OrDash(k.Why)} }},
	{Name: "PROBLEM", Cell: func(k silencedProblem) render.Cell { return render.Cell{Text: k.Text} }},
}

// silence applies n to the current problems of subject. If there are none, or if planned is set, it sets
// the silence in advance.
func (p *program) silence(ctx context.Context, subject string, n health.Silence, planned bool) error {
	open, _, v, err := p.problems(ctx)
	if err != nil {
		return err
	}
	open = slices.DeleteFunc(open, func(x health.Problem) bool { return x.Subject() != subject })
	if i := slices.IndexFunc(open, func(x health.Problem) bool { return n.Exceeded(&x, v.At) }); i >= 0 {
		return &failure{exitFailed, fmt.Errorf("the problem already exceeds the limit: %s %s", open[i].What, open[i].Why),
			"raise --max-messages or --max-age"}
	}
	if planned || len(open) == 0 {
		return p.silenceInAdvance(ctx, v, subject, n)
	}
	n.Cover(open)
	var keys []string
	for _, x := range open {
		keys = append(keys, x.ID())
	}
	return p.storeSilence(ctx, v, keys, n, fmt.Sprintf("%s of %s", format.Count(len(open), "problem"), subject))
}

func (p *program) silenceInAdvance(ctx context.Context, v *clusterinfo.View, subject string, n health.Silence) error {
	future, err := health.FindSubject(v, subject)
	if err != nil {
		return unknownSubject(err)
	}
	if err := n.Plan(&future); err != nil {
		return &failure{exitFailed, fmt.Errorf("silence the future problems of %s: %w", subject, err),
			"set --for, --max-messages or --max-age"}
	}
	return p.storeSilence(ctx, v, []string{future.ID()}, n,
		fmt.Sprintf("future problems of %s, up to the severity %s", future.Subject(), n.Severity))
}

// unknownSubject adds a hint to the error of health.FindSubject.
func unknownSubject(err error) error {
	hint := "a subject is an existing topic NAME, channel TOPIC/NAME, nsqd ADDRESS or nsqlookupd ID, or cluster"
	if e, ok := errors.AsType[*health.UnknownSubjectError](err); ok && e.Meant != "" {
		hint = "did you mean " + e.Meant + "?"
	}
	return &failure{exitFailed, err, hint}
}

// storeSilence stores n under each of keys. what describes the silenced problems.
func (p *program) storeSilence(ctx context.Context, v *clusterinfo.View, keys []string, n health.Silence, what string) error {
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	for _, key := range keys {
		err = errors.Join(err, p.daemons.client.Acknowledge(ctx, targets(v), key, text))
	}
	if errors.Is(err, clusterinfo.ErrNoJournal) {
		return &failure{exitFailed, err,
			"upstream nsqlookupd cannot store silences; silence the problem in nsqadmin, where it applies to that nsqadmin only"}
	}
	if err != nil {
		return err
	}
	p.audit.record(ctx, targets(v), cluster.Event{Action: "acknowledge_problem"}, "silenced "+what)
	p.console.note("silenced: %s", what)
	return nil
}

// withdrawSilences removes all silences of subject, including one that was set in advance.
func (p *program) withdrawSilences(ctx context.Context, subject string) error {
	_, known, v, err := p.problems(ctx)
	if err != nil {
		return err
	}

	future, unknown := health.FindSubject(v, subject) // a deleted subject can still have silences
	known = slices.DeleteFunc(known, func(k health.Silenced) bool {
		return k.Subject() != subject && (unknown != nil || k.Key != future.ID())
	})
	if len(known) == 0 {
		if e, ok := errors.AsType[*health.UnknownSubjectError](unknown); ok && e.Meant != "" {
			return unknownSubject(unknown)
		}
		return &failure{exitFailed, fmt.Errorf("%s has no silenced problem", subject), "see nsqctl silence ls"}
	}

	for _, k := range known {
		err = errors.Join(err, p.daemons.client.WithdrawNotice(ctx, targets(v), k.Key))
	}
	if err != nil {
		return err
	}

	what := fmt.Sprintf("%s of %s", format.Count(len(known), "problem"), subject)
	if slices.ContainsFunc(known, func(k health.Silenced) bool { return k.Planned() }) {
		what = "current and future problems of " + subject
	}
	p.audit.record(ctx, targets(v), cluster.Event{Action: "withdraw_notice"}, "removed the silence on "+what)
	p.console.note("no longer silenced: %s", what)
	return nil
}
