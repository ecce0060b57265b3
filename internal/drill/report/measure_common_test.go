package report

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
)

// comparedReport returns a report of leader-kill, kill-all and wiped-majority, with a baseline of the first
// two. Each drill has 2 lookups and a publish. A lookup fails in wiped-majority, whose write outage is longest.
func comparedReport() *Report {
	const s = time.Second
	report := func(drills ...string) *Report {
		r := &Report{
			Run: &history.Run{Header: history.Header{
				Nodes: []string{"n1", "n2"}, Length: 40 * s, Command: "nsqdrill run --against=both",
				Versions: map[string]string{"nsqdrill": "1.3.0+raft.0.9.0"},
			}},
			Claims: []history.Claim{{ID: "messages/delivered", Status: history.Holds}},
		}
		for i, drill := range drills {
			begin, outage, outcome := time.Duration(i+1)*10*s, 1500*ms, history.Done
			if drill == "wiped-majority" {
				outage, outcome = 4*s, history.Refused
			}
			(&runBuilder{run: r.Run}).fault(drill, "kill", "n1", begin, begin+1200*ms, begin+5*s, "", "")
			r.Run.Ops = append(r.Run.Ops,
				history.Op{Kind: history.TimedWrite, Node: "n2", Call: begin, Return: begin + outage, Outcome: history.Done},
				history.Op{Kind: history.Lookup, Node: "n2", Call: begin + ms, Return: begin + 2*ms, Outcome: history.Done},
				history.Op{Kind: history.Lookup, Node: "n2", Call: begin + 3*ms, Return: begin + 4*ms, Outcome: outcome},
				history.Op{Kind: history.Publish, Node: "nsqd1", Call: begin + 5*ms, Return: begin + 6*ms, Outcome: history.Done})
		}
		return r
	}
	r := report("leader-kill", "wiped-majority", "kill-all")
	r.Baseline = report("leader-kill", "kill-all")
	return r
}

func TestComparisonCoversOnlyTheDrillsOfBothRuns(t *testing.T) {
	r := comparedReport()
	if whole := r.document().Verdict.Sentence; !strings.Contains(whole, "(wiped-majority)") || !strings.Contains(whole, "1 of 6 lookups") {
		t.Errorf("the verdict does not cover all drills: %s", whole)
	}
	_, ours, _ := strings.Cut(r.commonFacts(), ":")
	_, upstream, _ := strings.Cut(r.stockFacts(), ":")
	if ours != upstream || !strings.Contains(ours, "0 of 4 lookups") {
		t.Errorf("equal results in the common drills differ:\n%s\n%s", ours, upstream)
	}
}

// The script of make drill-figures runs on a copy of the manual, with a stand-in for the browser.
func TestFiguresOfTheManualCompareTheSameDrills(t *testing.T) {
	script, err := os.ReadFile("../../../docs/drill-figures.sh")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, content := range map[string]string{
		"drill-figures.sh":          string(script),
		"bin/chromium":              "#!/bin/sh\n",
		"pictures/drill-report.png": "",
		"report/stock/report.md":    "",
		"report/report.md":          writeReport(t, comparedReport())["report.md"],
		"reference/benchmarks.md":   "<!-- figures of a drill -->\n<!-- end of figures -->\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.Command("sh", "-c", "PATH=$PWD/bin:$PATH sh drill-figures.sh report && cat reference/benchmarks.md")
	cmd.Dir = dir
	page, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v:\n%s", err, page)
	}
	for _, want := range []string{
		"`nsqdrill run --against=both` with nsqraft 0.9.0 on",
		"| Drills | 2 | 2 |",
		"| Longest write outage | 1.5 s (leader-kill) | 1.5 s (leader-kill) |",
		"| Failed lookups | 0 of 4 lookups failed on members that were up | 0 of 4 lookups",
		"| Lost messages | none of 2 acknowledged messages was lost | none of 2 acknowledged",
		"nsqraft ran 3 drills in all. The only tested invariant holds.",
		"results is worse than upstream",
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page lacks %q:\n%s", want, page)
		}
	}
}
