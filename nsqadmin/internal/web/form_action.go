package web

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// A confirmation is the page that asks the user to confirm an irreversible action. With
// JavaScript, it is shown as a dialog.
type confirmation struct {
	Title    string
	Effects  []string // what will happen, with numbers
	Warnings []string // risks and side effects
	Type     string   // text that the user must type; "": none
	Button   string
	Ask      string // an action that the button opens another confirmation for; "": the button acts
	Danger   bool
	To       string // path of the form
	Fields   []field
	Back     string // where Cancel leads
	Err      string
}

type field struct{ Name, Value string }

// A report is the page that lists the result of an action on each daemon, if it did not succeed
// everywhere.
type report struct {
	Title   string
	Text    string
	Caveats []string // see clusterinfo.Plan
	Rows    []reportRow
	Retry   []field // form fields that retry the action where it failed; nil: none
	To      string
	Back    string
	Failed  int // includes Unknown
	Unknown int
	Succeed int
}

type reportRow struct {
	Subject string // the topic, in a bulk action
	Address string
	Kind    string
	OK      bool
	Unknown bool // the action may still take effect
	Err     string
	Took    time.Duration
}

// A formAction describes the action of a button on a topic, a channel or an nsqd.
type formAction struct {
	verb, done string // "Empty", "Emptied"
	needs      auth.Role
	confirm    bool
	typed      bool // the name must be typed
}

var formActions = map[string]formAction{
	"pause":     {verb: "Pause", done: "Paused", needs: auth.Operator},
	"unpause":   {verb: "Unpause", done: "Unpaused", needs: auth.Operator},
	"empty":     {verb: "Empty", done: "Emptied", needs: auth.Admin, confirm: true},
	"delete":    {verb: "Delete", done: "Deleted", needs: auth.Admin, confirm: true, typed: true},
	"tombstone": {verb: "Tombstone", done: "Tombstoned", needs: auth.Admin, confirm: true},
}

// allows reports whether the user of r may perform the action.
func (a formAction) allows(r *http.Request) bool {
	_, role := auth.UserOf(r)
	return role >= a.needs
}

// button returns the label of the button for the object what.
func (a formAction) button(what string) string { return a.verb + " " + what }

// titleOf names a topic or channel in a sentence.
func titleOf(topic, channel string) string {
	if channel == "" {
		return "topic " + topic
	}
	return "channel " + topic + " / " + channel
}

// actionName maps a form's action to its upstream name, as in backend.Action.
func actionName(name, channel string) string {
	if name == "tombstone" {
		return "tombstone_topic_producer"
	}
	if channel == "" {
		return name + "_topic"
	}
	return name + "_channel"
}

// confirmPage returns the confirmation for the form action name on a topic or channel. nodes
// restricts it to some nsqds, and nil means all. wrong is the error from a previous attempt, if
// any.
func (p *Pages) confirmPage(r *http.Request, name, topic, channel string, nodes []string, wrong string) (*page, error) {
	d, ok := formActions[name]
	topicOnOneNSQD := channel == "" && len(nodes) == 1
	if !ok || !d.confirm || (name == "tombstone" && !topicOnOneNSQD) {
		return nil, backend.ErrInvalidAction
	}
	if !d.allows(r) {
		return nil, backend.ErrForbidden
	}

	c := &confirmation{
		Title: d.verb + " " + titleOf(topic, channel) + "?", Button: d.verb, Danger: true, Err: wrong,
		To: p.base + link(trim("topics", topic, channel)...), Back: p.base + link(trim("topics", topic, channel)...),
		Fields: []field{{"action", name}, {"confirmed", "1"}},
	}
	if d.typed {
		c.Type = topic
		if channel != "" {
			c.Type = channel
		}
	}
	if r.FormValue("back") == "lookup" {
		c.Back = p.base + "/lookup"
		c.Fields = append(c.Fields, field{"back", "lookup"})
	}
	for _, n := range nodes {
		c.Fields = append(c.Fields, field{"node", n})
	}

	plan := p.plan(r, name, topic, channel, nodes)
	switch name {
	case "empty":
		c.emptying(plan)
	case "delete":
		c.deleting(plan)
	case "tombstone":
		c.Title = fmt.Sprintf("Tombstone topic %s on nsqd %s?", topic, nodes[0])
		c.Effects, c.Warnings = tombstoning(plan, nodes[0])
	}
	c.addPlans(plan)

	return &page{Template: "confirm", Title: c.Title, Nav: "topics", Frozen: true, Status: refused(wrong), Data: c}, nil
}

func refused(wrong string) int {
	if wrong != "" {
		return http.StatusUnprocessableEntity
	}
	return 0
}

func trim(elements ...string) []string {
	return slices.DeleteFunc(elements, func(s string) bool { return s == "" })
}

// plan returns the current plan of the form action name. A tombstone deletes the topic on one nsqd.
func (p *Pages) plan(r *http.Request, name, topic, channel string, nodes []string) *clusterinfo.Plan {
	a := clusterinfo.Action{Verb: clusterinfo.Verb(name), Topic: topic, Channel: channel, Only: nodes}
	if name == "tombstone" {
		a.Verb = clusterinfo.Delete
	}
	return p.src.Plan(r.Context(), a)[0]
}

// scopeChangedText is the message for clusterinfo.ErrScopeChanged.
const scopeChangedText = "The affected nsqds have changed since the confirmation was shown. " +
	"Nothing was done. Review the numbers and confirm again."

// drops describes how many messages are dropped on each nsqd, followed by rest.
func drops(plan *clusterinfo.Plan, rest string) string {
	if len(plan.NSQDs) == 0 {
		return "The queue exists on no nsqd, so no messages are dropped."
	}
	parts := make([]string, len(plan.NSQDs))
	for i, h := range plan.NSQDs {
		parts[i] = h.NSQD + " (" + format.Integer(h.Messages) + ")"
	}
	return fmt.Sprintf("Drops %s on %s: %s.%s",
		format.Count(plan.OnNSQDs(), "message"), format.Count(len(parts), "nsqd"), format.List(parts), rest)
}

func (c *confirmation) emptying(plan *clusterinfo.Plan) {
	if plan.Channel == "" {
		c.Effects = append(c.Effects, drops(plan, ""), "Only the topic's own queue is emptied. Channels keep their messages.")
	} else {
		c.Effects = append(c.Effects, drops(plan, " This includes in-flight and deferred messages."))
	}
	c.Effects = append(c.Effects, "Messages published later are not affected.")
}

func (c *confirmation) deleting(plan *clusterinfo.Plan) {
	kind := "channel"
	if plan.Channel == "" {
		kind = "topic"
		c.Effects = append(c.Effects, fmt.Sprintf("Drops %s on %s, including the messages in %s.",
			format.Count(plan.OnNSQDs(), "message"), format.Count(len(plan.NSQDs), "nsqd"), format.Count(plan.Channels, "channel")))
		c.Warnings = append(c.Warnings, "Publishing to the topic recreates it.")
	} else {
		c.Effects = append(c.Effects, drops(plan, ""))
	}
	if plan.Consumers > 0 {
		c.Effects = append(c.Effects, fmt.Sprintf("Disconnects %s. A consumer that reconnects recreates the %s, without its messages.",
			format.Count(plan.Consumers, "consumer"), kind))
	}
}

// addPlans adds the warnings of plans, their effect on the copies of absent primaries, and the scope that
// the form confirms.
func (c *confirmation) addPlans(plans ...*clusterinfo.Plan) {
	var copies clusterinfo.CopiesPreview
	for _, plan := range plans {
		copies.Add(plan.Copies)
	}
	if len(copies.Primaries) > 0 {
		c.Effects = append(c.Effects, fmt.Sprintf("The action also reaches the copies of the absent nsqd %s, where the queue has %s.",
			format.List(copies.Primaries), format.Count(copies.Messages, "message")))
	}
	c.Warnings = slices.Concat(c.Warnings, clusterinfo.Warnings(plans...), clusterinfo.Caveats(plans...))
	c.Fields = append(c.Fields, field{"scope", clusterinfo.Scope(plans...)})
}

func tombstoning(plan *clusterinfo.Plan, node string) (effects, warnings []string) {
	effects = []string{
		fmt.Sprintf("Lookups of %s omit %s for nsqlookupd's --tombstone-lifetime (45 s by default).", plan.Topic, node),
		"The topic is deleted on that nsqd with its channels and their messages. Other nsqds are not affected.",
	}
	effects = append(effects, "Drops "+format.Count(plan.OnNSQDs(), "message")+", including in-flight and deferred messages.")
	return effects, []string{"First stop publishing to this topic on that nsqd. " +
		"A publish recreates the topic, and consumers discover it again when the tombstone expires."}
}

// act handles the form submission of a topic or channel page.
func (p *Pages) act(r *http.Request, topic, channel string) (*page, error) {
	name := r.PostForm.Get("action")
	d, ok := formActions[name]
	nodes := r.PostForm["node"]
	if !ok || (name == "tombstone" && (channel != "" || len(nodes) != 1)) {
		return nil, backend.ErrInvalidAction
	}

	if d.confirm && r.PostForm.Get("confirmed") == "" {
		return p.confirmPage(r, name, topic, channel, nodes, "")
	}
	own := topic
	if channel != "" {
		own = channel
	}
	if d.typed && r.PostForm.Get("typed") != own {
		return p.confirmPage(r, name, topic, channel, nodes, "The name does not match. Nothing was done.")
	}
	scope := r.PostForm.Get("scope")
	if scope != "" && d.allows(r) && clusterinfo.CheckScope(scope, p.plan(r, name, topic, channel, nodes)) != nil {
		return p.confirmPage(r, name, topic, channel, nodes, scopeChangedText)
	}

	a := backend.Action{Name: actionName(name, channel), Topic: topic, Channel: channel, Nodes: nodes}
	if name == "tombstone" {
		a.Node, a.Nodes = nodes[0], nil
	}
	outcome, err := p.src.Execute(r, a)
	if err != nil {
		return nil, err
	}

	self := p.base + link(trim("topics", topic, channel)...)
	back := self
	if name == "delete" {
		back = p.base + "/topics"
		if channel != "" {
			back = p.base + link("topics", topic)
		}
	}
	if r.PostForm.Get("back") == "lookup" {
		back = p.base + "/lookup"
	}

	text := d.done + " " + titleOf(topic, channel)
	if name == "tombstone" {
		text += " on " + a.Node
	}

	again := []field{{"action", name}, {"confirmed", "1"}, {"typed", own}}
	return p.finish(text, outcome, again, self, back), nil
}

// noTargetText is the message for an action that had no target daemon.
const noTargetText = "No nsqd has this topic or channel yet. " +
	"Repeat the action after the first message is published or a consumer subscribes."

// finish redirects to back with the message text if the action succeeded everywhere. Otherwise
// it returns a page with the results and a form that retries the failed daemons, by posting the
// fields again to the path to.
func (p *Pages) finish(text string, outcome backend.Outcome, again []field, to, back string) *page {
	results := outcome.Results
	if len(results) == 0 {
		title := "Nothing was changed"
		o := &report{Title: title, Text: noTargetText, To: to, Back: back}
		return &page{Template: "outcome", Title: title, Status: http.StatusConflict, Frozen: true, Data: o}
	}

	o := &report{Title: text, To: to, Back: back, Retry: again, Caveats: outcome.Caveats}
	done := map[string]int{}
	var failed []string
	for _, res := range results {
		row := reportRow{Address: res.Address, Kind: res.Kind, OK: res.Err == nil, Unknown: res.Unknown(), Took: res.Took}
		if row.Unknown {
			o.Unknown++
		}
		if res.Err != nil {
			row.Err = res.Err.Error()
			if res.Kind == "nsqd" {
				failed = append(failed, res.Address)
			}
			o.Failed++
		} else {
			done[res.Kind]++
			o.Succeed++
		}
		o.Rows = append(o.Rows, row)
	}

	if o.Failed == 0 {
		var where []string
		for _, kind := range []string{"nsqd", clusterinfo.KindReplica, "nsqlookupd"} {
			if done[kind] > 0 {
				where = append(where, format.Count(done[kind], kind))
			}
		}
		if len(where) > 0 {
			text += " on " + format.List(where)
		}
		return o.succeeded(text)
	}

	if slices.ContainsFunc(results, func(r clusterinfo.Result) bool { return r.Kind == clusterinfo.KindReplica && r.Err != nil }) {
		failed = nil // an action that is restricted to some nsqds does not reach copies
	}
	for _, address := range failed {
		o.Retry = append(o.Retry, field{"node", address})
	}
	if o.Failed > o.Unknown {
		o.Text = "The failed targets reported no change."
	}
	return o.page(text)
}

// succeeded redirects with the message text, or shows the caveats if there are any.
func (r *report) succeeded(text string) *page {
	if len(r.Caveats) == 0 {
		return &page{redirect: r.Back, flash: text + "."}
	}
	r.Title = "The action had a limited effect"
	r.Text = text + "."
	r.Retry = nil
	return &page{Template: "outcome", Title: r.Title, Frozen: true, Data: r}
}

func (r *report) page(text string) *page {
	pg := &page{Template: "outcome", Frozen: true, Data: r}
	if r.Unknown > 0 {
		r.Text = strings.TrimSpace(r.Text + " Targets marked unknown did not confirm the action, but it may still take effect. " +
			"Check their state before you retry.")
	}
	if r.Unknown == r.Failed {
		if r.Succeed == 0 {
			pg.Status = http.StatusGatewayTimeout
		}
		r.Title = "Outcome unknown: " + strings.ToLower(text[:1]) + text[1:]
	} else if r.Succeed == 0 && r.Unknown == 0 {
		pg.Status = http.StatusBadGateway
		r.Title = "Failed everywhere: " + strings.ToLower(text[:1]) + text[1:]
	} else {
		r.Title = "Partially failed: " + strings.ToLower(text[:1]) + text[1:]
	}
	pg.Title = r.Title
	return pg
}

// A draft is a rejected request to create a topic or channel, with the reason.
type draft struct {
	*errorPage
	Topic, Channel string
}

// create creates a topic and, if channel is not "", a channel in it.
func (p *Pages) create(r *http.Request, topic, channel, back string) (*page, error) {
	topic, channel = strings.TrimSpace(topic), strings.TrimSpace(channel)
	a := backend.Action{Name: "create_topic", Topic: topic, Channel: channel}
	if channel != "" {
		a.Name = "create_channel"
	}
	to := p.base + link(trim("topics", topic, channel)...)
	t := p.src.View().Topic(topic)
	if _, role := auth.UserOf(r); role >= auth.Operator && t != nil && (channel == "" || t.Channel(channel) != nil) {
		return &page{redirect: to, flash: "Nothing to create: " + titleOf(topic, channel) + " already exists."}, nil
	}
	outcome, err := p.src.Execute(r, a)
	if e, ok := errors.AsType[*httpapi.Error](err); ok && e.Status == http.StatusBadRequest {
		f := errorPageOf(e)
		return &page{Template: "create", Title: f.Text, Nav: "topics", Status: e.Status, Frozen: true, Data: &draft{f, topic, channel}}, nil
	}
	if err != nil {
		return nil, err
	}
	again := []field{{"action", "create"}, {"topic", topic}, {"channel", channel}}
	return p.finish("Created "+titleOf(topic, channel), outcome, again, back, to), nil
}
