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

	"nsqraft/internal/cluster"
	"nsqraft/internal/clusterinfo"
)

const (
	// journalTimeout bounds what a command waits until the journal has told what it did.
	journalTimeout = 2 * time.Second
	// mostRecorded is how many topics or channels of one command are told one by one: the
	// journal keeps the newest 2,000 entries of everybody.
	mostRecorded = 20
)

// record tells the journal of the cluster what was done, which every nsqadmin shows beside what
// was done there. Stock's nsqlookupds keep none. text is a sentence without its subject.
func (p *program) record(ctx context.Context, lookupds []string, e cluster.Event, text string) {
	if err := p.enter(ctx, lookupds, e, text); err != nil {
		p.note("the action was performed but could not be recorded in the audit log: %v", err)
	}
}

// enter is record, and returns why the journal that there is does not have it.
func (p *program) enter(ctx context.Context, lookupds []string, e cluster.Event, text string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), journalTimeout)
	defer cancel()
	e.At, e.Kind, e.User = time.Now(), "action", operatorName()
	e.ID, e.Text = uint64(e.At.UnixMilli()), e.User+" "+text
	entry, err := json.Marshal(e)
	if err == nil {
		err = p.client.Record(ctx, lookupds, rand.Text(), entry)
	}
	if errors.Is(err, clusterinfo.ErrNoJournal) {
		return nil
	}
	return err
}

// operatorName is who runs nsqctl, and where, as nobody has to tell nsqlookupds who they are.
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

var doneTo = map[string]string{"create": "created", "delete": "deleted", "pause": "paused", "unpause": "unpaused", "empty": "emptied"}

// recordDone records what was done to topics or channels.
func (p *program) recordDone(ctx context.Context, v *clusterinfo.View, all []done) {
	lookupds, record := targets(v), p.record
	if !slices.ContainsFunc(all, func(d done) bool { return len(d.Results) == 0 || d.Failed < len(d.Results) }) {
		// Nothing is done, and says so itself.
		record = func(ctx context.Context, lookupds []string, e cluster.Event, text string) {
			p.enter(ctx, lookupds, e, text)
		}
	}
	if len(all) > mostRecorded {
		kind := "topic"
		if all[0].Channel != "" {
			kind = "channel"
		}
		record(ctx, lookupds, cluster.Event{Action: all[0].Action + "_" + kind}, doneTo[all[0].Action]+" "+plural(len(all), kind))
		return
	}
	for _, d := range all {
		e := cluster.Event{Action: d.Action + "_topic", Topic: d.Topic, Channel: d.Channel}
		name := "topic " + d.Topic
		if d.Channel != "" {
			e.Action, name = d.Action+"_channel", "channel "+d.Channel+" of "+name
		}
		for _, r := range d.Results[:min(mostRecorded, len(d.Results))] {
			e.Results = append(e.Results, cluster.EventResult(r))
		}
		text := doneTo[d.Action] + " " + name
		switch {
		case len(d.Results) == 0:
			text += ", which changed nothing: no nsqd has the topic or channel"
		case d.Failed+d.Unknown > 0:
			text += fmt.Sprintf(", which failed on %d of %d daemons; the outcome is unknown on %d", d.Failed, len(d.Results), d.Unknown)
		}
		record(ctx, lookupds, e, text)
	}
}
