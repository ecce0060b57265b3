// Package command is the frame that all utilities share: their flags, their version, and
// how their process begins and ends.
//
// A utility is a Run function, which tests can call too. It ends when its context does;
// Main ends that at SIGINT and SIGTERM. It returns the exit code, as stock's do:
//
//	0  it did what it was asked to, or was told to stop
//	1  it failed, or its flags contradict each other
//	2  a flag is unknown or cannot be read
//
// Flags are Go's, with one dash or two. What a utility has to say goes to stderr in
// the lines of Go's log package, as stock's does; stdout is for data.
//
//	main.go   Run, Main
//	flags.go  Flags, Parse, List, Strings
//	help.go   Help: the description and example that --help prints
//	input.go  Input, Open: what is read until a signal
//
// Goroutines: none but those of os/signal, and Open's, which ends with its open.
package command
