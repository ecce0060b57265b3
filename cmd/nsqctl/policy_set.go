package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/cli/suggest"
	"nsqraft/internal/units"
)

// policyFlags holds the settings of policy set and policy update.
type policyFlags struct {
	policy.Policy
	maxBytes, maxAge, maxIdle, delayLimit, lossLimit string // not parsed yet
}

func newPolicySetCommand(p *program) *cobra.Command {
	var f policyFlags
	var edit policyEdit
	cmd := &cobra.Command{
		Use: "set TOPIC [CHANNEL]", Short: "Create or replace the policy of a topic, pattern or channel",
		Example: examples(
			"nsqctl policy set orders --channel=billing --max-attempts=5 --dead-letter-topic=orders.dead",
			"nsqctl policy set 'logs.*' --max-bytes=10GiB --overflow=drop-oldest --max-age=24h",
			"nsqctl policy set jobs --max-depth=100000 --overflow=reject",
			"nsqctl policy set reports --channel=nightly --delay-limit=6h",
			"nsqctl policy set logs.audit --exempt"),
		Long: "Sets the policy of TOPIC, which is a name or a quoted prefix pattern such as\n" +
			"'logs.*'. It replaces all settings of an earlier policy with the same TOPIC and\n" +
			"--channel; nsqctl policy update changes single settings. Size limits apply to\n" +
			"each channel on each nsqd separately.\n\n" +
			"Only the most specific policy applies to a queue: a topic name precedes patterns,\n" +
			"a longer pattern precedes a shorter one, and then a policy with --channel\n" +
			"precedes one without. Settings of different policies are not combined.\n" +
			"The exceptions are --delay-limit and --loss-limit, which only affect the health\n" +
			"checks: each is inherited, and a policy with no other setting overrides nothing else.\n\n" +
			"The command asks for confirmation if the policy may discard existing messages.\n" +
			"It exits with 4 if the policy is stored but a registered nsqd does not enforce it.",
		Args: oneSelector, ValidArgsFunction: p.completeOneTopic,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if f.Selector, err = selectorOf(cmd, args[0]); err != nil {
				return err
			}
			if err := f.parse(cmd); err != nil {
				return err
			}
			if err := f.Validate(); err != nil {
				return usageError("see nsqctl policy set --help", "%w", err)
			}
			edit.replaces = true
			edit.plan = func(cp *clusterPolicies) (*clusterinfo.PolicyChange, error) {
				return clusterinfo.PlanPolicySet(cp.doc, f.Policy)
			}
			return p.editPolicy(cmd.Context(), edit)
		},
	}
	p.addSelectorFlag(cmd, "apply the policy only to the channel with this `name`")
	f.register(p, cmd)
	cmd.Flags().BoolVar(&f.Exempt, "exempt", false, "set no limits, and exclude the queues from less specific policies")
	addConfirmFlags(cmd, &edit.yes, &edit.dry)
	return cmd
}

// register adds one flag for each setting to cmd.
func (f *policyFlags) register(p *program, cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Var(decimal[int]{&f.MaxAttempts}, "max-attempts", "move a message to the dead-letter topic after this `number` of failed deliveries")
	flags.StringVar(&f.DeadLetterTopic, "dead-letter-topic", "", "`topic` that receives the messages that reach --max-attempts or --max-age")
	flags.Var(decimal[int64]{&f.MaxDepth}, "max-depth", "maximum `number` of ready and deferred messages")
	flags.StringVar(&f.maxBytes, "max-bytes", "", "maximum `size` of the ready and deferred messages, such as 10GiB or 500MB")
	flags.StringVar((*string)(&f.Overflow), "overflow", "", "`action` at a size limit: reject (the default) or drop-oldest")
	flags.StringVar(&f.maxAge, "max-age", "", "expire messages this `duration` after their publish, such as 90s, 24h or 7d")
	flags.StringVar(&f.maxIdle, "max-idle", "", "delete a channel with its messages after this `duration` without a consumer on any nsqd, such as 7d")
	flags.StringVar(&f.delayLimit, "delay-limit", "", "report a channel whose oldest unfinished message has been due for this `duration` (default 1h)")
	flags.StringVar(&f.lossLimit, "loss-limit", "", "report a channel if more than this `percentage` of its messages is dead-lettered, expired or dropped (default 10); 0 reports any loss, and 100 accepts any")
	cmd.RegisterFlagCompletionFunc("overflow", cobra.FixedCompletions([]string{string(policy.Reject), string(policy.DropOldest)}, cobra.ShellCompDirectiveNoFileComp))
	cmd.RegisterFlagCompletionFunc("dead-letter-topic", p.completeTopics)
}

// A decimal is an integer flag. Unlike pflag's own, it does not read 010 as octal.
type decimal[T int | int64] struct{ value *T }

func (d decimal[T]) String() string { return strconv.FormatInt(int64(*d.value), 10) }
func (decimal[T]) Type() string     { return "int" }

func (d decimal[T]) Set(text string) error {
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil && !errors.Is(err, strconv.ErrRange) {
		n, err = strconv.ParseInt(text, 0, 64) // 1_000 and 0x10
	}
	*d.value = T(n)
	if err == nil && int64(*d.value) != n {
		return strconv.ErrRange
	}
	return err
}

// parse completes f.Policy. A flag that is given as zero or empty is an error, because
// the policy would silently lack that setting.
func (f *policyFlags) parse(cmd *cobra.Command) (err error) {
	omit := "omit the flag for no limit; nsqctl policy rm removes a policy"
	if cmd.Flag("unset") != nil {
		omit = "remove a setting with --unset"
	}
	given := cmd.Flags().Changed
	for _, name := range []string{"dead-letter-topic", "max-bytes", "overflow", "max-age"} {
		if given(name) && cmd.Flag(name).Value.String() == "" {
			return usageError("", "--%s is empty", name)
		}
	}
	if given("max-attempts") && f.MaxAttempts <= 0 {
		return usageError(omit, "--max-attempts must be at least 1, not %d", f.MaxAttempts)
	}
	if given("max-depth") && f.MaxDepth <= 0 {
		return usageError(omit, "--max-depth must be at least 1, not %d", f.MaxDepth)
	}
	if given("max-bytes") {
		if f.MaxBytes, err = units.ParseSize(f.maxBytes); err != nil {
			return usageError(omit, "--max-bytes: %w", err)
		}
	}
	if given("max-idle") && (f.MaxIdle.UnmarshalText([]byte(f.maxIdle)) != nil || f.MaxIdle == 0) {
		return usageError(omit, "--max-idle must be a positive duration such as 24h or 7d, not %q", f.maxIdle)
	}
	if given("max-age") && (f.MaxAge.UnmarshalText([]byte(f.maxAge)) != nil || f.MaxAge == 0) {
		return usageError(omit, "--max-age must be a positive duration such as 90s, 24h or 7d, not %q", f.maxAge)
	}
	if given("delay-limit") && (f.DelayLimit.UnmarshalText([]byte(f.delayLimit)) != nil || f.DelayLimit == 0) {
		return usageError("", "--delay-limit must be a positive duration such as 5m, 6h or 2d, not %q", f.delayLimit)
	}
	if given("loss-limit") {
		if f.LossLimit, err = policy.ParseLossLimit(f.lossLimit); err != nil {
			return usageError("", "%w", err)
		}
	}
	return nil
}

// looksExpanded reports whether a new policy names a file instead of a known topic. A shell
// replaces an unquoted pattern in that way if exactly one file matches.
func looksExpanded(v *clusterinfo.View, c *clusterinfo.PolicyChange) bool {
	if c.Old != nil || v.Topic(c.Topic) != nil {
		return false
	}
	_, err := os.Lstat(c.Topic)
	return err == nil
}

func newPolicyRemoveCommand(p *program) *cobra.Command {
	var edit policyEdit
	cmd := &cobra.Command{
		Use: "rm TOPIC [CHANNEL]", Short: "Remove the policy of a topic, pattern or channel",
		Example: examples("nsqctl policy rm orders --channel=billing", "nsqctl policy rm 'logs.*' --dry-run"),
		Long: "Removes the policy with exactly this TOPIC and --channel. A less specific policy\n" +
			"may then apply to its queues. The command asks for confirmation if that policy\n" +
			"may discard existing messages.",
		Args: oneSelector, ValidArgsFunction: p.completePolicies,
		RunE: func(cmd *cobra.Command, args []string) error {
			selector, err := selectorOf(cmd, args[0])
			if err != nil {
				return err
			}
			edit.plan = func(cp *clusterPolicies) (*clusterinfo.PolicyChange, error) {
				change, err := clusterinfo.PlanPolicyDelete(cp.doc, selector)
				if errors.Is(err, policy.ErrNotFound) {
					err = noPolicyError(cp.doc, selector)
				}
				return change, err
			}
			return p.editPolicy(cmd.Context(), edit)
		},
	}
	p.addSelectorFlag(cmd, "remove the policy of the channel with this `name`")
	addConfirmFlags(cmd, &edit.yes, &edit.dry)
	return cmd
}

// noPolicyError returns the error for a selector without a policy. Its hint suggests a similar one.
func noPolicyError(doc *policy.Document, selector policy.Selector) error {
	f := &failure{exitFailed, fmt.Errorf("there is no policy for %s", selector), "see nsqctl policy ls"}
	var names []string
	for _, one := range doc.Policies {
		names = append(names, one.String())
	}
	i := slices.Index(names, suggest.Nearest(selector.String(), names))
	if i < 0 {
		i = slices.IndexFunc(doc.Policies, func(one policy.Policy) bool { return one.Topic == selector.Topic })
	}
	if i >= 0 {
		f.hint = "did you mean " + selectorArguments(doc.Policies[i].Selector) + "?"
	}
	return f
}

// completePolicies completes the only argument of a command with the topics and patterns of the policies.
func (p *program) completePolicies(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	return p.complete(cmd, func(ctx context.Context) (topics []string) {
		doc, err := p.daemons.client.Policies(ctx, p.daemons.lookupds)
		if err != nil || len(args) > 0 {
			return nil
		}
		for _, one := range doc.Policies {
			topics = append(topics, one.Topic)
		}
		return slices.Compact(topics)
	})
}
