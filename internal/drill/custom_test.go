//go:build unix

package drill

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/drill/env"
)

func TestCustomFaultAlwaysRunsItsEndCommand(t *testing.T) {
	tests := []struct {
		name, targets string
		begin, end    string // each follows a command that logs the call
		interrupt     bool
		calls, fails  string
	}{
		{name: "success", targets: "leader n1 nsqd2", calls: "+n1 +nsqd2 -n1 -nsqd2"},
		{name: "begin fails on one target", targets: "members", begin: "[ {node} != n2 ]", calls: "+n1 +n2 +n3 -n1 -n2 -n3", fails: "exit status 1"},
		{name: "end fails once", targets: "n2", end: "! mkdir once", calls: "+n2 -n2 -n2", fails: "exit status 1"},
		{name: "end always fails on one target", targets: "n2 n3", end: "[ {node} != n2 ]", calls: "+n2 +n3 -n2 -n2 -n2 -n3", fails: "cleanup failed"},
		{name: "end always fails", targets: "n2", end: "false", calls: "+n2 -n2 -n2 -n2", fails: "/nodes/custom/heal.sh'"},
		{name: "interrupt", targets: "n3", interrupt: true, calls: "+n3 -n3", fails: "canceled"},
		{name: "unknown target", targets: "n4", fails: "--fault-target=n4: must be"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			synctest.Test(t, func(t *testing.T) {
				ctx, interrupt := context.WithCancel(t.Context())
				defer interrupt()
				if tt.interrupt {
					time.AfterFunc(warmUp+time.Second, interrupt)
				}
				run, err := newFakeCluster().drill(ctx, t, Options{Drills: []string{"custom"}, Custom: &CustomFault{
					Commands: env.Commands{Begin: "echo +{node} >>calls;" + tt.begin, End: "echo -{node} >>calls;" + tt.end},
					Duration: long, Targets: strings.Fields(tt.targets),
				}})
				var failure string
				if err != nil {
					failure = err.Error()
				} else {
					failure = strings.Join(run.Header.Failed, "; ")
				}
				if !strings.Contains(failure, tt.fails) || (tt.fails == "" && failure != "") {
					t.Fatalf("the failure is %q, want %q", failure, tt.fails)
				}
				if failure == "" && run.Faults[0].End-run.Faults[0].Began != long {
					t.Errorf("got %+v, want a fault of %s", run.Faults[0], long)
				}
				log, _ := os.ReadFile("calls") // missing if no command ran
				calls := strings.Join(slices.Sorted(strings.FieldsSeq(string(log))), " ")
				if calls != tt.calls {
					t.Errorf("the calls are %q, want %q", calls, tt.calls)
				}
			})
		})
	}
}
