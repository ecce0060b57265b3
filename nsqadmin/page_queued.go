package nsqadmin

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/phrase"
	"nsqraft/internal/wire"
)

// queuedPage is the data of /waiting?topic=&channel=, which lists unfinished messages and
// offers actions on them.
type queuedPage struct {
	Topic, Channel string
	Messages       []queuedRow
	Left           []string // reasons why some messages are not shown
	Depth          int64    // total number of queued messages
}

type queuedRow struct {
	shownMessage
	State status
	When  *queuedMessage
	Key   string // nsqd and id
}

func (p *pages) queued(w http.ResponseWriter, r *http.Request) (*page, error) {
	q := r.URL.Query()
	return p.queuedPage(r, q.Get("topic"), q.Get("channel"))
}

func (p *pages) queuedPage(r *http.Request, topic, channel string) (*page, error) {
	found, left, err := p.src.queuedMessages(r, topic, channel)
	if err != nil {
		return nil, err
	}
	data := &queuedPage{Topic: topic, Channel: channel, Left: left, Depth: queuedCount(p.src.view(), topic, channel)}
	for _, m := range found {
		data.Messages = append(data.Messages, queuedRow{shownMessage: show(&m.peekedMessage, topic), State: stateOf(m), When: m, Key: m.Node + " " + m.ID})
	}
	return &page{Template: "waiting", Title: "Queued messages in " + titleOf(topic, channel), Nav: "topics", Frozen: true, Data: data}, nil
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
	case "deferred":
		return status{neutral, "deferred", "not delivered until its delay expires"}
	case "in_flight":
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
	f := r.PostForm
	d, ok := messageActions[f.Get("action")]
	topic, channel, to := f.Get("topic"), f.Get("channel"), strings.TrimSpace(f.Get("to"))
	if !ok {
		return nil, errInvalidAction
	}
	self := p.base + "/waiting?" + url.Values{"topic": {topic}, "channel": {channel}}.Encode()
	again := func(problem string) (*page, error) {
		pg, err := p.queuedPage(r, topic, channel)
		if err == nil {
			pg.Status = http.StatusUnprocessableEntity
			pg.Data.(*queuedPage).Left = append([]string{problem}, pg.Data.(*queuedPage).Left...)
		}
		return pg, err
	}
	switch keys := f["message"]; {
	case len(keys) == 0:
		return again("No message is selected. Nothing was done.")
	case d.name == "move_messages" && (to == "" || to == topic):
		return again("Enter a different topic as the destination. Nothing was done.")
	case d.name == "move_messages" && !wire.ValidTopic(to):
		return again("Invalid topic name " + strconv.Quote(to) + ": use 1 to 64 letters, digits, dots, dashes and underscores. Nothing was done.")
	}
	if d.name == "delete_messages" && f.Get("confirmed") == "" {
		return p.confirmDeletion(f, self), nil
	}
	results, err := p.src.execute(r, action{name: d.name, topic: topic, channel: channel, messages: f["message"], to: to})
	if err != nil {
		return nil, err
	}
	text := d.done + " " + phrase.Count(len(f["message"]), "message") + " of " + titleOf(topic, channel)
	return p.finish(text, results, nil, p.base+"/waiting", self), nil
}

// confirmDeletion returns the confirmation for deleting the chosen messages.
func (p *pages) confirmDeletion(chosen url.Values, back string) *page {
	keys := chosen["message"]
	c := &confirmation{
		Title: "Delete " + phrase.Count(len(keys), "message") + " of " + titleOf(chosen.Get("topic"), chosen.Get("channel")) + "?", Danger: true,
		Effects: []string{"The " + phrase.Verb(len(keys), "message is", "messages are") + " permanently removed from this channel."},
		Button:  "Delete", To: p.base + "/waiting", Back: back,
		Fields: []field{{"action", "delete"}, {"confirmed", "1"}, {"topic", chosen.Get("topic")}, {"channel", chosen.Get("channel")}},
	}
	for _, key := range keys {
		c.Fields = append(c.Fields, field{"message", key})
	}
	return &page{Template: "confirm", Title: c.Title, Nav: "topics", Frozen: true, Data: c}
}
