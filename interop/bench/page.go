package main

import (
	"cmp"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// The manual's benchmark pages, relative to the interop module. Each group has its table on one of them.
const (
	pagePath    = "../docs/reference/benchmarks.md"        // written by hand, except for its generated blocks
	resultsPath = "../docs/reference/benchmark-results.md" // generated from resultsTemplate
)

// resultsTemplate is the text of the results page, with empty generated blocks.
//
//go:embed results.md.tmpl
var resultsTemplate string

// updateResultsText is the command that applies a change of resultsTemplate without new measurements.
const updateResultsText = "go test -C interop ./bench -run TestResultsPageIsCurrent -update"

// generated matches a generated block of a page. Its opening comment lists the groups whose rows
// form the table, or holds the word "machine".
var generated = regexp.MustCompile(`(?s)<!-- bench: ([a-z,/]+) -->\n.*?<!-- end -->`)

// publishResults copies the results in bench.json into the benchmark pages and the README. With -rows,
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
	results, errResults := os.ReadFile(resultsPath)
	readme, errReadme := os.ReadFile(readmePath)
	if err := errors.Join(errPage, errResults, errReadme); err != nil {
		return err
	}

	newPage, errPage := r.fill(string(page), only, os.Stderr)
	newResults, errResults := r.fill(resultsPage(string(results)), only, os.Stderr)
	if err := errors.Join(errPage, errResults); err != nil {
		return err
	}
	return errors.Join(os.WriteFile(pagePath, []byte(newPage), 0o644),
		os.WriteFile(resultsPath, []byte(newResults), 0o644),
		os.WriteFile(readmePath, []byte(r.fillHeadlines(string(readme), only, os.Stderr)), 0o644))
}

// resultsPage returns the results page with the text of resultsTemplate and the tables of published,
// which is an earlier version of that page. A block that published lacks stays empty.
func resultsPage(published string) string {
	tables := make(map[string]string)
	for _, block := range generated.FindAllStringSubmatch(published, -1) {
		tables[block[1]] = block[0]
	}

	const notice = "<!-- Generated from interop/bench/results.md.tmpl by make bench BENCH=-publish; do not edit. " +
		"To update only the text: " + updateResultsText + " -->\n\n"
	return notice + generated.ReplaceAllStringFunc(resultsTemplate, func(empty string) string {
		return cmp.Or(tables[generated.FindStringSubmatch(empty)[1]], empty)
	})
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
			text += fmt.Sprintf("\nThis table was measured on %s with nsqraft %s.\n", r.Begun.Format(time.DateOnly), r.Version)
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
