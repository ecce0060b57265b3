package daemon

import (
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"runtime"
	"runtime/metrics"
	"strconv"
	"testing"
)

const reportHeapVariable = "DAEMON_TEST_REPORT_HEAP"

// reportHeap prints the memory limit, the live heap and the heap goal, in bytes.
func reportHeap(_ []string, _ func(string) (string, bool), stdout, _ io.Writer) int {
	runtime.GC()
	samples := []metrics.Sample{{Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	metrics.Read(samples)
	for _, s := range samples {
		fmt.Fprint(stdout, s.Value.Uint64(), " ")
	}
	fmt.Fprintln(stdout)
	return 0
}

func TestMainRespectsTheCollectorSettings(t *testing.T) {
	if os.Getenv(reportHeapVariable) != "" {
		limit, _ := strconv.ParseInt(os.Getenv(reportHeapVariable), 10, 64)
		memoryLimit = func() int64 { return limit }
		Main(reportHeap)
	}
	const mib = 1 << 20
	cgroup := 0
	heap := func(gogc, gomemlimit string) (limit, live, goal int64) {
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), reportHeapVariable+"="+strconv.Itoa(cgroup), "GOGC="+gogc, "GOMEMLIMIT="+gomemlimit)
		out, err := cmd.Output()
		if err == nil {
			_, err = fmt.Sscan(string(out), &limit, &live, &goal)
		}
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return limit, live, goal
	}
	for _, gogc := range []string{"", "100", "off"} {
		if limit, live, _ := heap(gogc, "64MiB"); limit-live < 60*mib || limit-live > 64*mib {
			t.Errorf("GOGC=%s GOMEMLIMIT=64MiB leaves %d MiB for an idle daemon, want 60 to 64", gogc, (limit-live)/mib)
		}
	}
	if _, live, goal := heap("400", ""); goal-live > 20*mib { // the runtime's minimum goal is 16 MiB
		t.Errorf("GOGC=400 lets the heap of an idle daemon grow by %d MiB, want at most 20", (goal-live)/mib)
	}
	if _, live, goal := heap("", "1GiB"); goal-live > 8*mib || goal-live < mib {
		t.Errorf("GOMEMLIMIT=1GiB lets the heap of an idle daemon grow by %d bytes, want about 4 MiB", goal-live)
	}
	if limit, live, _ := heap("", ""); limit != math.MaxInt64 || live < ballastSize {
		t.Errorf("by default, the limit is %d and the live heap is %d bytes; want no limit and a ballast", limit, live)
	}
	cgroup = 30 * mib
	if limit, live, goal := heap("", ""); limit > 25*mib || limit < 20*mib || goal-live > 8*mib {
		t.Errorf("in a cgroup of 30 MiB, the limit is %d and the heap may grow by %d bytes; want 20 to 25 MiB and at most 8 MiB", limit, goal-live)
	}
	for setting, want := range map[string]int64{"64MiB": 64 * mib, "off": math.MaxInt64} {
		if limit, _, _ := heap("", setting); limit != want {
			t.Errorf("in a cgroup, GOMEMLIMIT=%s gives the limit %d, want %d", setting, limit, want)
		}
	}
}
