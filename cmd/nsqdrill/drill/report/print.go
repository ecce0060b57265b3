package report

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"nsqraft/cmd/internal/wrap"
	"nsqraft/cmd/nsqdrill/drill/history"
)

// Print writes the report for a terminal: the tested invariants, their violations and the
// skipped drills. The verdict comes at the end, where it stays visible.
func (r *Report) Print(w io.Writer) {
	j := r.document()
	r.printClaims(w)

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
			printWrapped(w, "  "+p.Name+": ", p.Value)
		}
	}
	if r.Broken != "" {
		fmt.Fprintf(w, "\nThe run did not finish normally: %s\n", plain(r.Broken))
	}

	if r.Baseline != nil {
		fmt.Fprintln(w)
		printWrapped(w, "", "Upstream NSQ, with the same drills and seed: "+r.stockFacts())
		table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "\nDRILL\tMEASURE\tNSQRAFT\tUPSTREAM\t")
		for _, x := range j.Versus {
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", x.Drill, x.Measure, x.Ours, x.Stock, ifBad(x.Worse, "WORSE"))
		}
		table.Flush() // printing is best effort
		fmt.Fprintln(w)
		printWrapped(w, "", r.versusSentence())
	}

	fmt.Fprintln(w)
	r.printVerdict(w)
	if j.Run.Command != "" {
		fmt.Fprintf(w, "\nTo repeat this run:\n  %s\n", oneLine(j.Run.Command))
	}
}

// printClaims prints a table of the tested invariants, and the number of the others.
func (r *Report) printClaims(w io.Writer) {
	var tested []history.Claim
	var statusWidth, idWidth int
	for _, c := range r.Claims {
		if c.Status != history.NotTested {
			tested = append(tested, c)
			statusWidth = max(statusWidth, len(statusMark(c.Status).Word))
			idWidth = max(idWidth, len(oneLine(c.ID)))
		}
	}

	for _, c := range tested {
		text := formatMeasurement(cmp.Or(c.Observed, c.Evidence))
		if c.Status == history.Inconclusive {
			text = formatCounts(c.Evidence)
		}
		if c.Bound != "" {
			text += " (" + formatMeasurement(c.Bound) + ")"
		}

		columns := fmt.Sprintf("%-*s  %-*s  ", statusWidth, statusMark(c.Status).Word, idWidth, oneLine(c.ID))
		limit := 100
		if space := wrap.Width(w) - len(columns); space > 0 && c.Status == history.Holds {
			limit = min(limit, space) // only the rows that need attention take several lines
		}
		printWrapped(w, columns, cut(oneLine(text), limit))
	}

	if n := len(r.Claims) - len(tested); n > 0 {
		fmt.Fprintf(w, "%s not tested; the report gives the reasons.\n", plural(n, "invariant was", "invariants were"))
	}
}

// printVerdict prints the result and the most important measurements, one on each line.
func (r *Report) printVerdict(w io.Writer) {
	for _, part := range rulingParts(r) {
		printWrapped(w, "", part)
	}

	what, seen := factParts(r, r.document())
	if len(seen) == 0 {
		printWrapped(w, "", what+".")
		return
	}
	printWrapped(w, "", what+":")
	for _, effect := range seen {
		printWrapped(w, "  - ", effect)
	}
}

func printWrapped(w io.Writer, prefix, text string) {
	fmt.Fprintln(w, wrap.Line(prefix, text, wrap.Width(w)))
}
