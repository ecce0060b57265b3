package replica

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/testing/nsqtest"
)

// A record holds the requests of a cluster's clients and their responses, for the checks of package
// history.
type record struct {
	mu       sync.Mutex
	began    time.Time
	clock    time.Duration
	past     history.Run
	problems []string // found during the recording
}

// now returns the time since its first call. The result is strictly increasing, which orders events
// that occur at the same simulated instant.
func (r *record) now() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.began.IsZero() {
		r.began = time.Now()
	}
	r.clock = max(r.clock+1, time.Since(r.began))
	return r.clock
}

func (r *record) problem(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.problems = append(r.problems, fmt.Sprintf(format, args...))
}

func (r *record) op(op history.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.past.Ops = append(r.past.Ops, op)
}

func (r *record) sample(s history.Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.past.Samples = append(r.past.Samples, s)
}

// httpStatus returns the HTTP status for the result of a mutation.
func httpStatus(result fsm.Result) int {
	if result == fsm.ResultNotFound {
		return 404
	}
	return 200
}

// searchTimeout limits the search for one linearization. A search that times out is inconclusive,
// and fails the test. The search runs on the real clock.
const searchTimeout = 2 * nsqtest.Timeout

// checked lists the invariants that can be checked on a record.
var checked = []string{
	"record/complete",
	"registry/no-lost-registration", "registry/no-stale-consistent-read", "registry/no-phantom",
	"linear/topic", "linear/producer",
	"reads/honest-age", "reads/monotonic", "reads/equal-index",
	"cluster/equal-hash",
}

// check returns the violations in the record of the given members. It checks no time limits,
// because the faults are continuous. In particular, a session whose end has an unknown outcome may
// stay listed indefinitely.
func (r *record) check(nodes []string) []string {
	r.past.Header = history.Header{Against: "ours", Nodes: nodes, Quiet: r.past.Header.Quiet, Inactive: time.Hour}
	r.past.Faults = []history.Fault{{ID: 1, Kind: "several", Verified: true}}
	r.past.Sort()
	problems := r.problems
	for _, c := range history.Check(&r.past, history.Limits{Time: searchTimeout}) {
		if !slices.Contains(checked, c.ID) {
			continue
		}
		problems = append(problems, c.Violations...)
		if c.Status == history.Inconclusive {
			problems = append(problems, fmt.Sprintf("inconclusive: %s: %s", c.ID, c.Evidence))
		}
	}
	return problems
}

// reportProblems fails the test with the first ten problems.
func reportProblems(t *testing.T, problems []string) {
	t.Helper()
	const most = 10
	for i, p := range problems {
		if i == most {
			t.Errorf("and %d more", len(problems)-most)
			break
		}
		t.Error(p)
	}
}

func firstWith(problems []string, prefix string) string {
	for _, p := range problems {
		if strings.HasPrefix(p, prefix) {
			return p
		}
	}
	return ""
}
