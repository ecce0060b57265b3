package report

import (
	"strings"
	"testing"
	"time"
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
		{"during the drill", []window{inDrill}, "0.57 s", "during leader-kill"},
		{"after the drill", []window{inDrill, {8 * time.Second, 10900 * time.Millisecond}}, "2.90 s", "while no fault was active"},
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
