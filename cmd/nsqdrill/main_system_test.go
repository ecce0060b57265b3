//go:build system

package main

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
	"nsqraft/internal/testing/nsqtest"
)

// The verdicts of these drills depend on the real duration of elections and outages.

// This test runs a drill on real processes, and then checks the recorded history again.
func TestRunAndCheck(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	dir := nsqtest.DrillDir(t)
	code, stdout, stderr := call(ctx, "run", "leader-kill", "--env=processes", "--no-disks", "--seed=3",
		"--nsqds=1", "--sessions=10", "--messages=10", binDir(t), "--out="+dir)
	if want := "leader-kill: kill -9 the leader"; !strings.Contains(stderr, want) {
		t.Errorf("the progress lacks %q:\n%s", want, stderr)
	}
	run, err := history.ReadDir(dir)
	if err != nil || len(run.Faults) != 1 {
		t.Fatalf("want a history with one fault; error %v:\n%s", err, stderr)
	}
	// A split vote can outlast the fault. The progress after the check belongs to a repetition.
	progress, _, _ := strings.Cut(stderr, "checking the recorded history")
	if leader := run.Faults[0].NewLeader; strings.Contains(progress, "as leader") != (leader != "") {
		t.Errorf("the history has the new leader %q, but the progress disagrees:\n%s", leader, stderr)
	}
	if !strings.Contains(stdout, "--seed=3") {
		t.Errorf("the verdict lacks the command that repeats the run:\n%s", stdout)
	}
	result := checkAndRecheckReports(t, dir, code)
	if result.Verdict.ExitCode != code {
		t.Errorf("report.json has exit code %d, want %d", result.Verdict.ExitCode, code)
	}
	// Missed bounds and availability failures are accepted, because the machine may be slow.
	for _, claim := range result.Claims {
		slow := claim.Status == history.Missed || len(claim.Starved) > 0 || strings.HasPrefix(claim.ID, "available/")
		if claim.Status != history.Holds && claim.Status != history.NotTested && !slow {
			t.Errorf("%s: %s: %s %q", claim.ID, claim.Status, claim.Evidence, claim.Violations)
		}
	}
}

func TestCustomFaultThatKillsItsTargetsIsSafe(t *testing.T) {
	dir := nsqtest.DrillDir(t)
	code, stdout, stderr := call(t.Context(), "run", "custom", "--env=processes", "--no-disks", "--seed=3", "--sessions=10", "--messages=10", binDir(t), "--out="+dir,
		"--fault-target=leader,nsqd1", "--fault-duration=1s", "--exec-begin=custom=test -d {data-path} && kill -9 {pid}", "--exec-end=custom=echo {data} | grep -q ^.data.$")
	busy := code == 2 || strings.Contains(stdout, "Inconclusive because the machine was busy")
	if (code != 0 && !busy) || !strings.Contains(stdout, "custom, 1 time:\n  - the longest write outage was") {
		t.Fatalf("exit code %d, want 0, or a missed bound on a slow machine, and a write outage:\n%s\n%s", code, stdout, stderr)
	}
	if !strings.Contains(stderr, "did you mean {data-path}?") || !strings.Contains(stdout, "nsqd1 exited") {
		t.Errorf("want a warning about {data}, and the exit as an effect:\n%s\n%s", stdout, stderr)
	}
	run, err := history.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	if runtime.GOOS == "linux" && len(run.Contention) == 0 {
		t.Error("the history has no record of CPU contention")
	}
	if len(run.Header.Exits) != 2 || strings.Join(run.Faults[0].KeptRunning, ",") != "nsqd2" {
		t.Errorf("%d exits and the fault %+v; want 2 exits, and only nsqd2 to keep running", len(run.Header.Exits), run.Faults[0])
	}
}
