package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/internal/cli/command"
	"nsqraft/internal/escape"
)

// addConfirmFlags adds the --yes and --dry-run flags of destructive commands.
func addConfirmFlags(cmd *cobra.Command, yes, dry *bool) {
	cmd.Flags().BoolVarP(yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(dry, "dry-run", false, "show what would change, without changing anything")
}

// confirm returns nil if yes is set, or if the user answers question with "yes" before ctx is
// cancelled. Without yes, it requires a terminal.
func (con *console) confirm(ctx context.Context, yes bool, question string) error {
	if yes {
		return nil
	}
	if !con.interactive() {
		return &failure{exitUsage, errors.New("cannot ask for confirmation without a terminal"),
			"add --yes to confirm, or --dry-run to preview the change"}
	}
	fmt.Fprintf(con.stderr, "%s Type yes to continue: ", escape.Unprintable(question))
	if !saysYes(ctx, con.stdin) {
		if ctx.Err() != nil {
			fmt.Fprintln(con.stderr) // end the prompt's line
		}
		return &failure{exitFailed, errors.New("nothing was changed"), ""}
	}
	return nil
}

// saysYes reports whether the next line of stdin is "yes". Empty input and cancellation count
// as no.
func saysYes(ctx context.Context, stdin io.Reader) bool {
	in := command.NewInput(ctx, stdin)
	defer in.Close()
	line, _ := bufio.NewReader(in).ReadString('\n')
	return ctx.Err() == nil && strings.TrimSpace(line) == "yes"
}

// completeTimeout is the time limit for shell completion.
const completeTimeout = time.Second

// complete returns the result of words as shell completions.
func (p *program) complete(cmd *cobra.Command, words func(context.Context) []string) ([]string, cobra.ShellCompDirective) {
	if p.configure(cmd) != nil {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	p.daemons.timeout = min(p.daemons.timeout, completeTimeout)
	ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
	defer cancel()
	return words(ctx), cobra.ShellCompDirectiveNoFileComp
}
