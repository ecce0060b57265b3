package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/escape"
	"nsqraft/internal/units"
)

// enforcementWait is how long nsqds get to apply the current policies, unless --timeout is shorter.
// They normally need less than a second.
const enforcementWait = 3 * time.Second

func newPolicyCommand(p *program) *cobra.Command {
	return group("policy", "Manage queue policies: dead letters, size limits and expiry",
		newPolicySetCommand(p), newPolicyUpdateCommand(p), newPolicyListCommand(p), newPolicyShowCommand(p), newPolicyRemoveCommand(p))
}

// oneSelector is the argument validator of the commands that take a topic or pattern.
func oneSelector(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return usageError(quotePattern, "expected one topic or pattern, but got %s", format.List(args))
	}
	return exactly("TOPIC")(cmd, args)
}

const quotePattern = "quote a pattern, as in 'logs.*', so that the shell does not replace it with file names"

// checkChannelArgument rejects a second argument unless it is an existing channel or has a policy. A
// policy may name a future channel, so a stray word would otherwise become part of the selector.
func (p *program) checkChannelArgument(cmd *cobra.Command, args []string) error {
	if len(args) != 2 {
		return nil
	}
	if size := cmd.Flag("max-bytes"); size != nil && size.Changed {
		for _, unit := range args {
			if _, err := units.ParseSize(size.Value.String() + " " + unit); err == nil {
				return usageError("write --max-bytes="+size.Value.String()+unit,
					"the unit %s is separated from the number of --max-bytes", unit)
			}
		}
	}

	s := policy.Selector{Topic: args[0], Channel: args[1]}
	v, err := p.channelView(cmd.Context())
	if err != nil {
		return err
	}
	if slices.ContainsFunc(v.Topics, func(t *clusterinfo.Topic) bool { return s.MatchesTopic(t.Name) && t.Channel(s.Channel) != nil }) {
		return nil
	}

	doc, err := p.daemons.client.Policies(cmd.Context(), targets(v))
	if err != nil {
		return policyFailure("read the policies", interrupted(cmd.Context(), err))
	}
	if slices.ContainsFunc(doc.Policies, func(one policy.Policy) bool { return one.Selector == s }) {
		return nil
	}

	return usageError(quotePattern+"; write a channel that does not exist yet as TOPIC/CHANNEL",
		"expected one topic or pattern and at most one of its channels, but got %s", format.List(args))
}

// addSelectorFlag adds --channel, and the check of the CHANNEL argument, to a command that takes a topic or pattern.
func (p *program) addSelectorFlag(cmd *cobra.Command, usage string) {
	cmd.Flags().String("channel", "", usage)
	cmd.PreRunE = p.checkChannelArgument
	cmd.RegisterFlagCompletionFunc("channel", func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return p.completeChannels(cmd, args[:1], word)
	})
}

// completeOneTopic completes the only argument of a command with the names of the topics.
func (p *program) completeOneTopic(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return p.completeTopics(cmd, args, word)
}

// selectorOf returns the valid selector that consists of topic and the command's --channel.
func selectorOf(cmd *cobra.Command, topic string) (policy.Selector, error) {
	s := policy.Selector{Topic: topic, Channel: cmd.Flag("channel").Value.String()}
	if s.Channel == "" && cmd.Flags().Changed("channel") { // probably an unset shell variable
		return s, usageError("omit --channel to select all channels", "--channel is empty")
	}
	if err := s.Validate(); err != nil {
		hint := ""
		if s.Channel == "*" {
			hint = "omit --channel to select all channels"
		}
		return s, usageError(hint, "%w", err)
	}
	return s, nil
}

// selectorArguments returns s and further flags as they are typed in a shell.
func selectorArguments(s policy.Selector, flags ...string) string {
	if s.Channel != "" {
		flags = append([]string{"--channel=" + s.Channel}, flags...)
	}
	return wire.NameArguments(strings.Join(flags, " "), escape.ShellWord(s.Topic))
}

// clusterPolicies is the state that the policy commands work on.
type clusterPolicies struct {
	view     *clusterinfo.View
	lookupds []string // the member that doc is from
	doc      *policy.Document
	set      *policy.Set
}

// policies reads the cluster's policies and the state of its nsqds.
func (p *program) policies(ctx context.Context) (*clusterPolicies, error) {
	v, err := p.view(ctx)
	if err != nil {
		return nil, err
	}
	cp := &clusterPolicies{view: v, lookupds: targets(v)}
	if _, from := v.Cluster(); from != nil {
		if len(cp.lookupds) > 1 {
			p.console.note("warning: using the policies of %s; they are not shared with %s, outside its cluster",
				from.Address, format.List(cp.lookupds[1:]))
		}
		cp.lookupds = []string{from.Address}
	}
	if cp.doc, err = p.daemons.client.Policies(ctx, cp.lookupds); err != nil {
		return nil, policyFailure("read the policies", interrupted(ctx, err))
	}
	cp.set = policy.StoredSet(cp.doc.Policies)
	for _, s := range slices.SortedFunc(maps.Keys(cp.doc.Unknown), policy.Selector.Compare) {
		p.console.note("warning: policy %s has settings from a newer version: %s; upgrade nsqctl to see or change them",
			s, format.List(cp.doc.Unknown[s]))
	}
	return cp, nil
}

// policyFailure returns the failure for a request about policies that an nsqlookupd did not fulfil.
func policyFailure(what string, err error) error {
	f := &failure{code: exitFailed, err: fmt.Errorf("%s: %w", what, err)}
	status, answered := errors.AsType[*clusterinfo.StatusError](err)
	switch {
	case errors.Is(err, clusterinfo.ErrNoPolicies):
		f.hint = "policies are stored in nsqlookupd; upgrade all members to this version of nsqraft"
	case errors.Is(err, clusterinfo.ErrPolicyConflict):
		f.hint = "nothing was changed; run the command again to preview the change against the current policies"
	case errors.Is(err, clusterinfo.ErrUnknownOutcome):
		f.hint = "run nsqctl policy ls to see whether the change took effect"
	case clusterinfo.DeniedRole(err):
		f.hint = "use a different --tls-cert or --lookupd-token; the nsqlookupd's --auth-file defines the users and their roles"
	case errors.Is(err, errInterrupted), answered && status.Status < 500:
	default:
		return clusterFailure(what, err)
	}
	return f
}

// enforcement returns for each nsqd of v whether it enforces doc.
func (p *program) enforcement(ctx context.Context, v *clusterinfo.View, doc *policy.Document) []clusterinfo.Enforcement {
	nodes := slices.DeleteFunc(slices.Clone(v.Nodes), v.FailedOver)
	return p.daemons.client.PolicyEnforcement(ctx, doc, nodes, min(enforcementWait, p.daemons.timeout))
}

// notEnforcing returns the entries of all whose state is not Enforcing. It is never nil.
func notEnforcing(all []clusterinfo.Enforcement) []clusterinfo.Enforcement {
	return slices.DeleteFunc(append([]clusterinfo.Enforcement{}, all...), func(e clusterinfo.Enforcement) bool {
		return e.State == clusterinfo.Enforcing
	})
}

var enforcementColumns = []render.Column[clusterinfo.Enforcement]{
	{Name: "NSQD", Cell: func(e clusterinfo.Enforcement) render.Cell { return render.Cell{Text: e.NSQD} }},
	{Name: "STATE", Cell: func(e clusterinfo.Enforcement) render.Cell {
		return render.Cell{Text: string(e.State), Tone: render.Bad}
	}},
	{Name: "REASON", Cell: func(e clusterinfo.Enforcement) render.Cell { return render.Cell{Text: e.Reason} }},
}

// writeEnforcement writes how many nsqds enforce the current policies, and lists the others.
func writeEnforcement(out *render.Writer, all []clusterinfo.Enforcement) {
	switch others := notEnforcing(all); {
	case len(all) == 0:
		out.Line(render.Faint, "No nsqd is registered. An nsqd applies the policies when it connects.")
	case len(others) == 0:
		out.Line(render.Good, "In effect on %d of %s.", len(all), format.Count(len(all), "nsqd"))
	default:
		out.Line(render.Warning, "In effect on %d of %s. The others:", len(all)-len(others), format.Count(len(all), "nsqd"))
		render.Table(out, enforcementColumns, others)
	}
}

// writeAppliedPolicy writes the policy that the nsqds enforce in a queue, if any. status may be nil.
func writeAppliedPolicy(out *render.Writer, status *policy.Status) {
	if status != nil && status.Applied != nil {
		out.Line(render.Plain, "Policy %s: %s", status.Applied.Selector, clusterinfo.PolicySettings(status.Applied))
	}
}

// writePendingDeadLetters writes how many dead letters wait in the named queue, and why. reason may be
// empty.
func writePendingDeadLetters(out *render.Writer, name string, pending int64, reason string) {
	if pending > 0 {
		out.Line(render.Warning, "%s has %s in addition to its depth.", name, format.Count(int(pending), "pending dead letter"))
	}
	if reason != "" {
		out.Line(render.Bad, "The dead letters of %s cannot be moved: %s", name, reason)
	}
}

// A queue is a channel, or a topic's own queue if its Channel is empty.
type queue struct {
	policy.Selector
	depth  int64          // ready and deferred messages
	status *policy.Status // summed over the nsqds; nil if none reports one
}

// queuesOf returns the channels of t, preceded by its own queue if that is or was in use.
func queuesOf(t *clusterinfo.Topic) (queues []queue) {
	counted := t.Policy != nil && t.Policy.Expired.Total+t.Policy.Dropped.Total+t.Policy.Rejected.Total > 0
	if len(t.Receivers()) == 0 || t.Paused || t.Depth > 0 || counted {
		queues = append(queues, queue{policy.Selector{Topic: t.Name}, t.Depth, t.Policy})
	}
	for _, c := range t.Receivers() {
		queues = append(queues, queue{policy.Selector{Topic: t.Name, Channel: c.Name}, c.Depth + c.Deferred, c.Policy})
	}
	return queues
}

// A policyRow is a policy with the number of existing queues that it applies to.
type policyRow struct {
	policy.Policy
	Queues int64 `json:"queues"`
}

var policyColumns = []render.Column[policyRow]{
	{Name: "TOPIC", Cell: func(r policyRow) render.Cell { return render.Cell{Text: r.Topic} }},
	{Name: "CHANNEL", Cell: func(r policyRow) render.Cell { return render.Cell{Text: format.OrDash(r.Channel)} }},
	{Name: "QUEUES", Right: true, Cell: number(func(r policyRow) int64 { return r.Queues })},
	{Name: "SETTINGS", Cell: func(r policyRow) render.Cell { return render.Cell{Text: clusterinfo.PolicySettings(&r.Policy)} }},
}

func newPolicyListCommand(p *program) *cobra.Command {
	return &cobra.Command{
		Use: "ls", Short: "List the policies",
		Example: examples("nsqctl policy ls", "nsqctl policy ls -o json"),
		Long: "Lists the policies. QUEUES is the number of existing channels, and of topics that\n" +
			"queue messages themselves, to which a policy applies. A warning names each nsqd\n" +
			"that does not enforce the policies.",
		Args: exactly(), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error { return p.console.show(cmd.Context(), p.policiesPage) },
	}
}

// policiesPage returns the output of policy ls.
func (p *program) policiesPage(ctx context.Context) (*render.Page, error) {
	cp, err := p.policies(ctx)
	if err != nil {
		return nil, err
	}

	queues := make(map[policy.Selector]int64)
	for _, t := range cp.view.Topics {
		for _, q := range queuesOf(t) {
			for _, applied := range cp.set.Applying(q.Topic, q.Channel) {
				queues[applied.Selector]++
			}
		}
	}
	rows := []policyRow{}
	for _, one := range cp.set.All() {
		rows = append(rows, policyRow{one, queues[one.Selector]})
	}

	for _, e := range notEnforcing(p.enforcement(ctx, cp.view, cp.doc)) {
		if len(rows) > 0 || e.HasOtherPolicies() {
			p.console.note("warning: nsqd %s may not enforce these policies: %s", e.NSQD, e.Reason)
		}
	}
	text := func(out *render.Writer) { render.Table(out, policyColumns, rows) }
	return &render.Page{Value: rows, Err: incompleteError(cp.view), Text: text}, nil
}
