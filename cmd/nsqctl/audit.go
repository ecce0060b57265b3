package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

const (
	// auditTimeout is the time limit for writing an audit log record.
	auditTimeout = 2 * time.Second
	// maxRecorded is the maximum number of topics or channels that one command records
	// individually, because the audit log keeps only the newest 2,000 records of all users.
	maxRecorded = 20
)

// An auditLog records the user's actions in the cluster's audit log.
type auditLog struct {
	console *console // receives the warning if an action cannot be recorded
	daemons *daemonClient
}

// record writes an action to the cluster's audit log, which every nsqadmin displays. text is a
// sentence without its subject, which is the user. A failure is only reported on stderr.
// Upstream nsqlookupds have no audit log and are ignored.
func (al *auditLog) record(ctx context.Context, lookupds []string, e cluster.Event, text string) {
	if err := al.appendEvent(ctx, lookupds, e, text); err != nil {
		al.console.note("the action was performed but could not be recorded in the audit log: %v", err)
	}
}

// appendEvent is like record but returns the error instead of printing it.
func (al *auditLog) appendEvent(ctx context.Context, lookupds []string, e cluster.Event, text string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), al.daemons.limit(auditTimeout))
	defer cancel()
	e.At = time.Now()
	e.Kind = "action"
	e.User = operatorName()
	e.ID = uint64(e.At.UnixMilli())
	e.Text = e.User + " " + text
	entry, err := json.Marshal(e)
	if err == nil {
		err = al.daemons.client.Record(ctx, lookupds, rand.Text(), entry)
	}
	if errors.Is(err, clusterinfo.ErrNoJournal) {
		return nil
	}
	return err
}

// operatorName returns user@host for the current user. An nsqlookupd with --auth-file records
// it after the authenticated user.
func operatorName() string {
	name := "unknown"
	if u, err := user.Current(); err == nil && u.Username != "" {
		name = u.Username
	}
	if host, err := os.Hostname(); err == nil {
		name += "@" + host
	}
	return name
}

var pastTense = map[string]string{"create": "created", "delete": "deleted", "pause": "paused", "unpause": "unpaused", "empty": "emptied"}

// recordResults writes the results of topic or channel actions to the audit log.
func (al *auditLog) recordResults(ctx context.Context, v *clusterinfo.View, all []actionResult) {
	lookupds := targets(v)
	record := al.record
	if !slices.ContainsFunc(all, func(d actionResult) bool { return len(d.Results) == 0 || d.Failed < len(d.Results) }) {
		// Every request failed and is reported as such, so do not also report an audit log
		// error.
		record = func(ctx context.Context, lookupds []string, e cluster.Event, text string) {
			al.appendEvent(ctx, lookupds, e, text) // best effort
		}
	}

	if len(all) > maxRecorded {
		kind := "topic"
		if all[0].Channel != "" {
			kind = "channel"
		}
		record(ctx, lookupds, cluster.Event{Action: all[0].Action + "_" + kind}, pastTense[all[0].Action]+" "+format.Count(len(all), kind))
		return
	}

	for _, d := range all {
		e := cluster.Event{Action: d.Action + "_topic", Topic: d.Topic, Channel: d.Channel}
		name := "topic " + d.Topic
		if d.Channel != "" {
			e.Action = d.Action + "_channel"
			name = "channel " + d.Channel + " of " + name
		}
		for _, r := range d.Results[:min(maxRecorded, len(d.Results))] {
			e.Results = append(e.Results, cluster.EventResult(r))
		}

		text := pastTense[d.Action] + " " + name
		switch {
		case len(d.Results) == 0:
			text += ", which changed nothing: no nsqd has the topic or channel"
		case d.Failed+d.Unknown > 0:
			text += fmt.Sprintf(", which failed on %d of %d daemons; the outcome is unknown on %d", d.Failed, len(d.Results), d.Unknown)
		}
		record(ctx, lookupds, e, text)
	}
}
