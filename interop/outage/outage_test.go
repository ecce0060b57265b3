package outage

import (
	"flag"
	"testing"

	"nsqraft/interop/internal/harness"
)

var (
	allFaults = flag.Bool("all-faults", false, "apply every fault to the leader's and a follower's host, instead of BacklogFaults to the leader's")
	timed     = flag.Bool("production-timing", false, "use the default Raft timeouts, to measure on an idle machine")
	backlogMB = flag.Int64("backlog-mb", 6, "megabytes that are queued in another topic on each affected host")
)

// children holds the RunIfChild of each isolated function. Files with a build tag add theirs.
var children = []func(){RunIfChild}

func TestMain(m *testing.M) {
	for _, runIfChild := range children {
		runIfChild()
	}
	harness.Main(m)
}

// Each scenario also has pipelining publishers at a full queue, whose responses must match the deliveries.
func TestHostFailureLosesNoAcknowledgedMessage(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	if err := Available(); err != nil {
		t.Skip(err)
	}
	t.Parallel()
	var scenarios []Scenario
	for _, fault := range BacklogFaults {
		scenarios = append(scenarios, Scenario{Fault: fault, Leader: true})
	}
	if *allFaults {
		scenarios = nil
		for _, fault := range Faults {
			scenarios = append(scenarios, Scenario{Fault: fault, Leader: true}, Scenario{Fault: fault})
		}
	}
	for _, s := range scenarios {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			s.NSQD, s.NSQLookupd, s.NSQCtl = harness.NSQRaftBin("nsqd"), harness.NSQRaftBin("nsqlookupd"), harness.NSQRaftBin("nsqctl")
			s.MemberFlags, s.Dir, s.Backlog = harness.MemberFlags(), t.TempDir(), *backlogMB*1e6
			s.Pipelining = true
			if *timed {
				s.MemberFlags = nil
			}
			result, err := Run(s)
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%+v", result)
		})
	}
}
