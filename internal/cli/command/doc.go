// Package command implements the command line of the utilities: flag parsing, --version, signal
// handling and exit codes.
//
// A utility is a Run function, which tests can also call. It returns when its context is
// canceled; Main cancels the context on SIGINT and SIGTERM. The exit codes match upstream NSQ:
//
//	0  success, or stopped by a signal
//	1  failure, or an invalid combination of flags
//	2  a flag is unknown or cannot be parsed
//
// Flags use Go's syntax, with one or two dashes. As in upstream NSQ, diagnostics go to stderr
// in the format of Go's log package, and data goes to stdout.
//
// The only goroutines are those of os/signal and the one that Open starts, which exits when
// os.Open returns.
package command
