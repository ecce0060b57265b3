package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"nsqraft/internal/admin/credentials"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/daemon"
	"nsqraft/internal/version"
)

// Exit codes. The package comment defines them.
const (
	exitOK = iota
	exitFailed
	exitUsage
	exitUnreachable
	exitPartial
)

// A failure is an error with an exit code and an optional hint for the user.
type failure struct {
	code int
	err  error  // nil if the command has already reported the problem
	hint string // suggested fix; may be empty
}

func (f *failure) Error() string { return fmt.Sprint(f.err) }
func (f *failure) Unwrap() error { return f.err }

// usageError returns a failure with exit code exitUsage, for invalid flags or arguments.
func usageError(hint, format string, args ...any) error {
	return &failure{exitUsage, fmt.Errorf(format, args...), hint}
}

// A program connects the components of one nsqctl run.
type program struct {
	console *console
	daemons *daemonClient
	audit   *auditLog
	health  *healthChecker

	credentialFlags credentials.Flags
}

// newProgram returns a program that uses con. Its daemonClient is usable after configure.
func newProgram(con *console) *program {
	dc := new(daemonClient)
	return &program{console: con, daemons: dc, audit: &auditLog{console: con, daemons: dc}, health: &healthChecker{daemons: dc}}
}

// run executes nsqctl and returns its exit code. It stops gracefully when ctx is cancelled.
// env is os.LookupEnv or a replacement for tests.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer, env func(string) (string, bool)) int {
	return newProgram(&console{stdin: stdin, stdout: stdout, stderr: stderr, env: env}).run(ctx, args)
}

// run executes one command line and returns its exit code.
func (p *program) run(ctx context.Context, args []string) int {
	root := newRootCommand(p)
	root.SetArgs(args)
	cmd, err := root.ExecuteContextC(ctx)
	return p.console.finish(cmd, err)
}

// newRootCommand returns nsqctl with all its commands.
func newRootCommand(p *program) *cobra.Command {
	root := &cobra.Command{
		Use:   "nsqctl",
		Short: "Inspect and manage an NSQ cluster",
		Example: examples(
			"nsqctl status",
			"nsqctl topic ls --lookupd-http-address=lookup1:4161",
			"nsqctl channel describe orders billing -o json",
		),
		Long: "nsqctl inspects and manages an NSQ cluster. It needs the address of one\n" +
			"nsqlookupd, from which it discovers the other members and the nsqds.\n\n" +
			"A channel is written as \"orders billing\", \"orders/billing\" or\n" +
			"\"orders --channel=billing\". A duration is written as 90s, 24h or 7d.",
		Version:       version.Version,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          noSuchCommand,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			return p.configure(cmd)
		},
	}

	root.SetIn(p.console.stdin)
	root.SetOut(p.console.stdout)
	root.SetErr(p.console.stderr)
	root.SetVersionTemplate(daemon.Version("nsqctl", version.Version) + "\n")
	root.SetFlagErrorFunc(flagError)

	flags := root.PersistentFlags()
	flags.StringArrayVar(&p.daemons.lookupds, "lookupd-http-address", nil,
		"`<addr>:<port>` of an nsqlookupd; may be repeated or comma-separated "+
			"(default 127.0.0.1:4161, or $NSQ_LOOKUPD_HTTP_ADDRESSES, with commas)")
	flags.StringVarP(&p.console.output, "output", "o", "table", "output `format`: table, wide, json, yaml or csv")
	flags.BoolVar(&p.console.noColor, "no-color", false, "disable colours (also disabled if stdout is not a terminal or NO_COLOR is set)")
	flags.DurationVar(&p.daemons.timeout, "timeout", p.daemons.limit(5*time.Second), "how long to wait for responses from the daemons")
	flags.DurationVar(&p.console.watch, "watch", 0, "refresh the output at this `interval` (2s if no value is given)")
	flags.Lookup("watch").NoOptDefVal = "2s"
	p.credentialFlags.Register(flags)
	p.credentialFlags.RegisterNSQDToken(flags)

	root.AddCommand(commands(p)...)
	applyVocabulary(root)
	addBuiltinCommands(root)
	return root
}

// addBuiltinCommands adds cobra's help and completion commands, with examples. The output
// of root must be set already, because the completion commands capture it.
func addBuiltinCommands(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		switch cmd.Name() {
		case "help":
			cmd.Example = examples("nsqctl help topic delete")
		case "completion":
			cmd.Example = examples("source <(nsqctl completion bash)")
			for _, shell := range cmd.Commands() {
				shell.Example = examples(shell.CommandPath() + " > nsqctl-completion")
			}
		}
	}
}

// examples formats command lines for the Example field of a command.
func examples(lines ...string) string { return "  " + strings.Join(lines, "\n  ") }

// commands returns the top-level commands.
func commands(p *program) []*cobra.Command {
	return []*cobra.Command{
		newDevCommand(p.console, p.daemons.minTimeout),
		newStatusCommand(p),
		newSilenceCommand(p),
		newAuditCommand(p),
		newTopCommand(p),
		newClusterCommand(&clusterCommands{
			console: p.console, daemons: p.daemons, audit: p.audit, view: p.view, completeMembers: p.completeMembers,
		}),
		newTopicCommand(p),
		newChannelCommand(p),
		newNSQDCommand(p),
		newPubCommand(p),
		newTailCommand(p),
		newPeekCommand(p),
		newMessageCommand(p),
		newPolicyCommand(p),
		newDeadLetterCommand(p),
		newRedriveCommand(p),
		newDoctorCommand(p),
		newDebugCommand(p),
		newConfigCommand(&configCommands{console: p.console}),
		newTLSCommand(p.console),
		newManCommand(p.console),
		newVersionCommand(p.console),
	}
}

// group returns a command that only holds subcommands. Its help shows the first example of each.
func group(use, short string, commands ...*cobra.Command) *cobra.Command {
	var firsts []string
	for _, c := range commands {
		first, _, _ := strings.Cut(c.Example, "\n")
		firsts = append(firsts, first)
	}
	g := &cobra.Command{
		Use: use, Short: short, Example: strings.Join(firsts, "\n"), Args: noSuchCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	g.AddCommand(commands...)
	return g
}

// exactly returns a validator that requires exactly the named arguments.
func exactly(names ...string) cobra.PositionalArgs { return between(len(names), names...) }

// oneOrMore returns a validator that requires one argument, called first in errors, and
// accepts any number of further non-empty arguments, called rest.
func oneOrMore(first, rest string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		return between(1, append([]string{first}, slices.Repeat([]string{rest}, len(args))...)...)(cmd, args)
	}
}

// between returns a validator that requires the first least of the named arguments. The others
// are optional but must not be empty.
func between(least int, names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) < least:
			return usageError("usage: "+cmd.UseLine(), "%s is missing", strings.Join(names[len(args):least], " and "))
		case len(args) > len(names):
			return usageError("usage: "+cmd.UseLine(), "unexpected argument %q", args[len(names)])
		}
		for i := least; i < len(args); i++ {
			if args[i] == "" { // probably an unset shell variable, so do not treat it as omitted
				return usageError("usage: "+cmd.UseLine(), "%s is empty", names[i])
			}
		}
		return nil
	}
}

var outputs = []string{"table", "wide", "json", "yaml", "csv"}

// configure validates the global flags, applies defaults from the environment and creates the
// clients.
func (p *program) configure(cmd *cobra.Command) (err error) {
	p.console.command = cmd.CommandPath()
	if !slices.Contains(outputs, p.console.output) {
		return usageError("", "--output must be one of %s, not %q", strings.Join(outputs, ", "), p.console.output)
	}
	if p.daemons.timeout <= 0 {
		return usageError("", "--timeout must be greater than 0, not %v", p.daemons.timeout)
	}
	if p.console.watch < 0 || (cmd.Flags().Changed("watch") && p.console.watch < 100*time.Millisecond) {
		return usageError("", "--watch must be at least 100ms, not %v", p.console.watch)
	}

	p.console.output = strings.TrimSpace(p.console.output)
	p.daemons.lookupds = split(p.daemons.lookupds)
	from := "--lookupd-http-address"
	if len(p.daemons.lookupds) == 0 {
		from = "environment variable NSQ_LOOKUPD_HTTP_ADDRESSES"
		list, _ := p.console.env("NSQ_LOOKUPD_HTTP_ADDRESSES")
		p.daemons.lookupds = addressesIn(typed.Unquote(strings.TrimSpace(list)))
	}
	if len(p.daemons.lookupds) == 0 {
		p.daemons.lookupds = []string{"127.0.0.1:4161"}
		p.daemons.assumed = true
	}
	if err := validAddresses(from, p.daemons.lookupds); err != nil {
		return err
	}

	// These commands contact no daemon, and must work while the operator's own certificate is missing.
	if strings.HasPrefix(p.console.command, "nsqctl tls ") {
		return nil
	}
	if p.daemons.credentials, err = p.credentialFlags.Read(p.console.env); err != nil {
		return usageError("", "%w", err)
	}
	p.daemons.client = p.daemons.newClient()
	p.daemons.client.TrustNSQDs(namedNSQDs(cmd)...)
	return nil
}

// namedNSQDs returns the addresses and hosts of nsqds on the command line of cmd.
func namedNSQDs(cmd *cobra.Command) (names []string) {
	if strings.HasPrefix(cmd.CommandPath(), "nsqctl nsqd ") {
		names = append(names, cmd.Flags().Args()...)
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Name == "nsqd" || f.Name == "nsqd-http-address" {
			names = append(names, typed.List(f.Value.String())...)
		}
	})
	return names
}

// addressesIn splits a list of addresses at commas and white space.
func addressesIn(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// split returns the addresses of all lists. An empty list stays in and is refused later:
// it most often comes from an unset variable, and does not mean the default.
func split(lists []string) (addresses []string) {
	for _, list := range lists {
		if in := addressesIn(list); len(in) > 0 {
			addresses = append(addresses, in...)
		} else {
			addresses = append(addresses, list)
		}
	}
	return addresses
}

// validAddresses returns a usage error if one of addresses is not a valid HTTP endpoint.
// daemon names their source in the error.
func validAddresses(daemon string, addresses []string) error {
	for _, a := range addresses {
		if err := typed.Endpoint(a); err != nil {
			return usageError("an address is <host>:<port> or a URL, such as 10.0.0.1:4161", "%s %w", daemon, err)
		}
	}
	return nil
}
