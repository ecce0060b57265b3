package report

import (
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
)

func TestComparisonWithUpstream(t *testing.T) {
	took := func(d time.Duration, failure string) history.Probe {
		return history.Probe{Name: "new topic listed", Bound: 2 * time.Second, End: d, Error: failure}
	}
	fast, slow, failed := took(ms, ""), took(3000*ms, ""), took(6000*ms, "404")
	report := func(delivered history.Status, probes ...history.Probe) *Report {
		run := smallRun()
		run.Faults[0].Probes = probes
		return &Report{Run: run, Claims: []history.Claim{{ID: "messages/delivered", Status: delivered}}}
	}
	holds := func(probes ...history.Probe) *Report { return report(history.Holds, probes...) }
	unfinished := holds()
	unfinished.Run.Header.Failed = []string{"one-survivor: no nsqd"}
	const equal, worse = "results is worse than upstream", "WORSE than upstream NSQ in 1 of"
	for _, tt := range []struct {
		name        string
		ours, stock *Report
		want        string
	}{
		{"slower within the bound", holds(took(900*ms, "")), holds(fast), equal},
		{"slower beyond the bound", holds(slow), holds(fast), worse},
		{"late but faster than upstream", holds(slow), holds(failed), equal},
		{"one repetition fails", holds(fast, failed, fast), holds(slow), worse},
		{"both fail", holds(failed), holds(failed), equal},
		{"messages are lost", report(history.Violated), holds(), worse},
		{"upstream run did not finish", holds(failed), unfinished, "is incomplete"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.ours.Baseline = tt.stock
			files := writeReport(t, tt.ours)
			var printed strings.Builder
			tt.ours.Print(&printed)
			files["the terminal"] = printed.String()
			for _, name := range []string{"report.html", "report.md", "the terminal"} {
				if !strings.Contains(files[name], tt.want) {
					t.Errorf("%s lacks %q; the comparison is %q", name, tt.want, tt.ours.versusSentence())
				}
			}
		})
	}
}

func TestLongVerdictsAreNotTruncated(t *testing.T) {
	report := func(took time.Duration) *Report {
		long := strings.Repeat("x", longestText)
		run := smallRun()
		run.Faults[0].Drill = "leader-kill" // a name that needs no escaping
		run.Faults[0].Probes = []history.Probe{{Name: long, Bound: time.Second, End: took}}
		return &Report{Run: run, Broken: long, Claims: []history.Claim{{ID: "messages/delivered", Title: long, Status: history.Violated}}}
	}
	r := report(time.Minute)
	r.Baseline = report(ms)
	files := writeReport(t, r)
	for _, want := range []string{r.document().Verdict.Sentence, r.stockFacts(), r.versusSentence()} {
		if len(want) <= longestText {
			t.Fatalf("%q is too short for this test", want)
		}
		if !strings.Contains(files["report.md"], want) {
			t.Errorf("report.md lacks %q", want)
		}
	}
}
