package compare

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

var (
	seedCount = flag.Uint64("seeds", 3, "run the seeds from 1 to this number")
	loadCount = flag.Uint64("loads", 3, "run the loads of the seeds from 1 to this number")
	onlySeed  = flag.Uint64("seed", 0, "run only this seed")
	shrinkFor = flag.Duration("shrink", 3*time.Minute, "time limit for shrinking the first failure; 0 disables shrinking")
	binDir    = flag.String("bin-dir", "", "absolute path of a directory with the nsqd and nsqlookupd to test, instead of the current source")
)

const (
	checkTimeout = 20 * time.Second
	// shrinkTimeout is shorter, because each failing candidate waits for all of it. The shrunk
	// sequence is confirmed with checkTimeout.
	shrinkTimeout = 1500 * time.Millisecond
)

// seedRange returns the seeds from 1 to count, or only -seed.
func seedRange(count uint64) (first, last uint64) {
	if *onlySeed != 0 {
		return *onlySeed, *onlySeed
	}
	return 1, count
}

// TestSeeds runs the sequence of each seed with each check.
func TestSeeds(t *testing.T) {
	t.Parallel()
	first, last := seedRange(*seedCount)
	for seed := first; seed <= last; seed++ {
		for _, c := range checks {
			t.Run(fmt.Sprintf("%s/%d", c.name, seed), func(t *testing.T) {
				t.Parallel()
				r := comparison{check: c, timeout: checkTimeout, drain: true}.run(generate(seed))
				if r.failure != nil {
					t.Errorf("%s\nTo run it again: %s -seed=%d", report(c, r), rerun(t), seed)
				} else if *onlySeed != 0 {
					t.Logf("sequence:\n%s", r.executed)
				}
			})
		}
	}
}

// TestSequences runs the sequences in testdata with each check. To keep a shrunk sequence as a
// regression test, save it there.
func TestSequences(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("compare/testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("found no sequences: %v", err)
	}
	for _, file := range files {
		for _, c := range checks {
			t.Run(c.name+"/"+strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
				t.Parallel()
				if r := (comparison{check: c, timeout: checkTimeout, drain: true}).run(readSequence(t, file)); r.failure != nil {
					t.Errorf("%s\nTo run it again: %s", report(c, r), rerun(t))
				}
			})
		}
	}
}

// TestComparisonSeesCopiedChannels shows that a run gives nsqraft time to copy a channel, without
// which the at-least check would test nothing, and that the equal check detects the copy.
func TestComparisonSeesCopiedChannels(t *testing.T) {
	t.Parallel()
	harness.SkipAgainstUpstream(t)
	s := readSequence(t, "compare/testdata/backlog.txt")
	s.Operations = s.Operations[:3]
	if r := (comparison{check: atLeast, timeout: checkTimeout}).run(s); r.failure != nil || !r.copies {
		t.Errorf("at-least: failure %v, copied a channel: %t", r.failure, r.copies)
	}
	following := equal
	following.flags = nil
	r := comparison{check: following, timeout: shrinkTimeout}.run(s)
	if r.failure == nil || r.failure.symptom != differentState {
		t.Errorf("equal with default flags: failure %v, want %q", r.failure, differentState)
	}
}

func readSequence(t *testing.T, file string) sequence {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	s, err := parseSequence(string(text))
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return s
}

// shrinking is set by the first failure. Others are not shrunk, because they often have the same cause.
var shrinking atomic.Bool

// report describes a failed run, with a shrunk sequence if possible.
func report(c check, r result) string {
	title := "Sequence"
	if *shrinkFor > 0 && r.failure.symptom != upstreamFailed && !shrinking.Swap(true) {
		if small, ok := shrinkResult(c, r); ok {
			title, r = fmt.Sprintf("Sequence, shrunk from %d operations", len(r.executed.Operations)), small
		} else {
			title = "Sequence, not shrunk because the failure did not recur"
		}
	}
	return fmt.Sprintf("%v\n\n%s:\n%s\n%s", r.failure, title, r.executed, r.logs)
}

// shrinkResult returns the result of a shorter sequence, and whether it has the symptom of r.
func shrinkResult(c check, r result) (small result, ok bool) {
	recurs := func(other result) bool { return other.failure != nil && other.failure.symptom == r.failure.symptom }
	deadline := time.Now().Add(*shrinkFor)
	s := shrink(r.executed, func(candidate sequence) (sequence, bool) {
		if time.Now().After(deadline) {
			return candidate, false
		}
		other := comparison{check: c, timeout: shrinkTimeout}.run(candidate)
		return other.executed, recurs(other)
	})
	small = comparison{check: c, timeout: checkTimeout}.run(s)
	return small, recurs(small)
}

// rerun returns the command that runs the test t alone.
func rerun(t *testing.T) string {
	command := fmt.Sprintf("go test -C interop -count=1 ./compare -run '^%s$'", strings.ReplaceAll(t.Name(), "/", "$/^"))
	flag.Visit(func(f *flag.Flag) {
		if f.Name == "bin-dir" || f.Name == "against" || f.Name == "race-ours" {
			command += fmt.Sprintf(" -%s=%s", f.Name, f.Value)
		}
	})
	return command
}
