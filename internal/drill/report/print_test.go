package report

import (
	"regexp"
	"strings"
	"testing"
	"unicode/utf8"

	"nsqraft/internal/drill/history"
)

func TestTerminalShowsDrillsThenFailuresThenTheVerdict(t *testing.T) {
	run := sampleRun()
	run.Header.Failed = []string{"soup: no leader"}
	r := &Report{Run: run, Baseline: stock(), Claims: []history.Claim{
		{ID: "record/complete", Status: history.Holds},
		{ID: "drill/leader-kill/writes", Status: history.Holds, Bound: "≤ 1.000s"},
		{ID: "drill/bridge/writes", Status: history.Missed, Violations: []string{strings.Repeat("slow ", 40)}},
		{ID: "faults/made", Status: history.Inconclusive, Evidence: "1 drill did not complete"},
	}}
	var b strings.Builder
	printer{r, &b, 80}.print()
	out := b.String()

	want := regexp.MustCompile(`(?ms)^missed +bridge +drill/bridge/writes$.*` +
		`^holds +leader-kill +write outage [\d.]+ m?s \(≤ 1 s\)$.*^inconclusive +soup +did not complete$.*^skipped +power-cut .*` +
		`^missed: drill/bridge/writes$.*^inconclusive: faults/made$.*^  1 drill did not complete$.*^No safety invariant is violated`)
	if !want.MatchString(out) || strings.Contains(out, "record/complete") {
		t.Errorf("want a match for %s, and no invariant that holds:\n%s", want, out)
	}
	for line := range strings.SplitSeq(out, "\n") {
		if utf8.RuneCountInString(line) > 80 {
			t.Errorf("the line exceeds 80 columns: %s", line)
		}
	}
}

func TestPassingDrillFitsOneScreen(t *testing.T) {
	r := &Report{Run: sampleRun()}
	r.Run.Faults, r.Run.Header.Skipped = r.Run.Faults[:1], nil
	for range 40 {
		r.Claims = append(r.Claims, history.Claim{ID: "an/invariant", Status: history.Holds})
	}
	var b strings.Builder
	printer{r, &b, 80}.print()
	const others = 4 // the two notices of a run, and the path of the report after an empty line
	if n := strings.Count(b.String(), "\n") + others; n > 24 {
		t.Errorf("%d lines, want at most 24:\n%s", n, &b)
	}
}

func TestObservationFormatsNumbersAndPlacesTheBound(t *testing.T) {
	for observed, want := range map[string]string{
		"at most 1 change; time to a new leader: 0.500s": "at most 1 change (≤ 1); time to a new leader: 500 ms",
		"1881 lost (1881 on nsqd1:4150)":                 "1,881 lost (1,881 on nsqd1:4150) (≤ 1)",
		"p50 0.100s, p99 0.100s, max 0.100s of 1":        "100 ms (≤ 1)",
	} {
		if got := observation(history.Claim{Observed: observed, Bound: "≤ 1"}); got != want {
			t.Errorf("%q is printed as %q, want %q", observed, got, want)
		}
	}
}

func TestUnlistedViolationsLeaveNoDrillShownAsHolding(t *testing.T) {
	for id, want := range map[string]bool{"messages/delivered": false, "drill/bridge/lookups": true} {
		r := &Report{Run: sampleRun(), Claims: []history.Claim{{ID: id, Status: history.Violated, Violations: []string{"lost"}, Unlisted: 100}}}
		var b strings.Builder
		printer{r, &b, 80}.print()
		if got := regexp.MustCompile(`(?m)^holds `).MatchString(b.String()); got != want {
			t.Errorf("with unlisted violations of %s, a drill holds: %t, want %t:\n%s", id, got, want, &b)
		}
	}
}
