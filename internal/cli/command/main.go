package command

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// Run is the entry point of a utility. It returns the exit code.
type Run func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int

// Main calls run with the process's arguments and standard streams, and exits with its code.
// SIGINT, SIGTERM and the signals in also cancel the context. A second signal terminates the
// process immediately.
//
// SIGPIPE is ignored, so writing to a closed pipe returns EPIPE.
func Main(run Run, also ...os.Signal) {
	signal.Ignore(syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), append(also, syscall.SIGINT, syscall.SIGTERM)...)
	context.AfterFunc(ctx, stop)
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
