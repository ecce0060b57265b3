package report

import (
	"fmt"
	"html"
	"strings"

	"nsqraft/internal/drill/history"
)

// md escapes text from a history for use in a Markdown table.
func md(s string) string { return mdParagraph(oneLine(s)) }

// mdParagraph is like md, but does not truncate. A verdict needs that, because it ends with the
// lost messages.
func mdParagraph(s string) string {
	s = html.EscapeString(plainUpTo(strings.Join(strings.Fields(s), " "), len(s)))
	return strings.NewReplacer(`\`, `\\`, "|", `\|`, "`", "\\`", "*", `\*`, "_", `\_`, "[", `\[`, "]", `\]`, "~", `\~`).Replace(s)
}

func (r *Report) markdown() ([]byte, error) {
	j := r.document()
	var b strings.Builder
	say := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }

	say("# %s\n\n%s\n", r.verdictMark().Word, mdParagraph(j.Verdict.Sentence))
	if r.Broken != "" {
		say("The run did not finish normally: %s\n", md(r.Broken))
	}
	if r.Baseline != nil {
		say("%s %s\n", commonHeading, mdParagraph(r.commonFacts()))
		say("Upstream NSQ, with the same drills and seed: %s\n", mdParagraph(r.stockFacts()))
		say("**%s**\n", mdParagraph(r.versusSentence()))
	}
	b.WriteString(stockTable(j))
	b.WriteString(drillTable(j))

	say("## Invariants\n\n| | invariant | observed | bound | evidence |\n|---|---|---|---|---|")
	for _, c := range r.Claims {
		if strings.HasPrefix(c.ID, "drill/") &&
			c.Status != history.Violated && c.Status != history.Missed && c.Status != history.Inconclusive {
			continue // shown in the table of drills
		}
		say("| %s | %s | %s | %s | %s |", md(statusMark(c.Status).Word), md(title(c)),
			md(formatMeasurement(c.Observed)), md(formatMeasurement(c.Bound)), md(formatCounts(c.Evidence)))
	}

	for _, v := range r.violations(nil) {
		if len(v.Told) == 0 {
			continue
		}
		say("\n### %s: %s\n", v.Word, md(v.ID))
		for _, t := range v.Told {
			say("- %s", md(t.Text))
		}
	}

	if len(j.Run.Skipped) > 0 {
		say("\n## Skipped drills\n")
		for _, p := range pairs(j.Run.Skipped) {
			say("- %s: %s", md(p.Name), md(p.Value))
		}
	}

	say("\n## Conditions\n")
	for _, p := range conditionPairs(j) {
		say("- %s: %s", md(p.Name), md(p.Value))
	}
	if j.Run.Command != "" {
		say("\nTo repeat this run:\n\n    %s", strings.ReplaceAll(shellCommand(j.Run.Command), "\n", "\n    "))
	}
	return []byte(b.String()), nil
}

// drillTable returns the Markdown table of drills, or "" if there are none.
func drillTable(j *JSON) string {
	rows := drillRows(j)
	if len(rows) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("## Drills\n\n| drill | runs | write outage | bound | write recovery time " +
		"| leader changes | failed lookups | lookups omitting a live nsqd |")
	line := "|---|--:|--:|--:|--:|--:|--:|--:|"
	b.WriteString("\n" + line + "\n")
	text := func(c cell) string { return md(strings.TrimSpace(c.Value + " " + c.More)) }
	for _, d := range rows {
		fmt.Fprintf(&b, "| %s | %d | %s | %s | %s | %s | %s | %s |",
			md(d.Name), d.Times, text(d.Writes), md(d.Writes.Bound), text(d.Recovery), text(d.Leaders), text(d.Lookups), d.LookupsLacking)
		b.WriteByte('\n')
	}
	return b.String() + "\n"
}

// stockTable returns the Markdown comparison with upstream NSQ, or "" without a baseline.
func stockTable(j *JSON) string {
	if j.Baseline == nil {
		return ""
	}
	var b strings.Builder
	b.WriteString("## Comparison with upstream NSQ\n\n" +
		"| drill | target | responses omitting a live nsqd: nsqraft | upstream " +
		"| longest omission: nsqraft | upstream | write outage: nsqraft | upstream |\n" +
		"|---|---|--:|--:|--:|--:|--:|--:|\n")
	for _, c := range comparisons(j) {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s | %s |\n", md(c.Drill), md(c.Targets),
			c.Ours.Lacking, c.Stock.Lacking, c.Ours.LackingFor, c.Stock.LackingFor, c.Ours.Writes, c.Stock.Writes)
	}
	b.WriteString("\n| drill | measure | nsqraft | upstream | |\n|---|---|--:|--:|---|\n")
	for _, x := range j.Versus {
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s |\n", md(x.Drill), md(x.Measure), md(x.Ours), md(x.Stock), ifBad(x.Worse, "**worse**"))
	}
	b.WriteByte('\n')
	for _, text := range caveats(j) {
		fmt.Fprintf(&b, "- %s\n", md(text))
	}
	return b.String() + "\n"
}
