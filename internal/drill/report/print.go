package report

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"nsqraft/internal/cli/wrap"
	"nsqraft/internal/drill/history"
)

// Print writes the result as text. It begins with one line for each drill if w is a terminal, and
// otherwise with one for each tested invariant. The invariants that did not hold follow. The
// verdict comes at the end, where it stays visible.
func (r *Report) Print(w io.Writer) { printer{r, w, wrap.Width(w)}.print() }

// A printer writes a report as text.
type printer struct {
	*Report
	out   io.Writer
	width int // of the terminal; 0 for a file or pipe
}

func (p printer) print() {
	if p.width > 0 {
		p.table(p.drillResults())
	} else {
		p.claims()
	}
	p.failures()
	if p.Broken != "" {
		p.paragraph("The run did not finish normally: " + plain(p.Broken))
	}
	if p.Baseline != nil {
		p.comparison()
	}

	p.paragraph(strings.Join(rulingParts(p.Report, p.document()), "\n"))
	what, seen := factParts(p.Report, p.document())
	if len(seen) == 0 {
		p.line("", what+".")
	} else {
		p.line("", what+":")
		p.line("  - ", strings.Join(seen, "\n"))
	}
	if command := p.Run.Header.Command; command != "" {
		fmt.Fprintf(p.out, "\nTo repeat this run:\n  %s\n", shellCommand(command)) // unwrapped, so that it can be copied
	}
}

// claims prints the tested invariants, the number of the others, and the skipped drills.
func (p printer) claims() {
	var rows []resultRow
	for _, c := range p.Claims {
		if c.Status != history.NotTested {
			rows = append(rows, resultRow{statusMark(c.Status).Word, oneLine(c.ID), observation(c)})
		}
	}
	p.table(rows)
	if n := len(p.Claims) - len(rows); n > 0 {
		p.line("", counted(n, "invariant was", "invariants were")+" not tested; the report gives the reasons.")
	}
	for i, skipped := range pairs(p.Run.Header.Skipped) {
		if i == 0 {
			p.paragraph("Skipped drills:")
		}
		p.line("  "+skipped.Name+": ", skipped.Value)
	}
}

// observation returns the measurement of c. The bound follows the first clause, to which it applies.
func observation(c history.Claim) string {
	if c.Status == history.Inconclusive {
		return formatCounts(c.Evidence)
	}
	clauses := strings.Split(cmp.Or(c.Observed, c.Evidence), "; ")
	if c.Bound != "" {
		clauses[0] += " (" + c.Bound + ")"
	}
	return formatMeasurement(strings.Join(clauses, "; "))
}

// failures prints the invariants that did not hold.
func (p printer) failures() {
	for _, v := range p.violations(nil) {
		if v.status == history.Inconclusive && (p.width == 0 || p.Run.Header.Interrupted) {
			continue // its row or the verdict gives the reason
		}
		p.paragraph(v.Word + ": " + v.ID)
		p.line("  expected: ", v.Title)
		if len(v.Told) == 0 {
			p.line("  ", v.Evidence)
		}
		for _, t := range v.Told {
			p.line("  ", t.Text)
		}
		if v.More > 0 {
			fmt.Fprintf(p.out, "  and %d more\n", v.More)
		}
		if v.drill != "" {
			p.line("  drill: ", oneLine(v.drill))
		}
	}
}

// comparison prints the results of upstream NSQ. Their table is too wide for a terminal.
func (p printer) comparison() {
	p.paragraph(commonHeading + " " + p.commonFacts())
	p.paragraph("Upstream NSQ, with the same drills and seed: " + p.stockFacts())
	if p.width == 0 {
		table := tabwriter.NewWriter(p.out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(table, "\nDRILL\tMEASURE\tNSQRAFT\tUPSTREAM\t")
		for _, x := range p.document().Versus {
			fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", x.Drill, x.Measure, x.Ours, x.Stock, ifBad(x.Worse, "WORSE"))
		}
		table.Flush() // printing is best effort
	}
	p.paragraph(p.versusSentence())
}

// A resultRow is the result of a drill or an invariant.
type resultRow struct{ status, name, text string }

func (p printer) table(rows []resultRow) {
	var statusWidth, nameWidth int
	for _, row := range rows {
		statusWidth, nameWidth = max(statusWidth, len(row.status)), max(nameWidth, len(row.name))
	}
	for _, row := range rows {
		p.line(fmt.Sprintf("%-*s  %-*s  ", statusWidth, row.status, nameWidth, row.name), row.text)
	}
}

func (p printer) paragraph(text string) {
	fmt.Fprintln(p.out)
	p.line("", text)
}

// line prints each line of text after prefix.
func (p printer) line(prefix, text string) {
	for line := range strings.SplitSeq(text, "\n") {
		fmt.Fprintln(p.out, wrap.Line(prefix, line, p.width))
	}
}
