package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/wrap"
	"nsqraft/internal/drill"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/drill/report"
	"nsqraft/internal/version"
)

// A program holds the state of one nsqdrill invocation.
type program struct {
	stdout, stderr io.Writer
	code           int           // exit code of the verdict
	minTimeout     time.Duration // see env.Node.Limit
	args           []string      // the command line, without the program's name
	wrapper        string        // the value of wrapperVariable
}

func (p *program) say(text string) {
	fmt.Fprintln(p.stderr, wrap.Line("nsqdrill: ", text, wrap.Width(p.stderr)))
}

func (p *program) failed(ctx context.Context, err error) int {
	if ctx.Err() != nil && errors.Is(err, context.Canceled) {
		if !errors.Is(err, drill.ErrLeft) {
			err = nil // the error only reports the interrupt
		}
		p.interrupted(err)
		return exitInterrupted
	}
	fmt.Fprintln(p.stderr, "nsqdrill:", err)
	return exitSetUp
}

// interrupted tells the user that the run was interrupted. err is the cleanup failure, or nil
// if all faults were undone.
func (p *program) interrupted(err error) {
	if err != nil {
		fmt.Fprintln(p.stderr, "nsqdrill: interrupted:", err)
		return
	}
	fmt.Fprintln(p.stderr, "interrupted; all injected faults were undone")
}

func newRootCommand(p *program) *cobra.Command {
	root := &cobra.Command{
		Use:   "nsqdrill",
		Short: "Test an NSQ cluster with fault injection",
		Long: `nsqdrill tests an NSQ cluster with fault injection. It runs a workload, injects faults
such as crashes, network partitions and disk failures, and checks the responses that
clients received against a set of invariants. A drill is one fault scenario.`,
		Example: `  nsqdrill run
  nsqdrill run leader-kill --times=20
  nsqdrill list`,
		Version:       version.Version,
		SilenceErrors: true,
		SilenceUsage:  true,
	}

	root.SetVersionTemplate(fmt.Sprintf("nsqdrill v{{.Version}} (built w/%s)\n", runtime.Version()))
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		if hint := command.Meant(cmd.Flags(), err); hint != "" {
			return fmt.Errorf("%w; %s", err, hint)
		}
		return err
	})

	root.AddCommand(p.runCommand(), p.listCommand(), p.explainCommand(), p.checkCommand())
	for _, cmd := range root.Commands() {
		command.Tidy(cmd.Flags())
	}
	return root
}

func (p *program) listCommand() *cobra.Command {
	where := clusterFlags{say: p.say, minTimeout: p.minTimeout}
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the drills and show which are unavailable",
		Long: `List all drills and fault kinds. For each one that is unavailable in the selected
environment, print the reason. To find out, the command starts a temporary cluster or
connects to the one that the flags name. It injects no faults.`,
		Example: `  nsqdrill list
  nsqdrill list --env=processes`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			missing, err := where.availability(cmd.Context())
			if err != nil {
				return err
			}
			p.printAvailability(missing)
			if where.external() && !where.consent {
				fmt.Fprintln(p.stdout, "No drill runs on this cluster without --yes-break-it.")
			}
			return nil
		},
	}
	where.flags(cmd)
	return cmd
}

// printAvailability prints the drills and fault kinds, with the reason for each unavailable one.
func (p *program) printAvailability(missing availability) {
	table := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	for _, d := range drill.Catalogue {
		why := d.Explain
		if w := missing.drills[d]; w != "" {
			why = "unavailable: " + w
		}
		fmt.Fprintf(table, "%s\t%s\n", d.Name, why)
	}
	fmt.Fprintf(table, "%s\t%s\n", drill.Custom.Name, drill.Custom.Explain)
	table.Flush() // fails only if stdout does

	var can, reasons []string
	cannot := make(map[string][]string)
	for _, k := range env.Kinds() {
		why := missing.kinds[k]
		switch {
		case why == "":
			can = append(can, string(k))
			continue
		case cannot[why] == nil:
			reasons = append(reasons, why)
		}
		cannot[why] = append(cannot[why], string(k))
	}

	fmt.Fprintf(p.stdout, "\nAvailable faults: %s.\n", strings.Join(can, ", "))
	for _, why := range reasons {
		fmt.Fprintf(p.stdout, "Unavailable (%s): %s.\n", strings.Join(cannot[why], ", "), why)
	}
}

func (p *program) explainCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "explain DRILL",
		Short: "Describe a drill and its time bounds",
		Long: `Print the faults that a drill injects, the expected result, and the drill's bounds on
write outages and leader changes.`,
		Example: "  nsqdrill explain leader-kill",
		Args:    cobra.ExactArgs(1),
		RunE:    func(_ *cobra.Command, args []string) error { return p.explain(args[0]) },
	}
}

// explain prints the description and the time bounds of the named drill.
func (p *program) explain(name string) error {
	d := drill.Named(name)
	if d == nil {
		return drill.Unknown(name)
	}
	fmt.Fprintf(p.stdout, "%s: %s.\n", d.Name, d.Explain)

	bound, ok := history.BoundOf(d.Name)
	if !ok {
		fmt.Fprintln(p.stdout, "This drill has no time bounds. No acknowledged write may be lost.")
		return nil
	}

	if bound.WriteGap > 0 {
		fmt.Fprintf(p.stdout, "Maximum time without an acknowledged write: %s.\n", bound.WriteGap)
	}
	if bound.Recovery > 0 {
		fmt.Fprintf(p.stdout, "Writes must resume within %s after the fault ends.\n", bound.Recovery)
	}
	if bound.EachMember > 0 {
		fmt.Fprintf(p.stdout, "Each member of a connected majority must commit and serve consistent reads within %s.\n", bound.EachMember)
	}
	if bound.LeaderChanges >= 0 {
		fmt.Fprintf(p.stdout, "Maximum leader changes: %d.\n", bound.LeaderChanges)
	}
	return nil
}

func (p *program) checkCommand() *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "check DIRECTORY",
		Short: "Check a recorded run again",
		Long: `Read the history of an earlier run from DIRECTORY/history.jsonl.gz, check it against the
invariants, and write the report again. No cluster is needed.`,
		Example: `  nsqdrill check report
  nsqdrill check report --out=rechecked`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return p.checkAgain(cmd.Context(), args[0], out) },
	}
	cmd.Flags().StringVar(&out, "out", "", "directory to write the report to (default: DIRECTORY)")
	return cmd
}

// checkAgain checks the history in dir, and writes the report to out, or to dir if out is empty.
func (p *program) checkAgain(ctx context.Context, dir, out string) error {
	if out == "" {
		out = dir
	}

	r, err := recheck(ctx, dir, out)
	if ctx.Err() != nil { // an incomplete result must not replace the existing report
		p.say("interrupted; the report was not written")
		p.code = exitInterrupted
		return nil
	}
	if err != nil {
		return err
	}
	return p.writeVerdict(ctx, r, out)
}

// writeVerdict writes the report to dir, prints the verdict and sets the exit code.
func (p *program) writeVerdict(ctx context.Context, r *report.Report, dir string) error {
	if err := r.Write(dir); err != nil {
		return err
	}
	r.Print(p.stdout)
	fmt.Fprintf(p.stdout, "\nReport: %s/report.html\n", dir)
	p.code = r.ExitCode()
	if r.Run.Header.Interrupted || ctx.Err() != nil {
		p.code = exitInterrupted
	}
	return nil
}
