package main

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// readmePath is the README, relative to the interop module.
const readmePath = "../README.md"

// headlineCell matches a generated table cell of the README. Its comment has a key of headlines.
var headlineCell = regexp.MustCompile(`<!-- bench: ([a-z-]+) -->[^|\n]*\|`)

// noFailures matches the text of outages.failures if every request succeeded.
var noFailures = regexp.MustCompile(`^0 commands and 0 of \S+ lookups$`)

// A headline summarizes the rows of one group.
type headline struct {
	group string
	text  func([]row) string // empty if a row is missing
}

// headlines are the figures of the README, which has at most five.
var headlines = map[string]headline{
	"production-shared": {"production/shared", productionThroughput},
	"lookup":            {"lookup", lookupRate},
	"defaults":          {"defaults", throughputByDefault},
	"outage":            {"outage/hosts", longestOutage},
	"kill":              {"kill", nextCommit},
}

// fillHeadlines returns readme with its generated cells replaced. A cell that lacks a result stays
// unchanged, and is reported to warnings. If only is not nil, it lists the groups whose cells are replaced.
func (r *report) fillHeadlines(readme string, only []string, warnings io.Writer) string {
	return headlineCell.ReplaceAllStringFunc(readme, func(cell string) string {
		name := headlineCell.FindStringSubmatch(cell)[1]
		h := headlines[name]
		if only != nil && !slices.Contains(only, h.group) {
			return cell
		}

		rows := slices.DeleteFunc(slices.Clone(r.Rows), func(r row) bool { return r.Group != h.group })
		text := ""
		if slices.Contains(r.Complete, h.group) && len(rows) > 0 {
			text = h.text(rows)
		}
		if text == "" {
			fmt.Fprintf(warnings, "headline %s is unchanged because it has no complete result; measure it with make bench BENCH='-merge -rows=%s'\n", name, h.group)
			return cell
		}
		return fmt.Sprintf("<!-- bench: %s -->%s |", name, text)
	})
}

// productionThroughput needs every peer, because one that was not measured may be the faster.
func productionThroughput(rows []row) string {
	for _, r := range rows {
		if r.What == productionFigures[0].what && r.Goal != "" {
			return fmt.Sprintf("%s deliveries/s, %s times the faster of RabbitMQ and JetStream", strings.TrimSuffix(r.Ours, "/s"), r.medianRatio())
		}
	}
	return ""
}

// lookupRate summarizes the comparison of /lookup with upstream.
func lookupRate(rows []row) string {
	for _, r := range rows {
		if r.Figure == lookupFigure {
			return fmt.Sprintf("%s lookups/s, %s times upstream's", strings.TrimSuffix(r.Ours, "/s"), r.medianRatio())
		}
	}
	return ""
}

// nextCommit summarizes the only row of a leader failure.
func nextCommit(rows []row) string {
	r := rows[0]
	if r.Verdict == notMeasured {
		return ""
	}

	median, _, _ := strings.Cut(strings.TrimPrefix(r.Ours, "p50 "), ",")
	failures := r.Failures + " failed"
	if noFailures.MatchString(r.Failures) {
		failures = "No registration or lookup failed"
	}
	return fmt.Sprintf("Registrations resume after %s (median). %s.", median, failures)
}

// longestOutage needs every host failure, because one that was not measured may be the longest.
func longestOutage(rows []row) string {
	var pause, delay float64
	for _, r := range rows {
		if r.Verdict == notMeasured {
			return ""
		}
		pause, delay = max(pause, r.PublishPause), max(delay, r.DeliveryDelay)
	}
	return fmt.Sprintf("The longest publish pause was %.1f s, and the longest delivery delay %.1f s", pause, delay)
}

// throughputByDefault summarizes the throughput of the unchanged services workload, which is the first of defaultShapes.
func throughputByDefault(rows []row) string {
	for _, r := range rows {
		if strings.HasPrefix(r.What, defaultShapes[0].name) && r.Figure == throughputMetric.what {
			return fmt.Sprintf("%s deliveries/s, %s times upstream's", strings.TrimSuffix(r.Ours, "/s"), r.medianRatio())
		}
	}
	return ""
}
