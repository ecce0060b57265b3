package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
)

// An actionResult is the result of one action on one topic or channel, across all daemons.
type actionResult struct {
	Action  string    `json:"action"`
	Topic   string    `json:"topic,omitempty"`
	Channel string    `json:"channel,omitempty"`
	Failed  int       `json:"failed"`  // number of failed Results
	Unknown int       `json:"unknown"` // number of Results that may still take effect; not included in Failed
	Results []outcome `json:"results"`
	err     error     // first error
	denial  string    // the fix for the first denied request; "" if there is none
}

// An outcome is the result of an action on one daemon.
type outcome struct {
	Address string `json:"address"`
	Kind    string `json:"kind"`
	Outcome string `json:"outcome"` // done, failed, or unknown (may still take effect)
	Error   string `json:"error,omitempty"`
	TookMS  int64  `json:"took_ms"`
}

func newActionResult(action, topic, channel string, results []clusterinfo.Result) actionResult {
	d := actionResult{Action: action, Topic: topic, Channel: channel, Results: []outcome{}}
	for _, r := range results {
		o := outcome{Address: r.Address, Kind: r.Kind, Outcome: "done", TookMS: r.Took.Milliseconds()}
		if r.Err != nil {
			o.Error = r.Err.Error()
			if r.Unknown() {
				o.Outcome = "unknown"
				d.Unknown++
			} else {
				o.Outcome = "failed"
				d.Failed++
			}
			d.denial = cmp.Or(d.denial, deniedHint(r.Err, ""))
			if d.err == nil {
				d.err = r.Err
			}
		}
		d.Results = append(d.Results, o)
	}
	return d
}

// noted reports whether r is a pause or unpause that was only stored in the registry, to be
// applied by nsqds that create the topic later.
func (r actionResult) noted() bool {
	changesPause := r.Action == string(clusterinfo.Pause) || r.Action == string(clusterinfo.Unpause)
	onlyLookupds := !slices.ContainsFunc(r.Results, func(o outcome) bool { return o.Kind != "nsqlookupd" })
	return changesPause && r.Failed+r.Unknown == 0 && onlyLookupds
}

var resultColumns = []render.Column[actionResult]{
	{Name: "ACTION", Cell: func(d actionResult) render.Cell { return render.Cell{Text: d.Action} }},
	{Name: "TOPIC", Cell: func(d actionResult) render.Cell { return render.Cell{Text: format.OrDash(d.Topic)} }},
	{Name: "CHANNEL", Cell: func(d actionResult) render.Cell { return render.Cell{Text: format.OrDash(d.Channel)} }},
	{Name: "RESULT", Cell: func(d actionResult) render.Cell {
		switch {
		case len(d.Results) == 0:
			return render.Cell{Text: "nothing changed: no nsqd has it", Tone: render.Warning}
		case d.noted():
			return render.Cell{Text: "saved in the registry: no nsqd has it yet; applies when an nsqd creates it", Tone: render.Good}
		case d.Failed+d.Unknown == 0:
			return render.Cell{Text: "done on " + format.Count(len(d.Results), "daemon"), Tone: render.Good}
		case d.Failed == 0:
			return render.Cell{
				Text: fmt.Sprintf("UNKNOWN on %d of %s", d.Unknown, format.Count(len(d.Results), "daemon")),
				Tone: render.Warning,
			}
		case d.Unknown > 0:
			return render.Cell{
				Text: fmt.Sprintf("FAILED on %d, UNKNOWN on %d of %s", d.Failed, d.Unknown, format.Count(len(d.Results), "daemon")),
				Tone: render.Bad,
			}
		}
		return render.Cell{Text: fmt.Sprintf("FAILED on %d of %s", d.Failed, format.Count(len(d.Results), "daemon")), Tone: render.Bad}
	}},
}

// showResults prints the results of actions. It returns a failure if any request failed or has an
// unknown outcome.
func (con *console) showResults(all []actionResult) error {
	return con.showResultsTable(all, func(t *render.Writer) { render.Table(t, resultColumns, all) })
}

// showResultsTable is like showResults with a custom table.
func (con *console) showResultsTable(all []actionResult, table func(t *render.Writer)) error {
	asked, failed, unknown := 0, 0, 0
	var first error
	var denial string
	for _, d := range all {
		asked += len(d.Results)
		failed += d.Failed
		unknown += d.Unknown
		denial = cmp.Or(denial, d.denial)
		if first == nil {
			first = d.err
		}
		for _, o := range d.Results {
			if o.Error != "" {
				con.note("%s: %s %s: %s", d.Action, o.Kind, o.Address, o.Error)
			}
		}
	}

	err := con.write(&render.Page{Value: all, Text: table})
	switch {
	case err != nil:
		return err
	case failed+unknown == 0:
		return nil
	case unknown > 0:
		code := exitPartial
		if failed+unknown == asked {
			code = exitFailed
		}
		return &failure{code, fmt.Errorf("the outcome of %d of %d requests is unknown: they may still take effect", unknown, asked),
			"check the current state before you try again"}
	case failed < asked:
		return &failure{exitPartial, fmt.Errorf("%d of %d requests failed", failed, asked),
			cmp.Or(denial, "run the same command again to finish; the successful requests remain in effect")}
	case notReached(first):
		return &failure{exitUnreachable, errors.New("no daemon could be reached"), "run nsqctl doctor to find the cause"}
	}
	return &failure{exitFailed, errors.New("all requests failed"), denial}
}

// notReached reports whether err is a dial error, which means that the request had no effect.
func notReached(err error) bool {
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}
