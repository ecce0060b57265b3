package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

const (
	slowestShown = 5
	maxLine      = 16 << 20
)

var (
	errFailed  = errors.New("tests failed")
	errSkipped = errors.New("tests were skipped unexpectedly")
	errNoTests = errors.New("no test passed")
)

// An event is one line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64 // seconds
}

// A summary accumulates events. It retains the output of a test only while the test runs.
type summary struct {
	out     io.Writer
	allowed allowedSkips
	running map[string]map[string][]byte // output by package and test
	timed   []event                      // passed top-level tests

	passed, failed, skipped, unexpected int
	packageFailed                       bool
}

// summarize reads events from in until EOF and writes the summary to out. Lines that are not
// events are copied.
func summarize(in io.Reader, out io.Writer, allowed allowedSkips) error {
	s := summary{out: out, allowed: allowed, running: make(map[string]map[string][]byte)}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		var e event
		switch {
		case json.Unmarshal(lines.Bytes(), &e) != nil:
			fmt.Fprintln(out, lines.Text())
		case e.Test == "":
			s.addPackageEvent(e)
		default:
			s.addTestEvent(e)
		}
	}
	return errors.Join(lines.Err(), s.finish())
}

func (s *summary) addPackageEvent(e event) {
	if e.Output != "PASS\n" {
		io.WriteString(s.out, e.Output)
	}
	if e.Action == "fail" {
		s.packageFailed = true
		s.printUnfinished(e.Package)
	}
}

// printUnfinished prints the output of tests that a panic, a timeout or a signal has ended.
func (s *summary) printUnfinished(pkg string) {
	for _, test := range slices.Sorted(maps.Keys(s.running[pkg])) {
		fmt.Fprintf(s.out, "--- UNFINISHED: %s.%s\n%s", pkg, test, s.running[pkg][test])
	}
	delete(s.running, pkg)
}

func (s *summary) addTestEvent(e event) {
	tests := s.running[e.Package]
	if tests == nil {
		tests = make(map[string][]byte)
		s.running[e.Package] = tests
	}
	switch name := e.Package + "." + e.Test; e.Action {
	case "pass":
		s.passed++
		if !strings.Contains(e.Test, "/") {
			s.timed = append(s.timed, e)
		}
	case "fail":
		s.failed++
		fmt.Fprintf(s.out, "--- FAIL: %s (%.2fs)\n%s", e.Test, e.Elapsed, tests[e.Test])
	case "skip":
		s.skipped++
		if !s.allowed.allows(name) {
			s.unexpected++
			fmt.Fprintf(s.out, "--- FAIL: %s was skipped unexpectedly\n%s", name, tests[e.Test])
		}
	default:
		if line := strings.TrimSpace(e.Output); !strings.HasPrefix(line, "=== ") && !strings.HasPrefix(line, "--- FAIL: "+e.Test+" ") {
			tests[e.Test] = append(tests[e.Test], e.Output...)
		}
		return
	}
	delete(tests, e.Test)
}

func (s *summary) finish() error {
	for _, pkg := range slices.Sorted(maps.Keys(s.running)) {
		s.printUnfinished(pkg)
	}
	slices.SortFunc(s.timed, func(a, b event) int { return cmp.Compare(b.Elapsed, a.Elapsed) })
	for _, e := range s.timed[:min(len(s.timed), slowestShown)] {
		fmt.Fprintf(s.out, "slowest: %5.1f s  %s.%s\n", e.Elapsed, e.Package, e.Test)
	}
	fmt.Fprintf(s.out, "%d passed, %d failed, %d skipped\n", s.passed, s.failed, s.skipped)
	switch {
	case s.failed > 0 || s.packageFailed:
		return errFailed
	case s.unexpected > 0:
		return errSkipped
	case s.passed == 0:
		return errNoTests
	}
	return nil
}
