package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/cli/mask"
	"nsqraft/internal/escape"
)

// A console holds the standard streams, the environment and the output flags of one run.
type console struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	env            func(string) (string, bool)

	command string // command path, such as "nsqctl topic ls"
	output  string // table, wide, json, yaml or csv
	noColor bool
	watch   time.Duration // refresh interval; 0 prints one page
}

// show prints the page that next returns. With --watch, it repeats until ctx is cancelled, and
// reports errors without stopping.
func (con *console) show(ctx context.Context, next func(context.Context) (*render.Page, error)) error {
	for {
		pg, err := next(ctx)
		if err == nil {
			if con.watch > 0 && render.IsTerminal(con.stdout) {
				io.WriteString(con.stdout, "\x1b[H\x1b[2J")
			}
			if err := con.write(pg); err != nil {
				return err
			}
			err = pg.Err
		}

		if con.watch == 0 || ctx.Err() != nil {
			return err
		}
		if err != nil {
			con.reportError(err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(con.watch):
		}
	}
}

// write prints pg to stdout in the selected output format.
func (con *console) write(pg *render.Page) error {
	err := pg.Write(con.stdout, con.output, con.coloured())
	if errors.Is(err, render.ErrNoCSV) {
		return usageError("use -o json", "%w", err)
	}
	return err
}

// finish reports err, if any, and returns the exit code.
func (con *console) finish(cmd *cobra.Command, err error) int {
	if err == nil || errors.Is(err, syscall.EPIPE) {
		return exitOK // a closed pipe means that the reader needs no more output
	}
	con.command = cmd.CommandPath()
	return con.reportError(err)
}

// reportError writes an error and its hint to stderr and returns its exit code.
func (con *console) reportError(err error) int {
	var f *failure
	if !errors.As(err, &f) {
		f = &failure{code: exitFailed, err: err}
	}
	if f.err != nil {
		fmt.Fprintf(con.stderr, "%s: %s\n", con.command, escape.Unprintable(mask.Text(err.Error())))
	}
	if hint := cmp.Or(deniedHint(err, f.hint), f.hint); hint != "" {
		fmt.Fprintf(con.stderr, "hint: %s\n", escape.Unprintable(hint))
	}
	return f.code
}

// note writes a human-readable line to stderr, with control characters escaped.
func (con *console) note(format string, args ...any) {
	fmt.Fprintln(con.stderr, escape.Unprintable(fmt.Sprintf(format, args...)))
}

// coloured reports whether output to stdout should use colours.
func (con *console) coloured() bool {
	none, _ := con.env("NO_COLOR")
	return !con.noColor && none == "" && render.IsTerminal(con.stdout)
}

// interactive reports whether stdin and stderr are terminals, so that the user can be
// prompted.
func (con *console) interactive() bool {
	return render.IsTerminal(con.stdin) && render.IsTerminal(con.stderr)
}
