// Command nsqdrill injects faults into an NSQ cluster under load, and checks the responses
// that clients received against a set of invariants.
//
//	nsqdrill run                     one minute of drills on a temporary cluster
//	nsqdrill run leader-kill --times=20
//	nsqdrill run --profile=standard --against=both --stock-bin-dir=bin/stock --out=report
//	nsqdrill list                    list the drills, and show which are unavailable
//	nsqdrill explain leader-kill     describe a drill and its bounds
//	nsqdrill check report            check a recorded run again
//
// Progress goes to stderr, and the verdict to stdout. The exit codes are:
//
//	0    all invariants hold
//	1    violated: data was lost or wrong (safety), or a daemon refused requests, exited
//	     or did not recover (availability)
//	2    safe, but a time bound was missed or requests timed out
//	3    inconclusive: a drill was not completed, a fault had no effect, there was too
//	     little evidence, a checker timed out, or the run itself failed
//	4    no drill was run: invalid usage, or the cluster or the workload failed before
//	     the first fault
//	130  interrupted by SIGINT, SIGTERM or SIGHUP: faults are undone, and the report covers
//	     the run so far; a second SIGINT or SIGTERM makes nsqdrill exit immediately, unless
//	     it is cleaning up a running cluster
package main

import (
	"context"
	"io"
	"os"

	"nsqraft/internal/cli/command"
)

func main() { command.Main(run, hangUp()...) }

const (
	exitSetUp       = 4
	exitInterrupted = 130
)

func run(ctx context.Context, args []string, _ io.Reader, stdout, stderr io.Writer) int {
	return (&program{stdout: stdout, stderr: stderr, wrapper: os.Getenv(wrapperVariable)}).run(ctx, args)
}

// run executes the command in args, and returns the exit code.
func (p *program) run(ctx context.Context, args []string) int {
	p.args = args
	root := newRootCommand(p)
	root.SetArgs(args)
	root.SetOut(p.stdout)
	root.SetErr(p.stderr)
	if err := root.ExecuteContext(ctx); err != nil {
		return p.failed(ctx, err)
	}
	return p.code
}
