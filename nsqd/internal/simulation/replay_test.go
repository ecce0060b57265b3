//go:build invariants

package simulation

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/defect/patch"
)

var (
	replay        = flag.Bool("replay", false, "run each seed in its own process, on a patched Go runtime that repeats the order of goroutines")
	replayProgram = flag.String("replay-program", "", "like -replay, but use this program from an earlier build")
	replayChild   = flag.Bool("replay-child", false, "run as the process of one seed, and print the outcome as JSON")
)

// A series runs its first comparedRuns seeds twice, and identicalRuns of them must be identical.
const comparedRuns, identicalRuns = 20, 17

// childTimeout ends a process that hangs. Without preemption, its own timeout may never run.
const childTimeout = 5 * time.Minute

// buildReplay returns the program that runs each seed, or "" if the seeds run in this process.
func buildReplay(t *testing.T) string {
	if !*replay || *replayProgram != "" {
		return *replayProgram
	}
	root, err := patch.ModuleRoot()
	if err != nil {
		t.Fatal(err)
	}

	program := filepath.Join(root, "bin", "test", "replay", "simulation.test")
	err = patch.BuildReplayTest(root, "./nsqd/internal/simulation", program)
	if errors.Is(err, patch.ErrRuntime) {
		t.Logf("running without replay on %s: %v", runtime.Version(), err)
		return ""
	} else if err != nil {
		t.Fatal(err)
	}
	return program
}

// runInChild runs a seed in a process of the program.
func runInChild(ctx context.Context, program string, seed int) (o outcome) {
	ctx, cancel := context.WithTimeout(ctx, childTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "-test.run=^TestSimulation$", "-replay-child", fmt.Sprint("-seed=", seed))
	cmd.Env = []string{"GOMAXPROCS=1", "GOGC=off", "GODEBUG=asyncpreemptoff=1", "SEEDED_DEFECT=" + os.Getenv("SEEDED_DEFECT")}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err == nil {
		err = json.NewDecoder(bytes.NewReader(out)).Decode(&o)
	}
	if err != nil {
		o.Violation = fmt.Sprintf("the process of the seed has failed: %v\n%s%s", errors.Join(err, ctx.Err()), out, &stderr)
	}
	return o
}

// serveParent is the other side of runInChild.
func serveParent(t *testing.T) {
	cryptotest.SetGlobalRandom(t, uint64(*onlySeed))
	if err := json.NewEncoder(os.Stdout).Encode(runHere(t, *onlySeed)); err != nil {
		t.Fatal(err)
	}
}

// collectGarbage replaces the background collector, which would reorder the goroutines. It collects only while
// they are all blocked, and at fixed times, because a collection empties each sync.Pool.
func collectGarbage(ctx context.Context) {
	for ctxtime.Sleep(ctx, 10*time.Second) {
		synctest.Wait()
		runtime.GC()
	}
}

// fingerprint returns a digest of the operations, the logs and the times of all publishes and finishes.
func (w *world) fingerprint() string {
	digest := sha256.New()
	fmt.Fprint(digest, w.log.String())
	for _, m := range w.ledger.messages {
		finishes := make(map[channel][]int64) // fmt sorts a map
		for c, f := range m.fates {
			for _, r := range f.finishes {
				finishes[c] = append(finishes[c], r.at.UnixNano())
			}
		}
		fmt.Fprintln(digest, m.published.UnixNano(), m.acknowledged.UnixNano(), finishes)
	}
	return fmt.Sprintf("%x", digest.Sum(nil))
}

// checkReplays runs the first seeds of a series again, and compares the runs.
func (s *series) checkReplays(t *testing.T, seeds []int) {
	if s.program == "" || s.runs < len(seeds) || len(seeds) < comparedRuns {
		return
	}
	var differing []int
	for _, seed := range seeds[:comparedRuns] {
		if runInChild(t.Context(), s.program, seed).Fingerprint != s.fingerprints[seed] {
			differing = append(differing, seed)
		}
	}

	identical := comparedRuns - len(differing)
	t.Logf("%d of %d replays were identical", identical, comparedRuns)
	if identical < identicalRuns {
		t.Errorf("the seeds %v ran differently the second time; want at least %d identical runs", differing, identicalRuns)
	}
}

// howToRepeat returns the instructions for a seed that has failed.
func (s *series) howToRepeat(seed int) string {
	if s.program != "" {
		return fmt.Sprintf("to replay this run with the daemons' logs: make replay SEED=%d", seed)
	}
	return fmt.Sprintf("the order of goroutines was random; try a fixed one with: make replay SEED=%d\n"+
		"or other random ones with: go test -tags invariants ./nsqd/internal/simulation -seed=%[1]d -count=20 -logs", seed)
}
