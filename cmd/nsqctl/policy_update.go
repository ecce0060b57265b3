package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
)

func newPolicyUpdateCommand(p *program) *cobra.Command {
	var unset []string
	var edit policyEdit
	cmd := &cobra.Command{
		Use: "update TOPIC [CHANNEL]", Short: "Change some settings of a policy and keep the others",
		Example: examples(
			"nsqctl policy update orders --channel=billing --max-depth=200000",
			"nsqctl policy update 'logs.*' --unset=max-age",
		),
		Long: "Changes the given settings of the policy with this TOPIC and --channel, and keeps\n" +
			"its other settings. If there is no such policy, the command creates it from the\n" +
			"less specific policy that applies now. --delay-limit and --loss-limit alone\n" +
			"need no such policy, and copy none of its settings.\n\n" +
			"Confirmation and exit codes are those of nsqctl policy set.",
		Args: oneSelector, ValidArgsFunction: p.completePolicies,
	}

	var settings []string
	for _, s := range policy.Settings {
		if s.Name != "exempt" { // it excludes the settings that an update keeps
			p.addSettingFlag(cmd, s)
			settings = append(settings, s.Name)
		}
	}
	slices.Sort(settings)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return p.updatePolicy(cmd, args[0], edit, settings, unset)
	}

	p.addSelectorFlag(cmd, "change the policy of the channel with this `name`")
	cmd.Flags().StringSliceVar(&unset, "unset", nil, "remove this `setting`, such as max-age; may be repeated or comma-separated")
	cmd.RegisterFlagCompletionFunc("unset", cobra.FixedCompletions(settings, cobra.ShellCompDirectiveNoFileComp))
	addConfirmFlags(cmd, &edit.yes, &edit.dry)
	return cmd
}

// updatePolicy runs policy update. settings are the names of all settings, and unset those to remove.
func (p *program) updatePolicy(cmd *cobra.Command, topic string, edit policyEdit, settings, unset []string) error {
	given, err := givenPolicy(cmd, topic, "remove a setting with --unset")
	if err != nil {
		return err
	}
	for _, name := range unset {
		if !slices.Contains(settings, name) {
			return usageError("the settings are "+strings.Join(settings, ", "), "--unset: %q is not a setting", name)
		} else if cmd.Flags().Changed(name) {
			return usageError("", "--%s and --unset=%s contradict each other", name, name)
		}
	}
	if len(unset) == 0 && !slices.ContainsFunc(settings, cmd.Flags().Changed) {
		return usageError("see nsqctl policy update --help", "give at least one setting or --unset")
	}

	edit.plan = func(cp *clusterPolicies) (*clusterinfo.PolicyChange, error) {
		base := updateBase(cp.set, &given, unset)
		if base == nil {
			return nil, &failure{exitFailed, fmt.Errorf("no policy applies to %s", given.Selector), "create one with nsqctl policy set"}
		}
		if err := cp.doc.CheckKnown(base.Selector); err != nil {
			return nil, err
		}
		updated, err := updatedPolicy(*base, given, unset)
		if err != nil {
			return nil, err
		}
		return clusterinfo.PlanPolicySet(cp.doc, updated)
	}
	return p.editPolicy(cmd.Context(), edit)
}

// updateBase returns the policy that an update with the given settings starts from, or nil if there is none.
// Inherited settings are copied only if the update would override them.
func updateBase(set *policy.Set, given *policy.Policy, unset []string) *policy.Policy {
	own := set.Get(given.Selector)
	overrides := given.Enforces() || slices.ContainsFunc(unset, func(name string) bool {
		return !policy.SettingNamed(name).IsHealthLimit()
	})
	if inherited := set.Resolve(given.Topic, given.Channel); overrides && inherited != nil {
		return new(inherited.WithLimitsOf(own))
	}
	if own == nil && !overrides && given.HasHealthLimits() {
		return new(policy.Policy)
	}
	return own
}

// updatedPolicy returns base with the selector and the non-zero settings of given, and without the
// settings whose flags unset names.
func updatedPolicy(base, given policy.Policy, unset []string) (policy.Policy, error) {
	updated := base
	updated.Selector = given.Selector
	updated.Exempt = base.Exempt && !given.Enforces()
	for _, s := range policy.Settings {
		switch {
		case slices.Contains(unset, s.Name):
			s.Unset(&updated)
		case s.IsSet(&given):
			s.Copy(&updated, &given)
		}
	}
	if !updated.Limited() && given.Overflow == "" {
		updated.Overflow = ""
	}

	if updated == (policy.Policy{Selector: given.Selector}) {
		return updated, usageError("remove the policy with nsqctl policy rm "+selectorArguments(given.Selector),
			"no setting remains after removing %s", format.List(unset))
	}
	if err := updated.Validate(); err != nil {
		return updated, usageError("the current settings are "+clusterinfo.PolicySettings(&base), "%w", err)
	}
	return updated, nil
}
