package report

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"nsqraft/cmd/nsqdrill/drill/history"
)

// Print writes the report for a terminal: the invariants, their violations and the skipped
// drills. The verdict comes at the end, where it stays visible.
func (r *Report) Print(w io.Writer) {
	j := r.document()
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, c := range r.Claims {
		text := formatMeasurement(cmp.Or(c.Observed, c.Evidence))
		if c.Status == history.NotTested || c.Status == history.Inconclusive {
			text = formatCounts(c.Evidence)
		}
		if c.Bound != "" {
			text += " (" + formatMeasurement(c.Bound) + ")"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", statusMark(c.Status).Word, oneLine(c.ID), cut(oneLine(text), 100))
	}
	table.Flush() // printing is best effort

	for _, v := range r.violations(nil) {
		if len(v.Told) == 0 {
			continue
		}
		fmt.Fprintf(w, "\n%s: %s\n  expected: %s\n", v.Word, v.ID, v.Title)
		for _, t := range v.Told {
			fmt.Fprintf(w, "  %s\n", strings.ReplaceAll(t.Text, "\n", "\n  "))
		}
		if v.More > 0 {
			fmt.Fprintf(w, "  and %d more\n", v.More)
		}
		if v.Again != "" {
			fmt.Fprintf(w, "  to reproduce: %s\n", v.Again)
		}
	}

	if skipped := pairs(j.Run.Skipped); len(skipped) > 0 {
		fmt.Fprintln(w, "\nSkipped drills:")
		for _, p := range skipped {
			fmt.Fprintf(w, "  %s: %s\n", p.Name, p.Value)
		}
	}
	if r.Broken != "" {
		fmt.Fprintf(w, "\nThe run did not finish normally: %s\n", plain(r.Broken))
	}

	if r.Baseline != nil {
		fmt.Fprintf(w, "\nUpstream NSQ, with the same drills and seed: %s\n", r.stockFacts())
		fmt.Fprintln(table, "\nDRILL\tMEASURE\tNSQRAFT\tUPSTREAM\t")
		for _, x := range j.Versus {
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", x.Drill, x.Measure, x.Ours, x.Stock, ifBad(x.Worse, "WORSE"))
		}
		table.Flush() // printing is best effort
		fmt.Fprintf(w, "\n%s\n", r.versusSentence())
	}

	fmt.Fprintf(w, "\n%s\n", j.Verdict.Sentence)
	if j.Run.Command != "" {
		fmt.Fprintf(w, "To repeat this run: %s\n", oneLine(j.Run.Command))
	}
}
