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
// A Report holds a run and the results of package history's checkers. The exit code depends only on
// those results and on whether the run finished normally. The package measures the effects of each
// fault and summarizes them in the JSON document, from which the other formats take their verdict
// and measurements. The HTML page also draws a timeline, and shows the calls and log lines that are
// related to each violation.
//
// Programs read report.json, so fields may be added, but not removed or given another type.
//
// The package starts no goroutines.
package report
