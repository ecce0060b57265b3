package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/suggest"
)

// synonyms maps the verbs of other queue tools to the names of nsqctl's commands. They are only suggested.
var synonyms = map[string][]string{
	"purge": {"empty"}, "clear": {"empty"}, "flush": {"empty"},
	"info": {"describe", "status"}, "inspect": {"describe"}, "stats": {"describe", "status"},
	"sub": {"tail"}, "subscribe": {"tail"}, "consume": {"tail"},
	"publish": {"pub"}, "send": {"pub"}, "produce": {"pub"}, "producers": {"publishers"},
	"resume": {"unpause"}, "replay": {"redrive"}, "dlq": {"dead-letter"},
}

// maxSuggested is the number of commands above which a suggestion does not help.
const maxSuggested = 4

// noSuchCommand is the argument validator of a group. It rejects any argument as an unknown
// subcommand.
func noSuchCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	hint := fmt.Sprintf("see %s --help", cmd.CommandPath())
	if meant := meantCommands(cmd, args[0]); len(meant) > 0 && len(meant) <= maxSuggested {
		hint = "did you mean " + strings.Join(meant, " or ") + "?"
	}
	return usageError(hint, "unknown command %q for %q", args[0], cmd.CommandPath())
}

// meantCommands returns what the user may have meant by the unknown subcommand word of parent: a subcommand
// with that meaning or a similar spelling, or else the paths of such commands in other groups.
func meantCommands(parent *cobra.Command, word string) (meant []string) {
	means := func(c *cobra.Command) bool {
		return c.Name() == word || slices.ContainsFunc(synonyms[word], func(name string) bool {
			return c.Name() == name || c.HasAlias(name)
		})
	}

	var names []string
	for _, c := range parent.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		if means(c) {
			return []string{c.Name()}
		}
		names = append(names, c.Name())
	}

	if near := suggest.Nearest(word, names); near != "" && synonyms[word] == nil {
		return []string{near}
	}
	walk(parent.Root(), func(c *cobra.Command) {
		if c.HasParent() && c.IsAvailableCommand() && means(c) {
			meant = append(meant, c.CommandPath())
		}
	})
	return meant
}

// flagError returns the usage error for flags that cmd cannot parse. An unknown subcommand takes precedence,
// because the flags were meant for it.
func flagError(cmd *cobra.Command, err error) error {
	if args := cmd.Flags().Args(); cmd.HasSubCommands() && len(args) > 0 {
		if unknown := cmd.ValidateArgs(args); unknown != nil {
			return unknown
		}
	}
	return &failure{exitUsage, err, cmp.Or(command.Meant(cmd.Flags(), err), fmt.Sprintf("see %s --help", cmd.CommandPath()))}
}
