package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/cli/mask"
)

// A healthChecker runs the health checks of package health. It loads the silences and the
// history that the checks need from the daemons.
type healthChecker struct {
	daemons  *daemonClient
	checker  health.Checker            // keeps its history across --watch refreshes
	silences map[string]health.Silence // silences, by problem ID
}

// A problem is the output form of a problem that the health check found.
type problem struct {
	Severity health.Severity `json:"severity"` // note, degraded or down
	Subject  string          `json:"subject"`
	Text     string          `json:"text"`
	Hint     string          `json:"hint"`
	Kind     health.Kind     `json:"kind"`  // stable identifier, such as no-consumer
	Since    time.Time       `json:"since"` // start time or, if that is unknown, when it was first seen

	problemParts `csv:"-"`
}

// problemParts are the elements of a problem that the CSV output omits, to keep its columns stable.
type problemParts struct {
	Title    string `json:"title"`    // the first part of Text
	Evidence string `json:"evidence"` // the rest of Text
	Command  string `json:"command"`  // fixes the problem or shows its details
	Check    string `json:"check"`    // name of the check that it belongs to
}

// start formats the problem's start time and age. It returns "" if the problem began or was first seen
// less than a second ago, because its start is then unknown.
func (p *problem) start(now time.Time) string {
	if d := now.Sub(p.Since); !p.Since.IsZero() && d >= time.Second {
		return p.Since.UTC().Format("2006-01-02 15:04:05 MST") + " (" + format.Span(d.Round(time.Second)) + " ago)"
	}
	return ""
}

// A silencedProblem is a silenced problem.
type silencedProblem struct {
	problem
	Until time.Time `json:"until,omitzero"` // absent if the silence never expires
	By    string    `json:"by,omitempty"`
	Why   string    `json:"why,omitempty"`

	silenceLimits `csv:"-"`
}

// silenceLimits are the limits of a silence. The CSV output omits them.
type silenceLimits struct {
	MaxMessages int64   `json:"max_messages,omitempty"`
	MaxAge      float64 `json:"max_age_seconds,omitempty"`

	text string // see health.Silence.Limits
}

// describeSilence formats the silence's author, expiry and reason.
func (p *silencedProblem) describeSilence() string {
	text := ""
	if p.By != "" {
		text += " by " + p.By
	}
	if !p.Until.IsZero() {
		text += " until " + p.Until.UTC().Format("2006-01-02 15:04 MST")
	}
	if p.text != "" {
		text += " " + p.text
	}
	if p.Why != "" {
		text += " (" + p.Why + ")"
	}
	return text
}

func newProblem(g health.Group) problem {
	subject := g.Subject()
	if len(g.Members) > 0 {
		subject, _, _ = strings.Cut(g.Members[0].Subject(), " ")
		subject += "s"
	}
	return problem{
		Severity: g.Severity, Subject: subject, Text: strings.TrimSpace(g.What + " " + g.Why), Hint: g.Do, Kind: g.Kind, Since: g.Since,
		problemParts: problemParts{Title: g.What, Evidence: g.Why, Command: g.Command, Check: g.Check()},
	}
}

// loadSilences loads the silences and passes them to the health check. It ignores errors, because
// upstream nsqlookupd has no silences.
func (hc *healthChecker) loadSilences(ctx context.Context) {
	if kept, err := hc.daemons.client.Notices(ctx, hc.daemons.lookupds); err == nil {
		hc.silences = health.Silences(kept)
		hc.checker.SetSilences(hc.silences)
	}
}

const adminCredentialsHint = "see its overview page, or give a viewer's credentials as in https://USER:PASSWORD@HOST:PORT"

// loadAdminFiles passes the unapplied files of the nsqadmins to the health check. It returns an error for each
// nsqadmin that it cannot read.
func (hc *healthChecker) loadAdminFiles(ctx context.Context, nsqadmins []string) (errs []error) {
	files := make(map[string][]cluster.UnappliedFile)
	for _, address := range nsqadmins {
		ctx, cancel := context.WithTimeout(ctx, pollTimeout)
		unapplied, err := hc.daemons.client.AdminFiles(ctx, address)
		cancel()
		files[mask.Text(address)] = unapplied
		if err != nil {
			errs = append(errs, errors.New(mask.Text(fmt.Sprintf("cannot check the reloads of nsqadmin %s: %v", address, err))))
		}
	}
	hc.checker.AdminFiles(files)
	return errs
}

// reportedProblems converts unsilenced problems for output, merging many problems of one kind into one
// entry.
func reportedProblems(open []health.Problem) []problem {
	list := []problem{}
	for _, g := range health.Grouped(open) {
		list = append(list, newProblem(g))
	}
	return list
}

func silencedProblems(known []health.Silenced) []silencedProblem {
	list := []silencedProblem{}
	for _, k := range known {
		list = append(list, silencedProblem{newProblem(health.Group{Problem: k.Problem}), k.Silence.Until, k.Silence.By, k.Silence.Why,
			silenceLimits{k.Silence.MaxMessages, k.Silence.MaxAge.Seconds(), k.Silence.Limits()}})
	}
	return list
}
