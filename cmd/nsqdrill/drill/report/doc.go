// Package report writes the result of a run: a verdict that can be quoted, and all the evidence
// for it.
//
// report.html is self-contained. It embeds its styles and images and has no scripts, and its
// Content-Security-Policy forbids scripts and external resources. The report of a ten-minute
// run is at most 2 MB, because calls are drawn in columns of 100 ms or more and curves have a
// few hundred points. The omitted detail is in report.json or in the history. report.md is a
// summary, and junit.xml has a test case for each invariant.
//
// A history can contain arbitrary names, for example of topics. Human-readable output is
// therefore escaped, and contains no control or invisible characters.
//
//	report.go           Report, its exit code, Write
//	sentence.go         the verdict as quotable text
//	repetition.go       narrowly missed bounds, and the result of repeating their drills
//	series.go           the summary of repeated upgrades
//	json.go             report.json: its types
//	document.go         report.json: building it from a run
//	figures.go          the effects of each episode, and totals for each drill
//	leaders.go          leadership over time, from the samples
//	calls.go            calls by node and class; node outages
//	missing.go          lookups that omitted a live nsqd
//	columns.go          calls aggregated over time, for the timeline
//	drawing.go          SVG
//	timeline.go         the timeline of a run, or of a part of it
//	excerpt.go          the calls related to a violation
//	page.go             the template data of report.html
//	page_tables.go      tables of invariants, drills, episodes and calls
//	page_violations.go  violations with their evidence
//	legend.go           the legend of the timeline
//	reproduce.go        the command that repeats a drill
//	baseline.go         the comparison table for upstream NSQ
//	versus.go           whether any result is worse than upstream NSQ's
//	logs.go             log lines around a violation
//	files.go            the files of a run
//	format.go           formatting of numbers and names
//	markdown.go         report.md
//	junit.go            junit.xml
//	print.go            the verdict for a terminal
//
// The package starts no goroutines.
package report
