package web

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// deadLettersPage is the data of /dead-letters?topic=, which counts and lists the messages of a
// dead-letter topic and offers to return or delete them.
type deadLettersPage struct {
	clusterinfo.DeadLetterForm
	Topic, ID string
	Channel   string   // the durable channel that is read; may be empty
	Channels  []string // the durable channels of Topic
	Limit     int
	Sizes     []int

	Total     int64
	Groups    []deadLetterGroup
	Messages  []deadLetterRow
	Warnings  []string
	Self      string
	Problem   string   // why the filter or the submitted form was rejected
	Elsewhere []string // the dead-letter topics of Topic, if that holds live messages

	selection backend.DeadLetterSelection
}

type deadLetterGroup struct {
	Source, Reason, Link string
	Count                int64
	Oldest, Newest       int64 // Unix time in seconds
}

type deadLetterRow struct {
	shownMessage
	Origin    *wire.Origin
	Original  time.Time // the original publish time
	Key, Link string
	Busy      bool // in flight or deferred
}

// deadLettersOf reads the page's parameters. An invalid filter or a topic with live messages sets Problem.
func (p *Pages) deadLettersOf(r *http.Request) (*deadLettersPage, error) {
	q := r.URL.Query()
	get := func(name string) string { return strings.TrimSpace(q.Get(name)) }
	d := &deadLettersPage{
		DeadLetterForm: clusterinfo.DeadLetterForm{
			Source: get("source"), Reason: get("reason"), Since: get("since"), Until: get("until"), Contains: q.Get("contains"),
		},
		Topic: get("topic"), ID: get("id"), Channel: get("channel"), Limit: queuedPageSizes[0], Sizes: queuedPageSizes,
		Self: p.deadLettersLink(q),
	}
	if d.ID != "" {
		d.IDs = []string{d.ID}
	}

	var err error
	if text := get("limit"); text != "" {
		if d.Limit, err = strconv.Atoi(text); err != nil || d.Limit < 1 || d.Limit > wire.MaxMessages {
			return nil, backend.ErrInvalidFilter
		}
	}

	v := p.view(r)
	if t := v.Topic(d.Topic); t != nil {
		d.Channels = t.DurableChannels()
		source := v.DeadLetterSource(t, d.Channel)
		if source != nil {
			d.Problem = "The " + source.Error() + "."
			d.Elsewhere = source.Destinations
			return d, nil
		}
	}

	switch {
	case d.Channel != "" && !slices.Contains(d.Channels, d.Channel):
		return nil, backend.ErrInvalidFilter
	case d.Channel == "" && len(d.Channels) > 0:
		d.Channel = d.Channels[0]
		d.Self = p.deadLettersLink(q, "channel", d.Channel)
	}

	d.selection.Topic = d.Topic
	if len(d.Channels) > 1 {
		d.selection.Channel = d.Channel
	}
	if d.selection.Filter, err = d.Parse(p.now()); err != nil {
		d.Problem = "Invalid filter: " + sentence(cutText(300, err.Error()))
	}
	return d, nil
}

func (p *Pages) deadLettersLink(q url.Values, pairs ...any) string {
	return p.base + "/dead-letters?" + changeQuery(q, pairs...).Encode()
}

func (d *deadLettersPage) page() *page {
	return &page{
		Template: "deadletters", Title: "Dead letters in " + d.Topic, Nav: "topics", Frozen: true, Status: refused(d.Problem), Data: d,
	}
}

func (p *Pages) deadLetters(_ http.ResponseWriter, r *http.Request) (*page, error) {
	d, err := p.deadLettersOf(r)
	switch {
	case err != nil:
		return nil, err
	case d.Problem != "":
		return d.page(), nil
	}
	return p.listDeadLetters(r, d)
}

func (p *Pages) listDeadLetters(r *http.Request, d *deadLettersPage) (*page, error) {
	list, err := p.src.DeadLetters(r, d.selection, d.Limit)
	if err != nil {
		return nil, err
	}

	d.Total = list.Groups.Total()
	d.Warnings = list.Warnings
	for _, g := range list.Groups {
		source := clusterinfo.SourceOf(g)
		d.Groups = append(d.Groups, deadLetterGroup{
			Source: source, Reason: g.Reason, Count: g.Count, Oldest: g.Oldest / 1e9, Newest: g.Newest / 1e9,
			Link: p.deadLettersLink(r.URL.Query(), "source", source, "reason", g.Reason),
		})
	}

	for _, m := range list.Messages {
		row := deadLetterRow{
			shownMessage: show(&m.PeekedMessage, d.Topic),
			Origin:       m.Origin, Key: m.Node + " " + m.ID, Busy: m.State != wire.StateWaiting,
		}
		one := backend.QueuedQuery{MessageQuery: clusterinfo.MessageQuery{Topic: d.Topic, Channel: m.Channel}, Node: m.Node}
		row.Link = p.queuedLink(one, "download", m.ID)
		if m.Origin != nil {
			row.Original = time.Unix(0, m.Origin.Timestamp)
		}
		d.Messages = append(d.Messages, row)
	}
	return d.page(), nil
}

// deadLettersAct returns or deletes the checked messages, or with the suffix "-all" those that match the
// filter. The buttons of one message send its key as "redrive" or "delete" instead. All need a confirmation.
func (p *Pages) deadLettersAct(_ http.ResponseWriter, r *http.Request) (*page, error) {
	verb, all := strings.CutSuffix(r.PostForm.Get("action"), "-all")
	messages := r.PostForm["message"]
	for _, button := range []string{"redrive", "delete"} {
		if key := r.PostForm.Get(button); key != "" {
			verb = button
			all = false
			messages = []string{key}
		}
	}
	if verb != "redrive" && verb != "delete" {
		return nil, backend.ErrInvalidAction
	}
	if _, role := auth.UserOf(r); role < auth.Admin {
		pg := p.failure(r, backend.ErrForbidden)
		pg.Data.(*errorPage).Do = "Returning or deleting dead letters requires the role admin in nsqadmin. " +
			"Roles are set with --admin-user and --auth-file."
		return pg, nil
	}

	d, err := p.deadLettersOf(r)
	switch {
	case err != nil:
		return nil, err
	case d.Problem != "":
		return d.page(), nil
	}

	d.selection.Change = true
	change := &backend.DeadLetterAction{DeadLetterSelection: d.selection}
	if !all {
		change.Messages = messages
		if len(change.Messages) == 0 {
			d.Problem = "No message is selected. Nothing was done."
			return p.listDeadLetters(r, d)
		}
	}

	if r.PostForm.Get("confirmed") == "" {
		return p.confirmDeadLetters(r, d, verb, change)
	}
	if all { // the filter's relative times have moved since the confirmation
		counted, err := url.ParseQuery(r.PostForm.Get("counted"))
		if err == nil {
			change.Filter, err = wire.ParseDeadLetterFilter(counted)
		}
		if err != nil || change.Filter.Until.IsZero() {
			return nil, backend.ErrInvalidFilter
		}
	}
	if scope := r.PostForm.Get("scope"); scope != "" {
		if err := json.Unmarshal([]byte(scope), &change.Confirmed); err != nil {
			return nil, backend.ErrInvalidFilter
		}
	}

	outcome, err := p.src.Execute(r, backend.Action{Name: verb + "_dead_letters", Topic: d.Topic, DeadLetters: change})
	if err != nil {
		return nil, err
	}

	text := "Deleted " + format.Count(change.Done.Total(), change.Done.Noun())
	if verb == "redrive" {
		text = "Returned " + format.Count(change.Done.Total(), "dead letter")
	}
	pg := p.finish(text, outcome, nil, d.Self, d.Self)
	if o, failed := pg.Data.(*report); failed && len(outcome.Results) > 0 {
		o.Retry, o.Text = nil, text+". The others may still be in "+d.Topic+"."
		if slices.ContainsFunc(outcome.Results, func(r clusterinfo.Result) bool { return clusterinfo.DeniedMessages(r.Err) }) {
			o.Caveats = append(o.Caveats, clusterinfo.DeadLetterAccess(true)+". This applies to nsqadmin's own address and credentials.")
		}
	}
	return pg, nil
}

// confirmDeadLetters counts the messages of change, and returns the confirmation for them.
func (p *Pages) confirmDeadLetters(r *http.Request, d *deadLettersPage, verb string, change *backend.DeadLetterAction) (*page, error) {
	action := verb
	if change.Messages == nil {
		action += "-all"
	}
	c := &confirmation{To: d.Self, Back: d.Self, Fields: []field{{"action", action}, {"confirmed", "1"}}}
	for _, key := range change.Messages {
		c.Fields = append(c.Fields, field{"message", key})
	}

	list, err := p.src.DeadLetters(r, change.DeadLetterSelection, 0)
	if err != nil {
		return nil, err
	}
	groups := list.Groups
	var unknown clusterinfo.DeadLetterGroups
	if verb == "redrive" {
		groups, unknown = groups.Split(clusterinfo.HasOrigin)
	}
	if unknown != nil {
		c.Warnings = append(c.Warnings, "The origin of "+format.Count(unknown.Total(), "message")+" is unknown. "+
			"To move such messages, run: nsqctl redrive "+wire.NameArguments("--reason=unknown --to=TOPIC --channel=CHANNEL", d.Topic))
	}
	if groups == nil {
		d.Problem = strings.Join(append([]string{"Nothing was done, because no such dead letter was found."}, c.Warnings...), " ")
		return p.listDeadLetters(r, d)
	}

	counted := make(url.Values)
	list.Groups.Counted(change.Filter).AddTo(counted)
	scope, err := json.Marshal(list.Scope)
	if err != nil {
		return nil, err
	}
	c.Fields = append(c.Fields, field{"counted", counted.Encode()}, field{"scope", string(scope)})
	c.Warnings = append(c.Warnings, list.Warnings...)

	what := format.Count(groups.Total(), groups.Noun()) + " of " + d.Topic + "?"
	if verb == "delete" {
		c.Title = "Delete " + what
		c.Button = "Delete"
		c.Danger = true
		c.Effects = []string{"The " + groups.Noun() + "s from " + groups.Sources() + " are permanently removed."}
		warning := groups.DeletionWarning(d.Topic)
		if warning != "" {
			c.Warnings = append(c.Warnings, warning)
		}
	} else {
		c.Title = "Return " + what
		c.Button = "Return"
		c.Effects = []string{
			"Each message returns to its source: " + groups.Sources() + ".",
			"It gets a new ID and publish time, and its attempts start again.",
		}
		c.Warnings = append(c.Warnings, list.Overflows.Warnings()...)
	}
	if list.ConsumerWarning != "" {
		c.Warnings = append(c.Warnings, list.ConsumerWarning)
	}

	return &page{Template: "confirm", Title: c.Title, Nav: "topics", Frozen: true, Data: c}, nil
}
