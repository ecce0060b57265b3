// Package report writes the result of a drill: a verdict that can be quoted, and all the
// evidence for it.
//
// report.html is one file that loads nothing. Styles and pictures are in it, it has no
// script, and its Content-Security-Policy forbids both. A run of ten minutes takes at most
// 2 MB: calls are drawn in columns of 100 ms or wider, and curves have a few hundred points.
// What is left out is in report.json or in the history. report.md is the short form, and
// junit.xml has a case for each claim.
//
// A history has names that anybody may have chosen for a topic. So text for people is
// escaped, and has no control characters and no invisible ones.
//
//	report.go           Report, its verdict, Write
//	sentence.go         the verdict in words that can be quoted
//	json.go             report.json: what is in it
//	document.go         report.json: made of a run
//	figures.go          what each episode cost, and each drill over its repeats
//	leaders.go          who led when, of the samples
//	calls.go            calls by node and class; which were made of a node that was down
//	missing.go          lookups that lacked an nsqd that was alive
//	columns.go          calls by columns of time, for pictures
//	drawing.go          SVG
//	timeline.go         the picture of a run, or of a part of it
//	excerpt.go          the calls that a violation speaks of
//	page.go             report.html as its template takes it
//	page_tables.go      claims, drills, episodes and calls as tables
//	page_violations.go  what does not hold, with what was seen of it
//	legend.go           what forms and shades mean
//	again.go            the command that makes a drill again
//	baseline.go         stock beside ours
//	versus.go           whether any result is worse than upstream NSQ's
//	logs.go             what nodes logged around a violation
//	files.go            the files of a run
//	words.go            numbers and names as people read them
//	markdown.go         report.md
//	junit.go            junit.xml
//	print.go            the verdict for a terminal
//
// It starts no goroutine.
package report
