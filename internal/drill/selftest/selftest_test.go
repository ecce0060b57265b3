package selftest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"nsqraft/internal/cli/typed"
	nsqdrill "nsqraft/internal/drill"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/drill/report"
	"nsqraft/internal/testing/defect"
	"nsqraft/internal/testing/defect/patch"
	"nsqraft/internal/testing/nsqtest"
)

var drills = flag.Bool("drills", false, "build the daemons with seeded defects and run drills on them (make drill-selftest)")

// A proof names a drill that exposes a defect, and the invariant that must then be violated. If
// claims is a comma-separated list, one of them must be violated. Other invariants may be violated
// too.
type proof struct {
	defect defect.Defect
	drill  string
	claims string
	disks  bool // the drill injects disk faults, which require separate file systems or strace
}

// lostLog lists the invariants that detect a lost end of the log. Before the next lookup, either
// the nsqds may have registered again or the index may have caught up, but not both.
const lostLog = "registry/no-lost-registration, reads/monotonic"

var proofs = []proof{
	{defect.LoseRegistrations, "follower-kill", "registry/no-lost-registration", false},
	{defect.SkipEntries, "follower-kill", "cluster/equal-hash", false},
	{defect.KeepClosed, "follower-kill", "registry/no-phantom", false},
	{defect.NoGrace, "leader-kill", "available/never-loses-live-nsqd", false},
	{defect.NoSync, "power-cut", lostLog, true},
	{defect.SameInstance, "wiped-majority", lostLog, false},
	{defect.IgnoreLinks, "leader-firewalled", "drill/leader-firewalled/members", false},
	{defect.LateWrites, "delayed-writes", "registry/no-late-deletion", false},
	{defect.AckFirst, "follower-kill", "registry/no-stale-consistent-read", false},
	{defect.ReadUnverified, "disk-hang", "registry/no-stale-consistent-read", true},
	{defect.ReadOwnCopy, "leader-isolated", "linear/topic", false},
	{defect.ServeUnready, "kill-all", "reads/monotonic", false},
	{defect.AlwaysFresh, "leader-isolated", "reads/honest-age", false},
	{defect.IndexGoesBack, "follower-kill", "reads/monotonic", false},
	{defect.ShowTombstoned, "follower-kill", "registry/tombstone", false},
	{defect.RefuseWrites, "follower-kill", "available/no-refusals", false},
	{defect.RefuseReads, "follower-kill", "available/no-refusals", false},
	{defect.HidePending, "leader-isolated", "overlay/visible", false},
	{defect.DropPending, "leader-isolated", "overlay/committed", false},
	{defect.NoFences, "deleted-pending", "overlay/stays-deleted", false},
	{defect.HideRejection, "deleted-pending", "overlay/committed", false},
	{defect.DeliverNothing, "nsqd-stop", "messages/delivered", false},
	{defect.DropMessages, "nsqd-stop", "messages/delivered", false},
	{defect.CorruptMessages, "nsqd-stop", "messages/nothing-from-nowhere", false},
	{defect.NoRetention, "new-topics", "messages/delivered", false},
	{defect.ForgetCopies, "host-lost", "messages/delivered", false},
	{defect.NewCopiesOnly, "keeper-lost", "messages/delivered", false},
}

func TestEveryDefectHasAProof(t *testing.T) {
	for _, d := range defect.All {
		if !slices.ContainsFunc(proofs, func(p proof) bool { return p.defect == d.Name }) {
			t.Errorf("no proof covers the defect %s: %s", d.Name, d.Explain)
		}
	}
}

// An ordinary build contains neither a defect nor the code that selects one.
func TestOrdinaryBuildsContainNoDefectCode(t *testing.T) {
	traces := []string{"internal/testing/defect", "SEEDED_DEFECT"}
	for _, d := range defect.All {
		traces = append(traces, d.Explain)
	}
	normal, defective := builds(t)
	for _, name := range []string{"nsqlookupd", "nsqd"} {
		program := read(t, filepath.Join(normal, name))
		for _, trace := range traces {
			if bytes.Contains(program, []byte(trace)) {
				t.Errorf("%s contains %q", name, trace)
			}
		}
		// The patched build must contain every trace, or the search above proves nothing.
		program = read(t, filepath.Join(defective, name))
		for _, trace := range traces {
			if !bytes.Contains(program, []byte(trace)) {
				t.Errorf("the patched %s does not contain %q, so its absence from an ordinary build proves nothing", name, trace)
			}
		}
	}
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// buildDefective builds the daemons with the seeded defects once, and returns their directory.
var buildDefective = sync.OnceValues(func() (string, error) {
	root, err := patch.ModuleRoot()
	if err != nil {
		return "", err
	}
	dir := filepath.Join(root, "bin", "test", "defects")
	return dir, patch.Build(root, dir)
})

func builds(t *testing.T) (normal, defective string) {
	t.Helper()
	if !*drills {
		t.Skip("compiles the daemons twice: make drill-selftest")
	}
	defective, err := buildDefective()
	if err != nil {
		t.Fatal(err)
	}
	return nsqtest.Programs(t, "nsqlookupd", "nsqd", "nsqdrill"), defective
}

// A row is the result of one proof.
type row struct {
	proof  string
	drill  string
	caught string
	took   time.Duration
}

func TestDefectsAreFound(t *testing.T) {
	normal, defective := builds(t)
	var mu sync.Mutex
	var rows []row
	note := func(r row) {
		mu.Lock()
		defer mu.Unlock()
		rows = append(rows, r)
	}
	t.Run("all", func(t *testing.T) {
		t.Run("none", func(t *testing.T) {
			t.Parallel()
			note(row{"none", "all of these", "all invariants hold", requireSafe(t, normal, false)})
		})
		t.Run("none with replication", func(t *testing.T) {
			t.Parallel()
			note(row{"none", "message replication", "all invariants hold", requireSafe(t, normal, true)})
		})
		for _, p := range proofs {
			t.Run(string(p.defect), func(t *testing.T) {
				t.Parallel()
				took := requireDetected(t, normal, defective, p)
				note(row{string(p.defect), p.drill, p.claims, took})
			})
		}
	})
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "DEFECT\tDRILL\tFOUND BY\tTIME")
	for _, r := range rows {
		fmt.Fprintf(table, "%s\t%s\t%s\t%.0f s\n", r.proof, r.drill, r.caught, r.took.Seconds())
	}
	table.Flush()
	t.Logf("%d of %d:\n%s", len(rows), len(proofs)+2, &text)
}

// requireDetected fails t unless an invariant of p detects its defect.
func requireDetected(t *testing.T, normal, defective string, p proof) time.Duration {
	d := drill(t, normal, defective, p.defect, p.drill)
	if p.disks && d.code == 4 && strings.Contains(d.stderr, "none of the drills can run") {
		t.Skip(d.stderr)
	}
	code, status := 1, history.Violated
	if strings.HasPrefix(p.claims, "drill/") { // a time bound can only be missed
		code, status = 2, history.Missed
	}
	if d.code != code {
		t.Fatalf("exit code %d, want %d, %s:\n%s\n%s", d.code, code, status, d.stdout, d.stderr)
	}
	for _, c := range d.report.Claims {
		if slices.Contains(typed.List(p.claims), c.ID) && c.Status == status {
			return d.took
		}
	}
	t.Errorf("%s: not %s:\n%s", p.claims, status, d.stdout)
	return d.took
}

// requireSafe fails t unless an ordinary build is safe in all drills of the proofs. copies selects
// the message replication drills or the others. Missed time bounds are accepted, because the
// machine may be busy.
func requireSafe(t *testing.T, normal string, copies bool) time.Duration {
	var names []string
	for _, p := range proofs {
		if !slices.Contains(names, p.drill) && nsqdrill.Named(p.drill).Copies == copies {
			names = append(names, p.drill)
		}
	}
	d := drill(t, normal, normal, "", names...)
	if d.code != 0 && d.code != 2 && !strings.Contains(d.stdout, "Inconclusive because the machine was busy") {
		t.Errorf("exit code %d, want 0, or a missed bound on a slow machine:\n%s\n%s", d.code, d.stdout, d.stderr)
	}
	return d.took
}

// A drillResult is the result of one invocation of nsqdrill.
type drillResult struct {
	code           int
	report         report.JSON // set if code is a verdict's exit code
	stdout, stderr string
	took           time.Duration
}

// drill runs the nsqdrill in the directory tool on the binaries in the directory daemons, with
// defect d enabled.
func drill(t *testing.T, tool, daemons string, d defect.Defect, names ...string) drillResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute) // includes the repetition of missed bounds
	defer cancel()
	out := nsqtest.DrillDir(t)
	args := append([]string{"run", "--env=processes", "--bin-dir=" + daemons, "--out=" + out}, names...)
	cmd := exec.CommandContext(ctx, filepath.Join(tool, "nsqdrill"), args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // lets nsqdrill undo its faults
	cmd.WaitDelay = 30 * time.Second
	cmd.Env = append(os.Environ(), "SEEDED_DEFECT="+string(d))
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	begun := time.Now()
	err := cmd.Run()
	result := drillResult{code: cmd.ProcessState.ExitCode(), stdout: stdout.String(), stderr: stderr.String(), took: time.Since(begun)}
	if exit := (*exec.ExitError)(nil); (err != nil && !errors.As(err, &exit)) || ctx.Err() != nil {
		t.Fatalf("nsqdrill %s: %v\n%s", strings.Join(args, " "), err, result.stderr)
	}
	if result.code <= 3 {
		if err := json.Unmarshal(read(t, filepath.Join(out, "report.json")), &result.report); err != nil {
			t.Fatalf("report.json: %v", err)
		}
	}
	return result
}
