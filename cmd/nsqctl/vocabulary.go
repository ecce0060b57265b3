package main

import (
	"cmp"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nsqraft/internal/cli/command"
)

// verbs lists the sets of interchangeable verbs. A subcommand that has one verb of a set as its name or
// alias accepts the whole set.
var verbs = [][]string{
	{"ls", "list"},
	{"describe", "show", "get"},
	{"delete", "rm", "remove"},
}

// formerCommands maps the path of a renamed command to its released name, which remains a hidden alias.
// See also newKnownCommand.
var formerCommands = map[string]string{
	"nsqctl nsqd":               "node",
	"nsqctl nsqd replication":   "copies",
	"nsqctl nsqd failover":      "takeover",
	"nsqctl message prioritize": "hurry",
}

// formerFlags maps the path of a command to the released and current names of its renamed flags.
var formerFlags = map[string]map[string]string{
	"nsqctl silence": {"why": "reason"},
	"nsqctl known":   {"why": "reason"},
	"nsqctl peek":    {"waiting": "queued"},
}

// applyVocabulary makes root and all its subcommands accept the same verbs, channel spellings and
// durations, and their released names.
func applyVocabulary(root *cobra.Command) {
	walk(root, func(cmd *cobra.Command) {
		acceptVerbs(cmd)
		acceptChannelSpellings(cmd)
		acceptFormerNames(cmd)
		for _, flags := range []*pflag.FlagSet{cmd.PersistentFlags(), cmd.Flags()} {
			command.Tidy(flags)
		}
	})
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error { // cobra has no hidden aliases
		all := cmd.Aliases
		defer func() { cmd.Aliases = all }()
		cmd.Aliases = slices.DeleteFunc(slices.Clone(all), func(alias string) bool { return alias == formerCommands[cmd.CommandPath()] })
		return usage(cmd)
	})
}

// walk calls visit for cmd and all its subcommands, including hidden ones.
func walk(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		walk(sub, visit)
	}
}

func acceptVerbs(cmd *cobra.Command) {
	named := func(verb string) bool { return verb == cmd.Name() || cmd.HasAlias(verb) }
	for _, set := range verbs {
		if slices.ContainsFunc(set, named) {
			cmd.Aliases = append(cmd.Aliases, slices.DeleteFunc(slices.Clone(set), named)...)
		}
	}
}

func acceptFormerNames(cmd *cobra.Command) {
	if former, ok := formerCommands[cmd.CommandPath()]; ok {
		cmd.Aliases = append(cmd.Aliases, former)
	}
	if renamed, ok := formerFlags[cmd.CommandPath()]; ok {
		cmd.Flags().SetNormalizeFunc(renameFlags(renamed))
	}
}

// renameFlags returns a normalizer that makes each key of aliases a hidden name of the flag that it maps to.
func renameFlags(aliases map[string]string) func(*pflag.FlagSet, string) pflag.NormalizedName {
	return func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(aliases[name], name))
	}
}
