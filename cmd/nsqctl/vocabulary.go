package main

import (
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

// applyVocabulary makes root and all its subcommands accept the same verbs, channel spellings and
// durations.
func applyVocabulary(root *cobra.Command) {
	walk(root, func(cmd *cobra.Command) {
		acceptVerbs(cmd)
		acceptChannelSpellings(cmd)
		for _, flags := range []*pflag.FlagSet{cmd.PersistentFlags(), cmd.Flags()} {
			command.Tidy(flags)
		}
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
