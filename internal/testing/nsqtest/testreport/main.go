// Testreport condenses the output of `go test -json` for CI, and fails on unexpected skips.
//
// Usage:
//
//	go test -json ./... | testreport GROUP[,GROUP...] SKIPS-FILE
//
// It prints the result of each package and the output of each failed test as they arrive, and then
// the slowest tests and the totals. It exits with status 1 if a test failed, no test passed, or a
// test was skipped that SKIPS-FILE does not allow in one of the groups.
package main

import (
	"fmt"
	"os"
	"strings"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return fmt.Errorf("got %d arguments, want GROUP[,GROUP...] SKIPS-FILE", len(args))
	}
	list, err := os.ReadFile(args[1])
	if err != nil {
		return err
	}
	allowed, err := parseSkips(string(list), strings.Split(args[0], ",")...)
	if err != nil {
		return fmt.Errorf("%s: %w", args[1], err)
	}
	return summarize(os.Stdin, os.Stdout, allowed)
}
