package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/cli/suggest"
)

func newPolicySetCommand(p *program) *cobra.Command {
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
		RunE: func(cmd *cobra.Command, args []string) error { return p.setPolicy(cmd, args[0], edit) },
	}

	p.addSelectorFlag(cmd, "apply the policy only to the channel with this `name`")
	for _, s := range policy.Settings {
		p.addSettingFlag(cmd, s)
	}
	addConfirmFlags(cmd, &edit.yes, &edit.dry)
	return cmd
}

func (p *program) setPolicy(cmd *cobra.Command, topic string, edit policyEdit) error {
	given, err := givenPolicy(cmd, topic, "omit the flag for no limit; nsqctl policy rm removes a policy")
	if err != nil {
		return err
	}
	if err := given.Validate(); err != nil {
		return usageError("see nsqctl policy set --help", "%w", err)
	}

	edit.replaces = true
	edit.plan = func(cp *clusterPolicies) (*clusterinfo.PolicyChange, error) {
		return clusterinfo.PlanPolicySet(cp.doc, given)
	}
	return p.editPolicy(cmd.Context(), edit)
}

// addSettingFlag adds the flag of s to cmd. givenPolicy parses its value.
func (p *program) addSettingFlag(cmd *cobra.Command, s *policy.Setting) {
	if s.Kind() == policy.Switch {
		cmd.Flags().Bool(s.Name, false, s.Help)
		return
	}

	cmd.Flags().String(s.Name, "", s.Help)
	switch s.Kind() {
	case policy.OneOf:
		cmd.RegisterFlagCompletionFunc(s.Name, cobra.FixedCompletions(s.Values(), cobra.ShellCompDirectiveNoFileComp))
	case policy.TopicName:
		cmd.RegisterFlagCompletionFunc(s.Name, p.completeTopics)
	}
}

// givenPolicy returns the selector and the settings of the command line, without validating them as a whole.
// noLimit is the hint for a limit that is refused, such as 0.
func givenPolicy(cmd *cobra.Command, topic, noLimit string) (given policy.Policy, err error) {
	if given.Selector, err = selectorOf(cmd, topic); err != nil {
		return given, err
	}

	for _, s := range policy.Settings {
		if !cmd.Flags().Changed(s.Name) {
			continue
		}
		if err := s.Parse(&given, cmd.Flag(s.Name).Value.String()); err != nil {
			if !s.IsLimit() {
				noLimit = ""
			}
			return given, usageError(noLimit, "--%w", err)
		}
	}
	return given, nil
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
		RunE: func(cmd *cobra.Command, args []string) error { return p.removePolicy(cmd, args[0], edit) },
	}

	p.addSelectorFlag(cmd, "remove the policy of the channel with this `name`")
	addConfirmFlags(cmd, &edit.yes, &edit.dry)
	return cmd
}

func (p *program) removePolicy(cmd *cobra.Command, topic string, edit policyEdit) error {
	selector, err := selectorOf(cmd, topic)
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
