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

func newKnownCommand(p *program) *cobra.Command {
	var n health.Notice
	var span time.Duration
	var withdraw bool
	cmd := &cobra.Command{
		Use: "known [SUBJECT]", Short: "Silence the problems of a subject, or list silenced problems",
		Long: "Silences the current problems of SUBJECT for all users of nsqctl and nsqadmin,\n" +
			"until the silence expires, a problem becomes more severe, or it exceeds\n" +
			"--max-messages or --max-age. Without SUBJECT, lists all unexpired silences.\n\n" +
			"SUBJECT is the subject of a problem in nsqctl status, such as \"nsqd\n" +
			"queue1:4151\", \"topic orders\", \"channel orders/archive\", \"nsqlookupd\n" +
			"lookup1:4161\" or \"cluster\".",
		Example: examples(
			"nsqctl known",
			"nsqctl known channel orders/archive --for=2h --why='consumer upgrade'",
			"nsqctl known channel orders/nightly --for=0 --max-age=26h",
			"nsqctl known channel orders/archive --withdraw",
		),
		Args: func(cmd *cobra.Command, args []string) error {
			return between(0, "KIND", "NAME")(cmd, joinChannel(args))
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return p.console.show(cmd.Context(), p.silencesPage)
			}
			if span < 0 {
				return usageError("use --for=0 for a silence that never expires", "--for must be 0 or greater, not %v", span)
			}
			if n.MaxMessages < 0 || n.MaxAge < 0 {
				return usageError("use 0 for no limit", "--max-messages and --max-age must be 0 or greater")
			}
			if span > 0 {
				n.Until = time.Now().Add(span).UTC().Truncate(time.Second)
			}
			n.By, n.Why = operatorName(), strings.TrimSpace(n.Why)
			return p.silence(cmd.Context(), subjectOf(args), n, withdraw)
		},
	}
	cmd.Flags().DurationVar(&span, "for", 24*time.Hour, "how long the silence lasts; 0 means that it never expires")
	cmd.Flags().Int64Var(&n.MaxMessages, "max-messages", 0, "report the problem again while it affects more than this `number` of messages; 0 means no limit")
	cmd.Flags().DurationVar(&n.MaxAge, "max-age", 0, "report the problem again while its oldest message is older than this; 0 means no limit")
	cmd.Flags().StringVar(&n.Why, "why", "", "`text` that explains the silence to other users")
	cmd.Flags().BoolVar(&withdraw, "withdraw", false, "remove the silence")
	return cmd
}

// joinChannel joins the arguments around a lone slash, because problem titles spell a channel as
// "orders / billing".
func joinChannel(args []string) []string {
	if i := slices.Index(args, "/"); i > 0 && i < len(args)-1 {
		return slices.Concat(args[:i-1], []string{args[i-1] + "/" + args[i+1]}, args[i+2:])
	}
	return args
}

// subjectOf returns the subject that args name, in the spelling of health.Problem.Subject. The word
// "channel" is optional.
func subjectOf(args []string) string {
	subject := strings.ReplaceAll(strings.Join(args, " "), " / ", "/")
	if strings.Contains(subject, "/") && !strings.Contains(subject, " ") {
		return "channel " + subject
	}
	return subject
}

// problems returns the current problems, split into unsilenced and silenced ones. known also has the
// silences that do not currently apply.
func (p *program) problems(ctx context.Context) (open []health.Problem, known []health.Known, v *clusterinfo.View, err error) {
	if v, err = p.healthView(ctx, nil); err != nil {
		return nil, nil, nil, err
	}
	p.health.loadSilences(ctx)
	p.health.loadHistory(ctx, v)
	open, known = p.health.checker.Look(v).Aside(p.health.silences)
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
	{Name: "WHY", Cell: func(k silencedProblem) render.Cell { return render.Cell{Text: format.OrDash(k.Why)} }},
	{Name: "PROBLEM", Cell: func(k silencedProblem) render.Cell { return render.Cell{Text: k.Text} }},
}

// silence applies the silence n to all current problems of subject, or removes their silences
// if withdraw is set.
func (p *program) silence(ctx context.Context, subject string, n health.Notice, withdraw bool) error {
	open, known, v, err := p.problems(ctx)
	if err != nil {
		return err
	}
	all := open
	if withdraw {
		all = nil
		for _, k := range known {
			all = append(all, k.Problem)
		}
	}
	all = slices.DeleteFunc(all, func(x health.Problem) bool { return x.Subject() != subject })
	if len(all) == 0 {
		return &failure{exitFailed, fmt.Errorf("%s has no %s problem", subject, map[bool]string{false: "unsilenced", true: "silenced"}[withdraw]), "see nsqctl status"}
	}
	if i := slices.IndexFunc(all, func(x health.Problem) bool { return n.Exceeded(&x, v.At) }); i >= 0 && !withdraw {
		return &failure{exitFailed, fmt.Errorf("the problem already exceeds the limit: %s %s", all[i].What, all[i].Why), "raise --max-messages or --max-age"}
	}
	n.Cover(all)
	text, err := json.Marshal(n)
	if err != nil {
		return err
	}
	for _, x := range all {
		if withdraw {
			err = errors.Join(err, p.daemons.client.WithdrawNotice(ctx, targets(v), x.ID()))
		} else {
			err = errors.Join(err, p.daemons.client.Acknowledge(ctx, targets(v), x.ID(), text))
		}
	}
	if errors.Is(err, clusterinfo.ErrNoJournal) {
		return &failure{exitFailed, err, "upstream nsqlookupd cannot store silences; silence the problem in nsqadmin, where it applies to that nsqadmin only"}
	}
	if err != nil {
		return err
	}
	e, did := cluster.Event{Action: "acknowledge_problem"}, "silenced "
	if withdraw {
		e.Action, did = "withdraw_notice", "removed the silence on "
	}
	what := fmt.Sprintf("%s of %s", format.Count(len(all), "problem"), subject)
	p.audit.record(ctx, targets(v), e, did+what)
	p.console.note("%s: %s", map[bool]string{false: "silenced", true: "no longer silenced"}[withdraw], what)
	return nil
}
