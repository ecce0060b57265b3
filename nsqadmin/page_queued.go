package nsqadmin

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
	State    status
	When     *queuedMessage
	Key      string // nsqd and id
	Download string
	InFlight bool
	Selected bool
}

// parseQueuedQuery reads the parameters that queuedLink writes.
func parseQueuedQuery(params url.Values) (q queuedQuery, err error) {
	q.Topic, q.Channel, q.Cursor, q.Limit = params.Get("topic"), params.Get("channel"), params.Get("cursor"), queuedPageSizes[0]
	q.node, q.from = params.Get("node"), params.Get("from")
	if q.Filter, err = wire.ParseMessageFilter(params); err != nil {
		return q, errInvalidFilter
	}
	if text := params.Get("limit"); text != "" {
		if q.Limit, err = strconv.Atoi(text); err != nil || q.Limit < 1 || q.Limit > wire.MaxMessages {
			return q, errInvalidFilter
		}
	}
	return q, nil
}

// queuedLink returns the path of the page that q selects, with the name-value pairs added.
func (p *pages) queuedLink(q queuedQuery, pairs ...any) string {
	params := changeQuery(nil, append(pairs, "topic", q.Topic, "channel", q.Channel, "node", q.node, "from", q.from, "cursor", q.Cursor)...)
	q.Filter.AddTo(params)
	if q.Limit != 0 && q.Limit != queuedPageSizes[0] {
		params.Set("limit", strconv.Itoa(q.Limit))
	}
	return p.base + "/waiting?" + params.Encode()
}

func (p *pages) queued(w http.ResponseWriter, r *http.Request) (*page, error) {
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
func (p *pages) downloadQueued(w http.ResponseWriter, r *http.Request, q queuedQuery, id string) error {
	if q.node == "" || !wire.ValidMessageID(id) {
		return errInvalidFilter
	}
	body, err := p.src.queuedBody(r, q, id)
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

func (p *pages) listQueued(r *http.Request, q queuedQuery) (*queuedPage, error) {
	list, err := p.src.queuedMessages(r, q)
	if err != nil {
		return nil, err
	}
	v := p.src.view()
	data := &queuedPage{
		MessageQuery: q.MessageQuery, Node: q.node, Sizes: queuedPageSizes, Filtered: q.Filter != wire.MessageFilter{} || q.node != "",
		Left: list.left, Depth: queuedCount(v, q.Topic, q.Channel), Self: p.queuedLink(q),
	}
	if t := v.Topic(q.Topic); t != nil {
		for _, on := range t.Nodes {
			data.Nodes = append(data.Nodes, on.Node.Address)
		}
		for _, c := range t.Receivers() {
			data.Channels = append(data.Channels, c.Name)
		}
	}
	if list.next != nil {
		data.Next = p.queuedLink(*list.next)
	}
	if q.from != "" {
		q.from, q.Cursor = "", ""
		data.First = p.queuedLink(q)
	}
	for _, m := range list.messages {
		one := queuedQuery{MessageQuery: clusterinfo.MessageQuery{Topic: q.Topic, Channel: q.Channel}, node: m.Node}
		row := queuedRow{
			shownMessage: show(&m.peekedMessage, q.Topic), State: stateOf(m), When: m, Key: m.Node + " " + m.ID,
			Download: p.queuedLink(one, "download", m.ID), InFlight: m.State == wire.StateInFlight,
		}
		data.Messages, data.InFlight = append(data.Messages, row), data.InFlight || row.InFlight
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

func stateOf(m *queuedMessage) status {
	switch m.State {
	case wire.StateDeferred:
		return status{neutral, "deferred", "not delivered until its delay expires"}
	case wire.StateInFlight:
		return status{notice, "in flight", "delivered to a consumer and not yet finished"}
	}
	return status{good, "queued", "ready for delivery to a consumer"}
}

// messageActions lists the actions on queued messages, keyed by button name.
var messageActions = map[string]struct{ done, name string }{
	"delete": {"Deleted", "delete_messages"},
	"hurry":  {"Prioritized", "hurry_messages"},
	"move":   {"Moved", "move_messages"},
}

func (p *pages) queuedAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	verb := r.PostForm.Get("action")
	d, ok := messageActions[verb]
	if !ok {
		return nil, errInvalidAction
	}
	q, err := parseQueuedQuery(r.Form)
	if err != nil {
		return nil, err
	}
	a := action{name: d.name, topic: q.Topic, channel: q.Channel, messages: r.PostForm["message"]}
	if verb == "move" {
		a.to = strings.TrimSpace(r.PostForm.Get("to"))
	}
	if problem := selectionProblem(verb, a); problem != "" {
		return p.rejectSelection(r, q, a, problem)
	}
	self := p.queuedLink(q)
	if verb != "hurry" && r.PostForm.Get("confirmed") == "" {
		return p.confirmSelection(verb, a, self), nil
	}
	results, err := p.src.execute(r, a)
	if err != nil {
		return nil, err
	}
	pg := p.finish(d.done+" "+selectionTitle(a), results, nil, self, self)
	if outcome, failed := pg.Data.(*report); failed {
		outcome.Retry = nil
		if outcome.Failed > outcome.Unknown { // an nsqd may have changed some of its messages; its row says how many
			outcome.Text = "Not all messages were changed."
		}
	}
	return pg, nil
}

// selectionProblem returns what is wrong with the submitted form, or "".
func selectionProblem(verb string, a action) string {
	switch {
	case len(a.messages) == 0:
		return "No message is selected."
	case verb == "move" && (a.to == "" || a.to == a.topic):
		return "Enter a different topic as the destination."
	case verb == "move" && !wire.ValidTopic(a.to):
		return "Invalid topic name " + strconv.Quote(a.to) + ": use 1 to 64 letters, digits, dots, dashes and underscores."
	}
	return ""
}

// rejectSelection shows the list again with the problem, and keeps the user's input.
func (p *pages) rejectSelection(r *http.Request, q queuedQuery, a action, problem string) (*page, error) {
	data, err := p.listQueued(r, q)
	if err != nil {
		return nil, err
	}
	data.Problem, data.To = problem+" Nothing was done.", a.to
	for i := range data.Messages {
		data.Messages[i].Selected = slices.Contains(a.messages, data.Messages[i].Key)
	}
	pg := data.page()
	pg.Status = http.StatusUnprocessableEntity
	return pg, nil
}

// selectionTitle names the messages of a, and their destination if it has one.
func selectionTitle(a action) string {
	title := format.Count(len(a.messages), "message") + " of " + titleOf(a.topic, a.channel)
	if a.to != "" {
		title += " to topic " + a.to
	}
	return title
}

// confirmSelection returns the confirmation for deleting or moving the messages of a.
func (p *pages) confirmSelection(verb string, a action, self string) *page {
	subject := "The " + format.Verb(len(a.messages), "message is", "messages are")
	c := &confirmation{
		Title: "Delete " + selectionTitle(a) + "?", Button: "Delete", Danger: true, To: self, Back: self,
		Effects: []string{subject + " permanently removed from this channel."},
		Fields:  []field{{"action", verb}, {"confirmed", "1"}, {"topic", a.topic}, {"channel", a.channel}},
	}
	if verb == "move" {
		v := p.src.view()
		c.Title, c.Button, c.Danger, c.Beware = "Move "+selectionTitle(a)+"?", "Move", false, v.MoveWarnings(a.to)
		c.Effects = []string{
			subject + " published to topic " + a.to + " on the same nsqd, and removed from this channel.",
			"A moved message gets a new ID and publish time. Its attempt count and deferral are reset.",
		}
		c.Fields = append(c.Fields, field{"to", a.to})
		if v.Topic(a.to) == nil {
			c.Button = "Create topic and move"
		}
	}
	for _, key := range a.messages {
		c.Fields = append(c.Fields, field{"message", key})
	}
	return &page{Template: "confirm", Title: c.Title, Nav: "topics", Frozen: true, Data: c}
}
