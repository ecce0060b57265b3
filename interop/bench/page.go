package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// pagePath is the manual's benchmark page, relative to the interop module.
const pagePath = "../docs/reference/benchmarks.md"

// generated matches a generated block of the page. Its opening comment lists the groups whose rows
// form the table, or holds the word "machine".
var generated = regexp.MustCompile(`(?s)<!-- bench: ([a-z,/]+) -->\n.*?<!-- end -->`)

// publishResults copies the results in bench.json into the benchmark page and the README. With -rows,
// it copies only those groups.
func publishResults(o *options) error {
	r, err := readReport(o.out)
	if err != nil {
		return err
	}
	var only []string
	if o.rows != "" && o.rows != "all" {
		chosen, err := o.chosenGroups()
		if err != nil {
			return err
		}
		for _, g := range chosen {
			only = append(only, g.name)
		}
	}

	page, errPage := os.ReadFile(pagePath)
	readme, errReadme := os.ReadFile(readmePath)
	if err := errors.Join(errPage, errReadme); err != nil {
		return err
	}

	filled, err := r.fill(string(page), only, os.Stderr)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(pagePath, []byte(filled), 0o644),
		os.WriteFile(readmePath, []byte(r.fillHeadlines(string(readme), only, os.Stderr)), 0o644))
}

// fill returns page with its generated blocks replaced, and reports omitted rows to warnings. The page
// states one version and machine for all tables, so fill fails unless every group has results.
//
// If only is not nil, fill replaces only the tables with those groups, and states their date and version.
func (r *report) fill(page string, only []string, warnings io.Writer) (string, error) {
	var missing []string
	page = generated.ReplaceAllStringFunc(page, func(block string) string {
		names := generated.FindStringSubmatch(block)[1]
		if only != nil && !slices.ContainsFunc(strings.Split(names, ","), func(name string) bool { return slices.Contains(only, name) }) {
			return block
		}

		text := fmt.Sprintf("Measured on %s with nsqraft %s. Machine: %s. %s.\n", r.Begun.Format(time.DateOnly), r.Version, r.Machine, r.Sync)
		if names != "machine" {
			var rows []row
			for name := range strings.SplitSeq(names, ",") {
				own := r.published(name, warnings)
				if len(own) == 0 || !slices.Contains(r.Complete, name) {
					missing = append(missing, name)
				}
				rows = append(rows, own...)
			}
			text = table(rows)
		}
		if only != nil {
			text += fmt.Sprintf("\nThis table was measured on %s, with changes made after nsqraft %s.\n", r.Begun.Format(time.DateOnly), r.Version)
		}
		return fmt.Sprintf("<!-- bench: %s -->\n\n%s\n<!-- end -->", names, text)
	})

	if len(missing) > 0 {
		return "", fmt.Errorf("publish: some groups have no complete result; run make bench BENCH='-merge -rows=%s'", strings.Join(missing, ","))
	}
	return page, nil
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

// table formats rows as a Markdown table.
func table(rows []row) string {
	if len(rows) > 0 && rows[0].Column != "" {
		return workloadTable(rows)
	}
	return caseTable(rows)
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
