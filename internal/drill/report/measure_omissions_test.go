package report

import (
	"testing"
	"time"

	"nsqraft/internal/drill/history"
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

// A Lost op begins at the session's last response, so it precedes ops that take effect before the loss.
func TestRemovalsBeforeASessionIsLostCauseNoOmissions(t *testing.T) {
	const s = time.Second
	op := func(kind history.Kind, from, to time.Duration, outcome history.Outcome) history.Op {
		return history.Op{Kind: kind, Node: "n1", Topic: "t", Producer: "p", Session: 1, Call: from, Return: to, Outcome: outcome}
	}
	removal := func(kind history.Kind) []history.Op { return []history.Op{op(kind, 4*s, 4*s, history.Done)} }
	reconnect := []history.Op{op(history.Connect, 15*s, 15*s, history.Done), op(history.Register, 15*s+1, 15*s+1, history.Done)}

	// Each lookup omits the nsqd. Those from 1.5 s on count, until the removal or the loss at 8 s.
	for _, tt := range []struct {
		name string
		ops  []history.Op
		want int
	}{
		{"no removal", nil, 7},
		{"tombstone", removal(history.Tombstone), 3},
		{"deletion", removal(history.DeleteTopic), 3},
		{"unregistration", removal(history.Unregister), 3},
		{"reconnection", reconnect, 7 + 4},
	} {
		run := &history.Run{
			Header: history.Header{Against: "ours", Length: 20 * s, Nodes: []string{"n1", "n2"}},
			Faults: []history.Fault{{Kind: "unreach", Target: "n1", Begin: 6 * s, End: 10 * s, Healed: 10 * s}},
			Ops:    append([]history.Op{op(history.Register, 0, 0, history.Done), op(history.Lost, 1, 8*s, history.Unknown)}, tt.ops...),
		}
		for at := s / 2; at < run.Header.Length; at += s {
			run.Ops = append(run.Ops, history.Op{Kind: history.Lookup, Node: "n2", Topic: "t", Call: at, Return: at, Outcome: history.Done, Answer: &history.Answer{}})
		}
		run.Sort()
		if _, got := missing(run, newOutages(run)); got.Lookups != tt.want {
			t.Errorf("%s: %d omissions, want %d", tt.name, got.Lookups, tt.want)
		}
	}
}
