package web

import (
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqadmin/internal/backend"
)

// queuedPageSizes are the page sizes that the form offers. The first is the default.
var queuedPageSizes = []int{25, 100, wire.MaxMessages}

// queuedPage is the data of /waiting?topic=&channel=, which lists unfinished messages and
// offers actions on them.
type queuedPage struct {
	clusterinfo.MessageQuery
	Node     string   // the only nsqd listed; "": all
	Nodes    []string // the nsqds that have the topic
	Sizes    []int
	Filtered bool

	Messages []queuedRow
	Left     []string // reasons why some messages are not shown
	Depth    int64    // total number of queued messages
	InFlight bool     // a listed message is in flight
	Channels []string // of the topic

	Self, First, Next string // links; First and Next are "" if there is no such page
	Problem, To       string // why the submitted form was rejected, and its destination topic
}

type queuedRow struct {
	shownMessage
	State    backend.Status
	When     *backend.QueuedMessage
	Key      string // nsqd and id
	Download string
	InFlight bool
	Selected bool
}

// parseQueuedQuery reads the parameters that queuedLink writes.
func parseQueuedQuery(params url.Values) (q backend.QueuedQuery, err error) {
	q.Topic = params.Get("topic")
	q.Channel = params.Get("channel")
	q.Cursor = params.Get("cursor")
	q.Limit = queuedPageSizes[0]
	q.Node, q.From = params.Get("node"), params.Get("from")
	if q.Filter, err = wire.ParseMessageFilter(params); err != nil {
		return q, backend.ErrInvalidFilter
	}
	if text := params.Get("limit"); text != "" {
		if q.Limit, err = strconv.Atoi(text); err != nil || q.Limit < 1 || q.Limit > wire.MaxMessages {
			return q, backend.ErrInvalidFilter
		}
	}
	return q, nil
}

// queuedLink returns the path of the page that q selects, with the name-value pairs added.
func (p *Pages) queuedLink(q backend.QueuedQuery, pairs ...any) string {
	params := changeQuery(nil, append(pairs, "topic", q.Topic, "channel", q.Channel, "node", q.Node, "from", q.From, "cursor", q.Cursor)...)
	q.Filter.AddTo(params)
	if q.Limit != 0 && q.Limit != queuedPageSizes[0] {
		params.Set("limit", strconv.Itoa(q.Limit))
	}
	return p.base + "/waiting?" + params.Encode()
}

func (p *Pages) queued(w http.ResponseWriter, r *http.Request) (*page, error) {
	params := r.URL.Query()
	q, err := parseQueuedQuery(params)
	if err != nil {
		return nil, err
	}
	if params.Has("download") {
		return nil, p.downloadQueued(w, r, q, params.Get("download"))
	}
	data, err := p.listQueued(r, q)
	if err != nil {
		return nil, err
	}
	return data.page(), nil
}

// downloadQueued sends the whole body of a message as a file.
func (p *Pages) downloadQueued(w http.ResponseWriter, r *http.Request, q backend.QueuedQuery, id string) error {
	if q.Node == "" || !wire.ValidMessageID(id) {
		return backend.ErrInvalidFilter
	}
	body, err := p.src.QueuedBody(r, q, id)
	if err != nil {
		return err
	}
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": q.Topic + "-" + id + ".bin"}))
	h.Set("Content-Length", strconv.Itoa(len(body)))
	h.Set("Cache-Control", "no-store")
	w.Write(body) // an error means that the client has gone
	return errSent
}

func (p *Pages) listQueued(r *http.Request, q backend.QueuedQuery) (*queuedPage, error) {
	list, err := p.src.QueuedMessages(r, q)
	if err != nil {
		return nil, err
	}

	v := p.src.View()
	data := &queuedPage{
		MessageQuery: q.MessageQuery, Node: q.Node, Sizes: queuedPageSizes, Filtered: q.Filter != wire.MessageFilter{} || q.Node != "",
		Left: list.Warnings, Depth: queuedCount(v, q.Topic, q.Channel), Self: p.queuedLink(q),
	}
	if t := v.Topic(q.Topic); t != nil {
		for _, on := range t.Nodes {
			data.Nodes = append(data.Nodes, on.Node.Address)
		}
		for _, c := range t.Receivers() {
			data.Channels = append(data.Channels, c.Name)
		}
	}

	if list.Next != nil {
		data.Next = p.queuedLink(*list.Next)
	}
	if q.From != "" {
		q.From, q.Cursor = "", ""
		data.First = p.queuedLink(q)
	}

	for _, m := range list.Messages {
		one := backend.QueuedQuery{MessageQuery: clusterinfo.MessageQuery{Topic: q.Topic, Channel: q.Channel}, Node: m.Node}
		row := queuedRow{
			shownMessage: show(&m.PeekedMessage, q.Topic), State: stateOf(m), When: m, Key: m.Node + " " + m.ID,
			Download: p.queuedLink(one, "download", m.ID), InFlight: m.State == wire.StateInFlight,
		}
		data.Messages = append(data.Messages, row)
		data.InFlight = data.InFlight || row.InFlight
	}
	return data, nil
}

func (d *queuedPage) page() *page {
	return &page{Template: "waiting", Title: "Queued messages in " + titleOf(d.Topic, d.Channel), Nav: "topics", Frozen: true, Data: d}
}

func queuedCount(v *clusterinfo.View, topic, channel string) int64 {
	t := v.Topic(topic)
	if t == nil || channel == "" {
		if t == nil {
			return 0
		}
		return t.Depth
	}
	if c := t.Channel(channel); c != nil {
		return c.Depth
	}
	return 0
}

func stateOf(m *backend.QueuedMessage) backend.Status {
	switch m.State {
	case wire.StateDeferred:
		return backend.Status{Level: backend.Neutral, Word: "deferred", Why: "not delivered until its delay expires"}
	case wire.StateInFlight:
		return backend.Status{Level: backend.Notice, Word: "in flight", Why: "delivered to a consumer and not yet finished"}
	}
	return backend.Status{Level: backend.Good, Word: "queued", Why: "ready for delivery to a consumer"}
}

// messageActions lists the actions on queued messages, keyed by button name.
var messageActions = map[string]struct{ done, name string }{
	"delete": {"Deleted", "delete_messages"},
	"hurry":  {"Prioritized", "hurry_messages"},
	"move":   {"Moved", "move_messages"},
}

func (p *Pages) queuedAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	verb := r.PostForm.Get("action")
	d, ok := messageActions[verb]
	if !ok {
		return nil, backend.ErrInvalidAction
	}
	q, err := parseQueuedQuery(r.Form)
	if err != nil {
		return nil, err
	}

	a := backend.Action{Name: d.name, Topic: q.Topic, Channel: q.Channel, Messages: r.PostForm["message"]}
	if verb == "move" {
		a.To = strings.TrimSpace(r.PostForm.Get("to"))
	}
	if problem := selectionProblem(verb, a); problem != "" {
		return p.rejectSelection(r, q, a, problem)
	}

	self := p.queuedLink(q)
	if verb != "hurry" && r.PostForm.Get("confirmed") == "" {
		return p.confirmSelection(verb, a, self), nil
	}

	outcome, err := p.src.Execute(r, a)
	if err != nil {
		return nil, err
	}

	pg := p.finish(d.done+" "+selectionTitle(a), outcome, nil, self, self)
	if outcome, failed := pg.Data.(*report); failed {
		outcome.Retry = nil
		if outcome.Failed > outcome.Unknown { // an nsqd may have changed some of its messages; its row says how many
			outcome.Text = "Not all messages were changed."
		}
	}
	return pg, nil
}

// selectionProblem returns what is wrong with the submitted form, or "".
func selectionProblem(verb string, a backend.Action) string {
	switch {
	case len(a.Messages) == 0:
		return "No message is selected."
	case verb == "move" && (a.To == "" || a.To == a.Topic):
		return "Enter a different topic as the destination."
	case verb == "move" && !wire.ValidTopic(a.To):
		return "Invalid topic name " + strconv.Quote(a.To) + ": use 1 to 64 letters, digits, dots, dashes and underscores."
	}
	return ""
}

// rejectSelection shows the list again with the problem, and keeps the user's input.
func (p *Pages) rejectSelection(r *http.Request, q backend.QueuedQuery, a backend.Action, problem string) (*page, error) {
	data, err := p.listQueued(r, q)
	if err != nil {
		return nil, err
	}
	data.Problem = problem + " Nothing was done."
	data.To = a.To
	for i := range data.Messages {
		data.Messages[i].Selected = slices.Contains(a.Messages, data.Messages[i].Key)
	}
	pg := data.page()
	pg.Status = http.StatusUnprocessableEntity
	return pg, nil
}

// selectionTitle names the messages of a, and their destination if it has one.
func selectionTitle(a backend.Action) string {
	title := format.Count(len(a.Messages), "message") + " of " + titleOf(a.Topic, a.Channel)
	if a.To != "" {
		title += " to topic " + a.To
	}
	return title
}

// confirmSelection returns the confirmation for deleting or moving the messages of a.
func (p *Pages) confirmSelection(verb string, a backend.Action, self string) *page {
	subject := "The " + format.Verb(len(a.Messages), "message is", "messages are")
	c := &confirmation{
		Title: "Delete " + selectionTitle(a) + "?", Button: "Delete", Danger: true, To: self, Back: self,
		Effects: []string{subject + " permanently removed from this channel."},
		Fields:  []field{{"action", verb}, {"confirmed", "1"}, {"topic", a.Topic}, {"channel", a.Channel}},
	}
	if verb == "move" {
		v := p.src.View()
		c.Title = "Move " + selectionTitle(a) + "?"
		c.Button = "Move"
		c.Danger = false
		c.Warnings = v.MoveWarnings(a.To)
		c.Effects = []string{
			subject + " published to topic " + a.To + " on the same nsqd, and removed from this channel.",
			"A moved message gets a new ID and publish time. Its attempt count and deferral are reset.",
		}
		c.Fields = append(c.Fields, field{"to", a.To})
		if v.Topic(a.To) == nil {
			c.Button = "Create topic and move"
		}
	}
	for _, key := range a.Messages {
		c.Fields = append(c.Fields, field{"message", key})
	}
	return &page{Template: "confirm", Title: c.Title, Nav: "topics", Frozen: true, Data: c}
}
