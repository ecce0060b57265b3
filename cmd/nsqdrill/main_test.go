package main

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"nsqraft/internal/drill/report"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// binDir returns the flag that selects daemons built from the current source.
func binDir(t *testing.T) string { return "--bin-dir=" + nsqtest.Programs(t, "nsqlookupd", "nsqd") }

func call(ctx context.Context, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	code = run(ctx, args, strings.NewReader(""), &out, &errs)
	return code, out.String(), errs.String()
}

func TestInvalidUsage(t *testing.T) {
	const custom = "run custom --exec-begin=custom=true --exec-end=custom=true "
	tests := []struct {
		args string
		want string
	}{
		{"run leader-kil", `unknown drill "leader-kil"; did you mean leader-kill?`},
		{"run --profile=smok", `unknown profile "smok"`},
		{"run --against=nobody", "must be ours, stock or both"},
		{"run --against=stock", "--stock-bin-dir"},
		{"run --env=moon", "must be auto, processes or netns"},
		{"run --lookupd-http-address=127.0.0.1:1 --against=stock", "requires a cluster that nsqdrill starts"},
		{"run --lookupd-http-address=127.0.0.1:1 --exec-begin=kill", "must have the form KIND=COMMAND"},
		{"run custom --exec-begin=custom=true", "requires --exec-begin='custom=COMMAND' and --exec-end"},
		{"run custom leader-kill", "must be the only drill"},
		{"run --exec-begin=custom=true --exec-end=custom=true", "require the drill custom"},
		{"run leader-kill --fault-duration=1s", "require the drill custom"},
		{custom + "--fault-duration=-1s", "must not be negative"},
		{custom + "--duration=1s", "use --fault-duration"},
		{custom + "--fault-target=", "must not be empty"},
		{custom + "--exec-end=custom='", "a quote is not closed"},
		{custom + "--exec-end=custom={pid} --lookupd-http-address=127.0.0.1:1", "{pid} requires"},
		{custom + "--exec-end=custom={data-path} --lookupd-http-address=127.0.0.1:1", "{data-path} requires"},
		{custom + "--exec-end=custom='{data-path}'", "must not be inside quotes"},
		{"explain moon-landing", `unknown drill "moon-landing"`},
		{"check /nowhere", "/nowhere"},
		{"break-everything", "break-everything"},
		{"run --nope", "nope"},
		{"run --times=0", "must be at least 1"},
		{"run --profile=long --duration=-5s", "must be positive"},
		{"run --sessions=-1", "must not be negative"},
		{"run --time-scale=0.5", "must be between 1 and 10"},
		{"run --time-scale=NaN", "must be between 1 and 10"},
	}
	for _, tt := range tests {
		args := strings.Fields(tt.args)
		if args[0] == "run" && tt.args != "run --nope" {
			args = append(args, "--out="+t.TempDir(), binDir(t))
			if !strings.Contains(tt.args, "--env") {
				args = append(args, "--env=processes")
			}
		}
		code, stdout, stderr := call(t.Context(), args...)
		if code != exitSetUp || !strings.Contains(stderr, tt.want) || stdout != "" {
			t.Errorf("%s: exit code %d, %q on stderr, %q on stdout; want %d and %q", tt.args, code, stderr, stdout, exitSetUp, tt.want)
		}
	}
}

func TestExplain(t *testing.T) {
	code, stdout, _ := call(t.Context(), "explain", "leader-kill")
	if code != 0 || !strings.Contains(stdout, "kill -9 the leader") || !strings.Contains(stdout, "without an acknowledged write") {
		t.Errorf("exit code %d, output %q; want 0 and the description and bounds of leader-kill", code, stdout)
	}
}

func TestListShowsOnlyTheDrillsThatWouldRun(t *testing.T) {
	member := lookupdtest.Start(t)
	live := []string{"list", "--lookupd-http-address=" + member.HTTP, "--exec-begin=kill,stop,pause=true", "--exec-end=kill,stop,pause=true"}
	withNSQD := append(slices.Clone(live), "--nsqd-http-address="+nsqdtest.Start(t, member.TCP).HTTP)
	for _, tt := range []struct {
		args                   []string
		available, unavailable string
	}{
		{live, "leader-kill leader-stop", "nsqd-crash poison-message leader-isolated"},
		{withNSQD, "nsqd-crash poison-message", "nsqd-pause single-address owner-crash owner-back nsqd-rolling-restart"},
		{[]string{"list", "--env=processes", "--no-disks", binDir(t)}, "nsqd-pause single-address owner-crash", "rolling-upgrade"},
	} {
		var out, errs bytes.Buffer
		code := (&program{stdout: &out, stderr: &errs, minTimeout: nsqtest.Timeout}).run(t.Context(), tt.args)
		stdout, stderr := out.String(), errs.String()
		for _, name := range strings.Fields(tt.available + " " + tt.unavailable) {
			row := regexp.MustCompile(`(?m)^` + name + ` +(\S+)`).FindStringSubmatch(stdout)
			if code != 0 || row == nil || (row[1] == "unavailable:") != strings.Contains(tt.unavailable, name) {
				t.Errorf("%v: exit code %d, and the row of %s is %q\n%s", tt.args, code, name, row, stderr)
			}
		}
	}
}

// recheckWithBaseline checks that a second check keeps the comparison with upstream NSQ. A copy of
// the run in dir stands in for the upstream run.
func recheckWithBaseline(t *testing.T, dir string) {
	t.Helper()
	const name = "history.jsonl.gz"
	if err := os.Mkdir(filepath.Join(dir, baselineDir), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(filepath.Join(dir, name), filepath.Join(dir, baselineDir, name)); err != nil {
		t.Fatal(err)
	}
	if _, stdout, stderr := call(t.Context(), "check", dir); !strings.Contains(stdout, "UPSTREAM") {
		t.Errorf("the report has no comparison:\n%s\n%s", stdout, stderr)
	}
}

// checkAndRecheckReports checks the reports in dir of a run with the given exit code, and runs
// nsqdrill check on them. It returns the content of report.json.
func checkAndRecheckReports(t *testing.T, dir string, code int) report.JSON {
	t.Helper()
	for _, name := range []string{"report.html", "report.json", "report.md", "junit.xml", "history.jsonl.gz"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Size() == 0 {
			t.Errorf("%s is missing or empty: %v", name, err)
		}
	}
	if again, text, errs := call(t.Context(), "check", dir); again != code {
		t.Errorf("check has exit code %d, want %d as for the run:\n%s\n%s", again, code, text, errs)
	}
	text, err := os.ReadFile(filepath.Join(dir, "report.json"))
	if err != nil {
		t.Fatal(err)
	}
	var result report.JSON
	if err := json.Unmarshal(text, &result); err != nil {
		t.Errorf("report.json: %v", err)
	}
	if len(result.Claims) < 20 {
		t.Errorf("report.json has %d invariants, want at least 20", len(result.Claims))
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	if code, _, stderr := call(interrupted, "check", dir); code != exitInterrupted {
		t.Errorf("an interrupted check has exit code %d, want %d:\n%s", code, exitInterrupted, stderr)
	}
	if after, err := os.ReadFile(filepath.Join(dir, "report.json")); err != nil || !bytes.Equal(after, text) {
		t.Errorf("an interrupted check replaced the report: %v", err)
	}
	recheckWithBaseline(t, dir)
	return result
}

func TestInterruptedRunWritesAReport(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	dir := nsqtest.DrillDir(t)
	seen := &interrupter{at: "kill n", interrupt: cancel}
	var out bytes.Buffer
	args := []string{"run", "leader-kill", "--times=100", "--env=processes", "--no-disks", "--seed=3", binDir(t), "--out=" + dir}
	code := (&program{stdout: &out, stderr: seen, minTimeout: nsqtest.Timeout}).run(ctx, args)
	if code != exitInterrupted || !strings.Contains(seen.text.String(), "undone") {
		t.Errorf("exit code %d, want %d\n%s", code, exitInterrupted, seen.text.String())
	}
	if !strings.Contains(out.String(), "nsqdrill was interrupted after") {
		t.Errorf("the verdict does not say that the run was interrupted:\n%s", out.String())
	}
	text, err := os.ReadFile(filepath.Join(dir, "report.html"))
	if err != nil || !strings.Contains(string(text), "nsqdrill was interrupted after") {
		t.Errorf("the report does not say that the run was interrupted: %v", err)
	}
	if code, stdout, stderr := call(t.Context(), "check", dir); code != exitInterrupted || !strings.Contains(stdout, "nsqdrill was interrupted after") {
		t.Errorf("check has exit code %d, want %d:\n%s\n%s", code, exitInterrupted, stdout, stderr)
	}
	checkAndRecheckReports(t, dir, exitInterrupted)
}

func TestInterruptBeforeTheFirstFaultWritesNoReport(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	code, stdout, stderr := call(ctx, "run", "leader-kill", "--env=processes", "--no-disks", "--seed=3", binDir(t), "--out="+t.TempDir())
	if code != exitInterrupted || stdout != "" || !strings.Contains(stderr, "interrupted") {
		t.Errorf("exit code %d, want %d; %q on stdout\n%s", code, exitInterrupted, stdout, stderr)
	}
}

// An interrupter is a writer that interrupts the run when the output contains at.
type interrupter struct {
	at        string
	interrupt func()

	mu   sync.Mutex
	text strings.Builder
}

func (i *interrupter) Write(p []byte) (int, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.text.Write(p)
	if strings.Contains(i.text.String(), i.at) {
		i.interrupt()
	}
	return len(p), nil
}

func TestDurationsAcceptDays(t *testing.T) {
	if code, _, stderr := call(t.Context(), "run", "--duration=2d", "--help"); code != 0 {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}
