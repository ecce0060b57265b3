package main

import (
	"time"

	"nsqraft/internal/cli/mask"
)

const (
	// firstWaitReport is how long a wait is silent. Most waits end sooner.
	firstWaitReport = 2 * time.Second
	// waitReportInterval is the least time between two lines. A reason may contain a counter or a
	// duration, and then differs at every poll.
	waitReportInterval = 10 * time.Second
)

// A waitProgress tells the user on stderr why a command is still waiting.
type waitProgress struct {
	console *console
	next    time.Time // the earliest time of the next line
	shown   string
}

func newWaitProgress(con *console) *waitProgress {
	return &waitProgress{console: con, next: time.Now().Add(firstWaitReport)}
}

// report prints reason if it is new and the previous line is old enough.
func (p *waitProgress) report(reason string) {
	if reason == p.shown || time.Now().Before(p.next) {
		return
	}
	p.console.note("waiting: %s", mask.Text(reason)) // an address may have a password
	p.shown = reason
	p.next = time.Now().Add(waitReportInterval)
}
