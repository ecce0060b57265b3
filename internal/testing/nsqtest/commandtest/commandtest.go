// Package commandtest runs utilities inside a test process.
package commandtest

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/cli/command"
	"nsqraft/internal/testing/nsqtest"
)

// A Command is a running utility.
type Command struct {
	Stdout, Stderr nsqtest.Output

	t      testing.TB
	cancel context.CancelFunc
	ended  chan struct{}
	code   int // valid after ended is closed
}

// Start runs a utility with empty input until it exits or the test ends. Its stderr is logged
// if the test fails.
func Start(t testing.TB, run command.Run, args ...string) *Command {
	t.Helper()
	return StartWith(t, run, strings.NewReader(""), nil, args...)
}

// StartWith is like Start, with the given stdin and, if not nil, stdout.
func StartWith(t testing.TB, run command.Run, stdin io.Reader, stdout io.Writer, args ...string) *Command {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	c := &Command{t: t, cancel: cancel, ended: make(chan struct{})}
	c.Stderr.ShowIfFailed(t)
	if stdout == nil {
		stdout = &c.Stdout
	}
	go func() {
		defer close(c.ended)
		c.code = run(ctx, args, stdin, stdout, &c.Stderr)
	}()
	t.Cleanup(func() { c.Stop() })
	return c
}

// Stop cancels the utility's context, as SIGTERM would, and returns the exit code.
func (c *Command) Stop() int {
	c.t.Helper()
	c.cancel()
	return c.Wait()
}

// Wait waits for the utility to exit and returns the exit code.
func (c *Command) Wait() int {
	c.t.Helper()
	select {
	case <-c.ended:
		return c.code
	case <-time.After(nsqtest.Timeout):
		c.t.Fatalf("the utility did not exit within %v", nsqtest.Timeout)
		return -1
	}
}

// A WrongFlags is a test case with arguments that a utility must reject.
type WrongFlags = struct {
	Args string // separated by spaces
	Code int
	Says string // expected substring of stderr
}

// Refuse checks that the utility exits with the expected code and message for each case,
// without writing to stdout. For exit code 1, the message must be one line.
func Refuse(t *testing.T, run command.Run, table []WrongFlags) {
	t.Helper()
	for _, w := range table {
		var stdout, stderr nsqtest.Output
		// The context is canceled, so a utility that accepts the flags exits immediately.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		code := run(ctx, strings.Fields(w.Args), strings.NewReader(""), &stdout, &stderr)
		said := stderr.String()
		notOneLine := code == 1 && strings.Count(said, "\n") != 1
		if code != w.Code || !strings.Contains(said, w.Says) || notOneLine || stdout.String() != "" {
			t.Errorf("%s: exit code %d, want %d with %q; stdout %q, stderr:\n%s", w.Args, code, w.Code, w.Says, stdout.String(), said)
		}
	}
}

// ClientTimeouts returns the arguments that raise go-nsq's dial and write timeouts from 1 s to
// nsqtest.Timeout, or to go-nsq's maximum. flag is "--consumer-opt" or "--producer-opt".
func ClientTimeouts(flag string) []string {
	return []string{flag + "=dial_timeout,1m", flag + "=write_timeout," + nsqtest.Timeout.String()}
}

// HTTPTimeouts returns the arguments that raise a utility's HTTP timeouts to nsqtest.Timeout.
func HTTPTimeouts() []string {
	limit := nsqtest.Timeout.String()
	return []string{"--http-client-connect-timeout=" + limit, "--http-client-request-timeout=" + limit}
}

// With returns a utility that receives the lists of arguments before those of its caller.
func With(run command.Run, lists ...[]string) command.Run {
	first := slices.Concat(lists...)
	return func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
		return run(ctx, slices.Concat(first, args), stdin, stdout, stderr)
	}
}
