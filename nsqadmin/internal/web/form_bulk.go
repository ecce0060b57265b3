package web

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// maxBulk bounds the topics of one bulk action.
const maxBulk = 1000

// hasSelection reports whether the user has selected topics, either individually or as all that
// match the filter.
func hasSelection(r *http.Request) bool { return r.Form.Has("name") || r.Form.Has("all") }

// selected returns the rows whose checkboxes were ticked, or all rows if none was.
func selected(r *http.Request, rows []*backend.TopicHealth) []*backend.TopicHealth {
	names := r.Form["name"]
	if len(names) == 0 {
		return rows
	}
	set := make(map[string]bool, len(names))
	for _, n := range names {
		set[n] = true
	}
	return filter(rows, func(t *backend.TopicHealth) bool { return set[t.Name] })
}

// confirmationPhrase returns the text that confirms a bulk action: the number of topics, or the
// name if there is only one.
func confirmationPhrase(rows []*backend.TopicHealth) string {
	if len(rows) == 1 {
		return rows[0].Name
	}
	return fmt.Sprint(len(rows))
}

// fingerprint hashes a set of topics, so that an action applies only to the set that was
// previewed.
func fingerprint(rows []*backend.TopicHealth) string {
	h := sha256.New()
	for _, t := range rows {
		fmt.Fprintf(h, "%s\n", t.Name)
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// confirmBulk previews an action on the ticked rows, or on all rows if none is ticked.
func (p *Pages) confirmBulk(r *http.Request, name string, rows []*backend.TopicHealth) (*page, error) {
	if r.Form == nil {
		r.ParseForm() // malformed fields are ignored, as in FormValue
	}
	return p.previewBulk(r, name, selected(r, rows), "")
}

func (p *Pages) previewBulk(r *http.Request, name string, rows []*backend.TopicHealth, wrong string) (*page, error) {
	d, ok := formActions[name]
	if !ok || name == "tombstone" {
		return nil, backend.ErrInvalidAction
	}
	if !d.allows(r) {
		return nil, backend.ErrForbidden
	}

	back := p.base + "/topics?" + url.Values{"q": {r.FormValue("q")}, "f": {r.FormValue("f")}}.Encode()
	if !hasSelection(r) && len(rows) > 0 {
		c := &confirmation{
			Title:   "No topic is selected.",
			Effects: []string{"Select topics in the list, or apply the action to all topics that match the filter."},
			Button:  "All " + format.Integer(len(rows)), Ask: name, To: p.base + "/topics", Back: back,
			Fields: []field{{"action", name}, {"all", "1"}, {"q", r.FormValue("q")}, {"f", r.FormValue("f")}},
		}
		return &page{Template: "confirm", Title: c.Title, Nav: "topics", Frozen: true, Data: c}, nil
	}

	c := &confirmation{
		Title:  d.verb + " " + format.Count(len(rows), "topic") + "?",
		Button: d.button(format.Count(len(rows), "topic")),
		Danger: d.needs == auth.Admin, Err: wrong,
		To: p.base + "/topics", Back: back,
		Fields: []field{
			{"action", name}, {"confirmed", "1"}, {"q", r.FormValue("q")}, {"f", r.FormValue("f")}, {"expect", fingerprint(rows)},
		},
	}
	if d.typed {
		c.Type = confirmationPhrase(rows)
	}

	var names []string
	for _, t := range rows {
		names = append(names, t.Name)
	}
	plans := p.planBulk(r, name, rows)
	var messages, consumers int64
	for _, plan := range plans {
		messages += plan.OnNSQDs()
		consumers += plan.Consumers
	}

	for _, n := range r.Form["name"] {
		c.Fields = append(c.Fields, field{"name", n})
	}
	if r.Form.Has("all") {
		c.Fields = append(c.Fields, field{"all", "1"})
	}

	c.Effects = []string{"Topics: " + format.List(names) + "."}
	switch name {
	case "delete":
		c.Effects = append(c.Effects, fmt.Sprintf("Drops %s, including the messages in all channels. Disconnects %s.",
			format.Count(messages, "message"), format.Count(consumers, "consumer")))
		c.Warnings = []string{"Publishing to a deleted topic recreates it."}
	case "empty":
		c.Effects = append(c.Effects, fmt.Sprintf("Drops %s that no channel has received yet. Channels keep their messages.",
			format.Count(messages, "message")))
	case "pause":
		c.Effects = append(c.Effects, "Messages are queued in the topics and are not passed to channels until you unpause the topics.")
	case "unpause":
		c.Effects = append(c.Effects, "The topics resume passing messages to their channels.")
	}
	c.addPlans(plans...)

	switch {
	case len(rows) == 0:
		c.Title = "The selection is empty."
		c.Effects = []string{"No topic matches the filter."}
		c.Button = ""
		c.Type = ""
	case len(rows) > maxBulk:
		c.Effects = append(c.Effects[:1],
			fmt.Sprintf("An action can apply to at most %s topics. Narrow the filter.", format.Integer(maxBulk)))
		c.Button, c.Type = "", ""
	}
	return &page{Template: "confirm", Title: c.Title, Nav: "topics", Frozen: true, Status: refused(wrong), Data: c}, nil
}

// planBulk returns the current plans of the form action name on rows, or none if there are too many rows.
func (p *Pages) planBulk(r *http.Request, name string, rows []*backend.TopicHealth) []*clusterinfo.Plan {
	if len(rows) == 0 || len(rows) > maxBulk {
		return nil
	}
	actions := make([]clusterinfo.Action, len(rows))
	for i, t := range rows {
		actions[i] = clusterinfo.Action{Verb: clusterinfo.Verb(name), Topic: t.Name}
	}
	return p.src.Plan(r.Context(), actions...)
}

// topicsAct creates a topic or performs a bulk action.
func (p *Pages) topicsAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	name := r.PostForm.Get("action")
	if name == "create" {
		return p.create(r, r.PostForm.Get("topic"), r.PostForm.Get("channel"), p.base+"/topics")
	}
	d, ok := formActions[name]
	if !ok || name == "tombstone" {
		return nil, backend.ErrInvalidAction
	}
	_, rows := filterTopics(p.src.Verdict(p.src.View()), r.PostForm)
	rows = selected(r, rows)
	switch {
	case r.PostForm.Get("confirmed") == "" || !hasSelection(r) || len(rows) == 0 || len(rows) > maxBulk:
		return p.previewBulk(r, name, rows, "")
	case r.PostForm.Get("expect") != fingerprint(rows):
		return p.previewBulk(r, name, rows, "The set of matching topics has changed. Nothing was done. Review the list and confirm again.")
	case d.typed && r.PostForm.Get("typed") != confirmationPhrase(rows):
		return p.previewBulk(r, name, rows, "The confirmation does not match "+confirmationPhrase(rows)+". Nothing was done.")
	case d.confirm && d.allows(r) && r.PostForm.Has("scope") &&
		clusterinfo.CheckScope(r.PostForm.Get("scope"), p.planBulk(r, name, rows)...) != nil:
		return p.previewBulk(r, name, rows, scopeChangedText)
	}
	return p.bulk(r, name, d, rows)
}

// bulk performs the action name on each of rows, with limited concurrency.
func (p *Pages) bulk(r *http.Request, name string, d formAction, rows []*backend.TopicHealth) (*page, error) {
	type done struct {
		backend.Outcome
		err error
	}
	all := make([]done, len(rows))
	slots := make(chan struct{}, 16)
	var wg sync.WaitGroup
	for i, t := range rows {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			all[i].Outcome, all[i].err = p.src.Execute(r, backend.Action{Name: actionName(name, ""), Topic: t.Name})
		})
	}
	wg.Wait()

	back := p.base + "/topics?" + changeQuery(url.Values{}, "q", r.PostForm.Get("q"), "f", r.PostForm.Get("f")).Encode()
	o := &report{To: p.base + "/topics", Back: back, Text: "The action succeeded for all topics that are not listed."}
	var failed []*backend.TopicHealth
	var nobody []string // topics that no nsqd has
	for i, one := range all {
		before := o.Failed
		o.Caveats = append(o.Caveats, one.Caveats...)
		if one.err != nil {
			if e, ok := errors.AsType[*httpapi.Error](one.err); ok && e.Status == http.StatusForbidden {
				return nil, one.err
			}
			o.Rows = append(o.Rows, reportRow{Subject: rows[i].Name, Err: one.err.Error()})
			o.Failed++
		}
		for _, res := range one.Results {
			if res.Err != nil {
				if res.Unknown() {
					o.Unknown++
				}
				o.Rows = append(o.Rows, reportRow{
					Subject: rows[i].Name, Address: res.Address, Kind: res.Kind,
					Unknown: res.Unknown(), Err: res.Err.Error(), Took: res.Took,
				})
				o.Failed++
			}
		}

		switch {
		case o.Failed > before:
			failed = append(failed, rows[i])
		case len(one.Results) == 0:
			nobody = append(nobody, rows[i].Name)
		default:
			o.Succeed++
		}
	}

	o.Caveats = clusterinfo.Summarize(o.Caveats)
	text := d.done + " " + format.Count(o.Succeed, "topic")
	if len(nobody) > 0 {
		if len(nobody) == len(rows) {
			return p.finish(text, backend.Outcome{}, nil, o.To, back), nil
		}
		text += fmt.Sprintf("; skipped %s, which no nsqd has yet", format.List(nobody))
	}

	if o.Failed == 0 {
		return o.succeeded(text), nil
	}
	o.Retry = []field{{"action", name}, {"confirmed", "1"}, {"expect", fingerprint(failed)}, {"typed", confirmationPhrase(failed)}}
	for _, t := range failed {
		o.Retry = append(o.Retry, field{"name", t.Name})
	}
	return o.page(text), nil
}
