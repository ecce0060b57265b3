package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// pagePath is the manual's benchmark page, relative to the interop module.
const pagePath = "../docs/reference/benchmarks.md"

// generated matches a generated block of the page. Its opening comment lists the groups whose rows
// form the table, or holds the word "machine".
var generated = regexp.MustCompile(`(?s)<!-- bench: ([a-z,]+) -->\n.*?<!-- end -->`)

// publishResults copies the results in dir's bench.json into the benchmark page and the README.
func publishResults(dir string) error {
	r, err := readReport(dir)
	if err != nil {
		return err
	}
	return errors.Join(rewrite(pagePath, r.fill), rewrite(readmePath, r.fillHeadlines))
}

// rewrite replaces the text of a file with the result of fill.
func rewrite(path string, fill func(text string, warnings io.Writer) string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, []byte(fill(string(text), os.Stderr)), 0o644)
}

// fill returns page with its generated blocks replaced. A table stays unchanged unless all its
// groups were measured and it has a row. Such tables and omitted rows are reported to warnings.
func (r *report) fill(page string, warnings io.Writer) string {
	return generated.ReplaceAllStringFunc(page, func(block string) string {
		names := generated.FindStringSubmatch(block)[1]
		text := fmt.Sprintf("Machine: %s. %s.\n", r.Machine, r.Sync)
		if names != "machine" {
			var rows []row
			for name := range strings.SplitSeq(names, ",") {
				if !slices.Contains(r.Complete, name) {
					fmt.Fprintf(warnings, "a table is unchanged because group %s has no complete result; measure it with make bench BENCH=-rows=%s\n", name, names)
					return block
				}
				rows = append(rows, r.published(name, warnings)...)
			}
			if len(rows) == 0 {
				return block
			}
			text = r.table(rows)
		}
		return fmt.Sprintf("<!-- bench: %s -->\n\n%s\n<!-- end -->", names, text)
	})
}

// published returns the rows of a group that belong on the page.
func (r *report) published(group string, warnings io.Writer) []row {
	var rows []row
	for _, row := range r.Rows {
		switch {
		case row.Group != group || row.Detail:
		case row.Verdict == notMeasured:
			fmt.Fprintf(warnings, "omitted %q: %s\n", row.What, row.Note)
		default:
			rows = append(rows, row)
		}
	}
	return rows
}

// table formats rows as a Markdown table, followed by the conditions of the run.
func (r *report) table(rows []row) string {
	format := caseTable
	if len(rows) > 0 && rows[0].Column != "" {
		format = workloadTable
	}
	text := format(rows) + "\nMeasured on " + r.Begun.Format("2006-01-02")
	if r.Version != "" {
		text += " with " + r.Version
	}
	var loads []float64
	for _, row := range rows {
		if load, err := strconv.ParseFloat(row.Load, 64); err == nil {
			loads = append(loads, load)
		}
	}
	if len(loads) > 0 {
		text += fmt.Sprintf(", at a load average of up to %.1f", slices.Max(loads))
	}
	return text + ".\n"
}

// caseTable has one line per row, and no empty columns.
func caseTable(rows []row) string {
	lines := make([]string, 2+len(rows))
	for _, column := range []struct {
		title string
		cell  func(row) string
	}{
		{"Case", func(r row) string { return r.What }},
		{"nsqraft", func(r row) string { return r.Ours }},
		{"Comparison", func(r row) string { return r.Peer }},
		{"Ratio", func(r row) string { return r.marked(r.Ratio, r.Worse) }},
		{"CPU ratio", func(r row) string { return r.marked(r.CPURatio, r.CPUWorse) }},
		{"Failed requests", func(r row) string { return r.Failures }},
	} {
		if !slices.ContainsFunc(rows, func(r row) bool { return column.cell(r) != "" }) {
			continue
		}
		lines[0] += "| " + column.title + " "
		lines[1] += "|---"
		for i, row := range rows {
			lines[2+i] += "| " + column.cell(row) + " "
		}
	}
	return strings.Join(lines, "|\n") + "|\n"
}

// workloadTable has one line per figure and one column per configuration.
func workloadTable(rows []row) string {
	var figures, columns []string
	cells := make(map[[2]string]string)
	for _, r := range rows {
		if !slices.Contains(figures, r.Figure) {
			figures = append(figures, r.Figure)
		}
		if !slices.Contains(columns, r.Column) {
			columns = append(columns, r.Column)
		}
		cell := r.Ours + " / " + strings.TrimPrefix(r.Peer, upstreamLabel)
		median := r.medianRatio()
		if median != "" || r.Worse {
			cell += " (" + r.marked(median, r.Worse) + ")"
		}
		cells[[2]string{r.Figure, r.Column}] = cell
	}
	text := "| nsqraft / upstream (ratio) | " + strings.Join(columns, " | ") + " |\n|---" + strings.Repeat("|---", len(columns)) + "|\n"
	for _, figure := range figures {
		text += "| " + strings.ToUpper(figure[:1]) + figure[1:]
		for _, column := range columns {
			text += " | " + cells[[2]string{figure, column}]
		}
		text += " |\n"
	}
	return text
}
