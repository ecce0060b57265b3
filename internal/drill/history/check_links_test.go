package history

import (
	"testing"
	"time"
)

// brokenLinkRun returns a run of one fault from 1 s to 8 s. Every member is sent a write and a
// consistent read every 50 ms, and fails says which of them fail, given the time since the fault began.
func brokenLinkRun(drill, kind, target string, fails func(op *Op, since time.Duration) bool) *Run {
	const s = time.Second
	run := &Run{
		Header: Header{Against: "ours", Nodes: []string{"n1", "n2", "n3"}, Length: 10 * s},
		Faults: []Fault{{ID: 1, Drill: drill, Kind: kind, Target: target, Begin: s, Began: s, End: 8 * s, Healed: 8 * s, Verified: true}},
	}
	for at := time.Duration(0); at < run.Header.Length; at += 50 * time.Millisecond {
		for _, node := range run.Header.Nodes {
			for _, op := range []Op{{Kind: CreateTopic}, {Kind: Lookup, Consistent: true}} {
				op.Node, op.Topic, op.Call, op.Return, op.Outcome = node, "t", at, at+time.Millisecond, Done
				if at >= s && at < 8*s && fails(&op, at-s) {
					op.Outcome = Unknown
				}
				run.Ops = append(run.Ops, op)
			}
		}
	}
	return run
}

func boundClaim(t *testing.T, run *Run, id string) Claim {
	t.Helper()
	for _, f := range checkBounds(readRun(run)) {
		if f.ID == id {
			return f.claim()
		}
	}
	t.Fatalf("the run has no claim %s", id)
	return Claim{}
}

func TestEachMemberOfAConnectedMajorityMustRecover(t *testing.T) {
	for name, tt := range map[string]struct {
		drill, kind, target string
		fails               func(op *Op, since time.Duration) bool
		want                Status
	}{
		"all but the firewalled member recover": {"leader-firewalled", "inbound", "n1", func(op *Op, since time.Duration) bool { return op.Node == "n1" || since < 4*time.Second }, Holds},
		"one member recovers late":              {"leader-firewalled", "inbound", "n1", func(op *Op, since time.Duration) bool { return op.Node == "n2" && since < 6*time.Second }, Missed},
		"only consistent reads fail":            {"mtu-black-hole", "black_hole", "n1", func(op *Op, _ time.Duration) bool { return op.Node == "n3" && op.Consistent }, Missed},
		"an end of a one-way link cannot write": {"one-way-link", "one_way", "n2,n1", func(op *Op, _ time.Duration) bool { return op.Node == "n2" && op.Writes() }, Missed},
	} {
		if c := boundClaim(t, brokenLinkRun(tt.drill, tt.kind, tt.target, tt.fails), "drill/"+tt.drill+"/members"); c.Status != tt.want {
			t.Errorf("%s: got %+v, want %s", name, c, tt.want)
		}
	}
}

func TestMissIsNarrowOnlyCloseToItsBound(t *testing.T) {
	for _, tt := range []struct {
		drill  string
		outage time.Duration
		narrow bool
	}{
		{"leader-stop", 250 * time.Millisecond, true},
		{"leader-stop", 400 * time.Millisecond, false},
		{"disk-turns-slow", 5500 * time.Millisecond, true},
		{"disk-turns-slow", 6500 * time.Millisecond, false},
	} {
		run := brokenLinkRun(tt.drill, "stop", "n1", func(_ *Op, since time.Duration) bool { return since < tt.outage })
		if c := boundClaim(t, run, "drill/"+tt.drill+"/writes"); c.Status != Missed || c.Narrow != tt.narrow {
			t.Errorf("%s with an outage of %s: got %+v, want a miss with narrow = %v", tt.drill, tt.outage, c, tt.narrow)
		}
	}
}

func TestOnlyADrillOfBrokenLinksAllowsALaggingMembers503(t *testing.T) {
	const at = 4 * time.Second
	for _, tt := range []struct {
		drill   string
		staleMS int64
		want    Status
	}{
		{"mtu-black-hole", 2500, Holds},
		{"mtu-black-hole", 100, Missed},
		{"leader-isolated", 2500, Missed},
	} {
		run := brokenLinkRun(tt.drill, "black_hole", "n1", func(*Op, time.Duration) bool { return false })
		run.Ops = append(run.Ops,
			Op{Kind: Lookup, Node: "n2", Topic: "t", Call: at, Return: at, Outcome: Done, Answer: &Answer{Known: true, KnownLeader: true, StaleMS: tt.staleMS}},
			Op{Kind: Lookup, Node: "n2", Topic: "new", Call: at, Return: at, Outcome: Refused, Status: 503, Error: "NOT_READY"})
		run.Sort()
		if c := boundClaim(t, run, "drill/"+tt.drill+"/lookups"); c.Status != tt.want {
			t.Errorf("%s with a data age of %d ms: got %+v, want %s", tt.drill, tt.staleMS, c, tt.want)
		}
	}
}
