//go:build invariants

package simulation

import (
	"flag"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"nsqraft/internal/testing/defect"
	"nsqraft/internal/testing/defect/patch"
	"nsqraft/internal/testing/seeded"
)

var defects = flag.Bool("defects", false, "compile the simulation with seeded defects, and check that it finds each")

var (
	failedSeed = regexp.MustCompile(`--- FAIL: TestSimulation/(seed=\d+)`)
	failedCase = regexp.MustCompile(`--- FAIL: \w+/(\S+)`)
)

// checksOf returns the pattern of the violations that the defect can cause.
func checksOf(d defect.Defect) *regexp.Regexp {
	checks := "loss|status|stats|idle"
	switch d {
	case defect.UnsyncedSpill, defect.EarlyReuse, defect.ReuseFailedRange:
		checks += "|corruption|deferral|damage|duplicates|attempts|origin" // the log also has the state and the origins
	case defect.MissedTransit:
		checks += "|acknowledgement|corruption|damage"
	case defect.TruncatedCopies:
		checks = "corruption|damage"

	case defect.ImportUndeferred, defect.ForgetDelays:
		checks = "deferral|stats"
	case defect.KeepFinished, defect.ForgetGaps, defect.ForgetDeletions, defect.UnloggedState, defect.ReplayFinished:
		checks = "duplicates|deferral|attempts"
	case defect.IgnoreFailover, defect.NoStartHold:
		checks = "duplicates|deferral|attempts"
	case defect.EarlyConfirmation:
		checks = "loss|status"
	case defect.StayInZone:
		checks = "placement"
	case defect.AbruptMove:
		checks = "availability"
	case defect.EarlyAcknowledgement, defect.UnsyncedLog:
		checks = "acknowledgement"
	case defect.ReorderedResponse:
		checks = "response"
	case defect.OvertakeBacklog, defect.RequeueReadAhead:
		checks = "order"
	case defect.UnloggedPositions:
		checks = "duplicates|damage|stats"
	case defect.UnloggedOrigins:
		checks = "origin"
	case defect.ForgetAttempts:
		checks = "attempts"
	case defect.UnloggedChecksums:
		checks = "damage"
	case defect.AllDeferred, defect.ForgetPause, defect.ImportUnpaused:
		checks = "stats"
	case defect.RacySnapshot:
		// The primary takes the missed messages for lost. It ends its link, and restores them from a replica.
		checks += "|duplicates|availability"
	case defect.WideRanges:
		checks += "|deferral"
	}
	return regexp.MustCompile(`(?m)(` + checks + `): .*$`)
}

// mayShowDefect reports whether the configuration suits the selected defect, so that the search can skip the
// other seeds. It is true if no defect is selected.
func (c config) mayShowDefect() bool {
	switch {
	case defect.On(defect.UnsyncedImport), defect.On(defect.RacySnapshot), defect.On(defect.ImportUndeferred):
		return c.Replicated
	case defect.On(defect.EarlyFinish):
		return (c.MaxAttempts || c.MaxAge) && slices.Contains(c.Actions, "loss in a catch-up")
	case defect.On(defect.IgnoreFailover), defect.On(defect.NoStartHold):
		return c.Opening == "reboots"
	case defect.On(defect.EarlyConfirmation):
		return c.Opening == "lost heir"
	case defect.On(defect.StayInZone):
		return c.Opening == "zones"
	case defect.On(defect.AbruptMove):
		return c.Opening == "zones" && c.Required
	case defect.On(defect.EarlyAcknowledgement), defect.On(defect.ReorderedResponse):
		return c.Pipelining && c.SyncEvery == 1
	case defect.On(defect.OvertakeBacklog):
		return c.Opening == "topic backlog" && !c.production()
	case defect.On(defect.CountRecovered):
		return c.DropOldest && !c.Overflows
	case defect.On(defect.ForgetGaps), defect.On(defect.ForgetDeletions), defect.On(defect.ForgetAttempts), defect.On(defect.ForgetDelays), defect.On(defect.WideRanges):
		return c.Opening == "crashes"
	case defect.On(defect.UnsyncedLog), defect.On(defect.UnsyncedSpill), defect.On(defect.EarlyReuse), defect.On(defect.MissedTransit), defect.On(defect.ReplayFinished):
		return c.Opening == "commits" || (!c.Replicated && slices.Contains(c.Actions, logActions[0].name))
	case defect.On(defect.UnloggedPositions), defect.On(defect.UnloggedState), defect.On(defect.UnloggedReadMark), defect.On(defect.UnloggedOrigins):
		return c.Opening == "commits"

	case defect.On(defect.ReuseFailedRange):
		return c.Opening == "lost writes" && c.SyncEvery == 1
	case defect.On(defect.UnloggedChecksums):
		return c.production()
	case defect.On(defect.UnsyncedBacklog):
		return c.Opening == "unsynced backlog"
	case defect.On(defect.ImportUnpaused):
		return c.Opening == "inspection" && c.Replicated
	case defect.On(defect.ForgetRetention):
		return c.LateChannel > 0
	case defect.On(defect.ImportOnlyRetained):
		return c.LateChannel > 0 && c.Replicated
	case defect.On(defect.LastIdleAnswer):
		return c.MaxIdle > 0
	}
	return true
}

// A search is the test that must find a defect.
type search struct {
	pkg, test string
	failure   *regexp.Regexp // its submatch names the failed case
	violation *regexp.Regexp
}

func searchFor(d defect.Defect) search {
	if d == defect.IgnoreLineage { // only the simulation of the protocol can make two processes assign the same IDs
		return search{"replication", "TestCopiedDataDirectoryLosesNoMessage", failedCase, regexp.MustCompile(`message \d+ is lost in .*`)}
	}
	return search{"simulation", "TestSimulation", failedSeed, checksOf(d)}
}

func TestSimulationFindsDefects(t *testing.T) {
	if !*defects {
		t.Skip("compiles nsqd again: make simulate")
	}
	root, err := patch.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}
	program := func(pkg string) string { return filepath.Join(root, "bin", "test", "defects", pkg+".test") }
	for _, pkg := range []string{"simulation", "replication"} {
		if err := patch.BuildTest(root, "./nsqd/internal/"+pkg, program(pkg)); err != nil {
			t.Fatal(err)
		}
	}
	for _, d := range defect.Simulated {
		t.Run(string(d.Name), func(t *testing.T) {
			s := searchFor(d.Name)
			cmd := exec.CommandContext(t.Context(), program(s.pkg), "-test.run=^"+s.test+"$", "-test.failfast", "-seeds=5000")
			cmd.Env = append(cmd.Environ(), "SEEDED_DEFECT="+string(d.Name), seeded.Variable+"=0")
			out, _ := cmd.CombinedOutput()
			failure, violation := s.failure.FindSubmatch(out), s.violation.Find(out)
			if failure == nil || violation == nil {
				t.Fatalf("no case failed the expected check, although %s:\n%s", d.Explain, out)
			}
			t.Logf("%s: %s", failure[1], violation)
		})
	}
}
