package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
)

func TestLeaderlessCardCoversTheWholeRun(t *testing.T) {
	j := &JSON{Episodes: []Episode{{Drill: "leader-kill", Begin: 2, Healed: 5}}}
	inDrill := window{2 * time.Second, 2570 * time.Millisecond}
	for _, tt := range []struct {
		name        string
		periods     []window
		value, note string
	}{
		{"always a leader", nil, short(0), "in the whole run"},
		{"during the drill", []window{inDrill}, "570 ms", "during leader-kill"},
		{"after the drill", []window{inDrill, {8 * time.Second, 10900 * time.Millisecond}}, "2.9 s", "while no fault was active"},
	} {
		if c := leaderlessCard(j, tt.periods); strings.Join(strings.Fields(c.Value), " ") != strings.Join(strings.Fields(tt.value), " ") || !strings.Contains(c.Note, tt.note) {
			t.Errorf("%s: %q, %q; want %q, %q", tt.name, c.Value, c.Note, tt.value, tt.note)
		}
	}
}

func TestFailureHeadingsNameTheKindOfFailure(t *testing.T) {
	run := sampleRun()
	page, err := (&Report{Run: run, Claims: claimsOf(run)}).html()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"<span>Invariant violated</span> <code>",
		"<span>Bound missed</span> <code>available/lookups</code></h3>\n<p>Expected: Lookups on surviving",
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestPageWarnsOfAnOverloadedMachine(t *testing.T) {
	run := sampleRun()
	run.Header.Cores, run.Header.Runnable = 2, 9
	run.Contention = []history.Contention{{To: run.Header.Length, Foreign: run.Header.Length / 2}}
	page, err := (&Report{Run: run, Claims: claimsOf(run)}).html()
	if err != nil || !strings.Contains(string(page), "The machine was overloaded") {
		t.Errorf("the page lacks the warning; error: %v", err)
	}
}

func TestHeadlineAndDrillsAgreeOnFailedLookups(t *testing.T) {
	const s = time.Second
	run := &history.Run{
		Header: history.Header{Against: "ours", Length: 30 * s, Nodes: []string{"n1", "n2", "n3"}},
		Faults: []history.Fault{
			{ID: 1, Drill: "lost-majority", Kind: "recover", Target: "n1,n2", Begin: s, Began: 4 * s, End: 5 * s, Healed: 6 * s, Verified: true},
			{ID: 2, Drill: "leader-isolated", Kind: "isolate", Target: "n3", Begin: 10 * s, Began: 10 * s, End: 15 * s, Healed: 16 * s, Verified: true},
		},
	}
	for _, at := range []time.Duration{2 * s, 3 * s, 12 * s} {
		run.Ops = append(run.Ops, history.Op{Kind: history.Lookup, Node: "n3", Topic: "t", Call: at, Return: at, Outcome: history.Refused})
	}
	j := (&Report{Run: run, Claims: history.Check(run, history.Limits{})}).document()
	const want = "3 of 3 lookups failed on members that were up (2 in lost-majority, 1 on the target of a fault or between drills)"
	if !strings.Contains(j.Verdict.Sentence, want) {
		t.Errorf("the verdict is %q, want %q", j.Verdict.Sentence, want)
	}
	i := slices.IndexFunc(j.Claims, func(c history.Claim) bool { return c.ID == "drill/lost-majority/lookups" })
	if i < 0 {
		t.Fatal("the results lack drill/lost-majority/lookups")
	}
	if c := j.Claims[i]; c.Status != history.Holds || !strings.Contains(c.Observed, "apart from 2 while") {
		t.Errorf("got %+v, want it to hold and to name the restart", c)
	}
}

// The leader is paused at 2 s, and writes resume at 2.4 s. Meanwhile /cluster responds after 0.5 s.
func TestFailoverFiguresIgnoreDelayedSamples(t *testing.T) {
	const ms = time.Millisecond
	run := &history.Run{
		Header: history.Header{Against: "ours", Length: 8000 * ms, Nodes: []string{"n1", "n2", "n3"}},
		Faults: []history.Fault{{ID: 1, Drill: "leader-pause", Kind: "pause", Target: "n1", OldLeader: "n1", Begin: 2000 * ms, End: 6000 * ms, Healed: 6000 * ms}},
		Samples: []history.Sample{
			{At: 1900 * ms, Node: "n1", Answered: true, Role: "leader", Leader: "n1", Term: 1},
			{At: 1950 * ms, Node: "n2", Answered: true, Role: "follower", Leader: "n1", Term: 1},
			{At: 2550 * ms, Node: "n2", Answered: true, Role: "candidate", Term: 1},
			{At: 3000 * ms, Node: "n1"},
			{At: 3050 * ms, Node: "n2", Answered: true, Role: "leader", Leader: "n2", Term: 2},
		},
	}
	for at := time.Duration(0); at < run.Header.Length; at += 50 * ms {
		op := history.Op{Kind: history.CreateTopic, Node: "n3", Topic: "t", Call: at, Outcome: history.Done}
		if at == 2000*ms {
			at = 2400 * ms
		}
		op.Return = at
		run.Ops = append(run.Ops, op)
	}
	ep := (&Report{Run: run}).document().Episodes[0]
	if ep.WriteGap != 0.4 || ep.NewLeader != 0.4 || ep.NoLeader != 0.4 || ep.Detected > 0.4 {
		t.Errorf("got %+v, want 0.4 s without a write and without a leader", ep)
	}
}
