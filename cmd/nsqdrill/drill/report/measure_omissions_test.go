package report

import (
	"testing"
	"time"

	"nsqraft/cmd/nsqdrill/drill/history"
)

// pingRun returns a run in which an upstream nsqd sends its first PING to n1 at phase. If a command
// times out, n1 omits the nsqd until the next PING. n1 is silent from 20 s to 25 s.
func pingRun(phase time.Duration, faults ...history.Fault) *history.Run {
	const s = time.Second
	run := &history.Run{Header: history.Header{Against: "ours", Length: 60 * s, Nodes: []string{"n1", "n2"}}, Faults: faults}
	session := int64(0)
	add := func(kind history.Kind, from, to time.Duration, outcome history.Outcome) {
		run.Ops = append(run.Ops, history.Op{Kind: kind, Node: "n1", Topic: "t", Producer: "p", Session: session, Call: from, Return: to, Outcome: outcome})
	}
	var listed []string
	for at := phase; at < run.Header.Length; at += s {
		switch {
		case (at-phase)%(15*s) != 0:
			run.Ops = append(run.Ops, history.Op{Kind: history.Lookup, Node: "n2", Topic: "t", Call: at, Return: at, Outcome: history.Done, Answer: &history.Answer{Producers: listed}})
		case listed == nil:
			session++
			add(history.Connect, at, at, history.Done)
			add(history.Register, at+1, at+1, history.Done)
			listed = []string{"p"}
		case at >= 20*s && at < 24*s:
			add(history.Ping, at, at+s, history.Unknown)
			add(history.Lost, at-15*s+2, at+s, history.Unknown)
			listed = nil
		}
	}
	run.Sort()
	return run
}

func TestOmissionsDoNotDependOnThePhaseOfThePings(t *testing.T) {
	pause := history.Fault{Kind: "pause", Target: "n1", Begin: 20 * time.Second, End: 25 * time.Second, Healed: 25 * time.Second}
	for phase := time.Duration(0); phase < 15*time.Second; phase += 500 * time.Millisecond {
		run := pingRun(phase, pause)
		_, got := missing(run, newOutages(run))
		if got.Lookups > 0 {
			t.Errorf("first PING at %s: %d omissions, want 0", phase, got.Lookups)
		}
	}
}

func TestOmissionsAfterATimeoutOfAHealthyMemberCount(t *testing.T) {
	run := pingRun(6 * time.Second)
	_, got := missing(run, newOutages(run))
	if got.Lookups != 14 {
		t.Errorf("%d omissions, want 14", got.Lookups)
	}
}

func TestOmissionsAfterAFailedReconnectionCountWithinTheSessionGrace(t *testing.T) {
	const s = time.Second
	op := func(kind history.Kind, at time.Duration, outcome history.Outcome) history.Op {
		return history.Op{Kind: kind, Node: "n1", Topic: "t", Producer: "p", Session: 1, Call: at, Return: at, Outcome: outcome}
	}
	for failed, want := range map[time.Duration]int{31 * s: 1, 46 * s: 0} {
		lookup := history.Op{Kind: history.Lookup, Node: "n1", Topic: "t", Call: failed + 5*s, Return: failed + 5*s, Outcome: history.Done, Answer: &history.Answer{}}
		run := &history.Run{
			Header: history.Header{Against: "ours", Length: 90 * s, Grace: 45 * s, Nodes: []string{"n1"}},
			Faults: []history.Fault{{Kind: "kill", Target: "n1", Begin: failed - s, End: failed + s, Healed: failed + s}},
			Ops: []history.Op{op(history.Register, 0, history.Done), op(history.Lost, s, history.Unknown),
				op(history.Connect, failed, history.Refused), lookup, op(history.Connect, failed+15*s, history.Done)},
		}
		_, got := missing(run, newOutages(run))
		if got.Lookups != want {
			t.Errorf("failed attempt at %s: %d omissions, want %d", failed, got.Lookups, want)
		}
	}
}
