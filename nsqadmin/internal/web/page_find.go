package web

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/nsqadmin/internal/backend"
)

// foundShown is the number of results of each kind in a combined search.
const foundShown = 20

// findPage is the data of /find?q=, which searches topics, channels, nsqds and consumers
// together. With &kind=, it lists all results of one kind.
type findPage struct {
	Filter, Invalid string
	Sections        []found
	Missing         []string // nsqds whose consumers are not known
	Nothing         bool
}

// found holds the search results of one kind.
type found struct {
	Kind, Title string
	Total       int
	Rows        []foundRow
	Pages       []pageLink // pagination within the kind; empty: there is only one page
}

type foundRow struct {
	Path  []string
	Name  string
	Where string
	State backend.Status
	Facts string
}

func (p *Pages) search(w http.ResponseWriter, r *http.Request) (*page, error) {
	q := r.URL.Query()
	data := &findPage{Filter: cutText(200, q.Get("q"))}
	match, err := matcher(data.Filter)
	if err != nil {
		data.Invalid = err.Error()
		match = func(string) bool { return false }
	}

	v := p.src.View()
	verdict := p.src.Verdict(v)
	consumers, missing := p.consumers(r, "", "", "")
	data.Missing = missing
	all := []found{
		{Kind: "topics", Title: "Topics", Rows: foundTopics(verdict, match)},
		{Kind: "channels", Title: "Channels", Rows: foundChannels(verdict, match)},
		{Kind: "nsqds", Title: "nsqds", Rows: foundNSQDs(v, match)},
		{Kind: "consumers", Title: "Consumers", Rows: foundConsumers(consumers, match)},
	}

	only := q.Get("kind")
	for _, s := range all {
		s.Total = len(s.Rows)
		switch {
		case only == s.Kind:
			s.Rows, s.Pages = onPage(s.Rows, rowsPerPage, q.Get("page"))
		case only != "" || s.Total == 0:
			continue
		default:
			s.Rows = s.Rows[:min(s.Total, foundShown)]
		}
		data.Sections = append(data.Sections, s)
	}

	data.Nothing = len(data.Sections) == 0
	return &page{Template: "find", Title: "Find", Nav: "find", Data: data}, nil
}

func foundTopics(w *backend.Verdict, match func(string) bool) (rows []foundRow) {
	for i := range w.Topics {
		if t := &w.Topics[i]; match(t.Name) {
			rows = append(rows, foundRow{Path: []string{"topics", t.Name}, Name: t.Name, State: topicStatus(t),
				Facts: fmt.Sprintf("%s, %s queued", format.Count(len(t.Channels), "channel"), format.Count(t.Total(), "message"))})
		}
	}
	return rows
}

func foundChannels(w *backend.Verdict, match func(string) bool) (rows []foundRow) {
	for i := range w.Topics {
		t := &w.Topics[i]
		for j, c := range t.Channels {
			if match(c.Name) {
				rows = append(rows, foundRow{Path: []string{"topics", t.Name, c.Name}, Name: c.Name,
					Where: "topic " + t.Name, State: t.ChannelHealth[j].Status,
					Facts: fmt.Sprintf("%s, %s queued", format.Count(c.Clients, "consumer"), format.Count(c.Depth, "message"))})
			}
		}
	}
	return rows
}

func foundNSQDs(v *clusterinfo.View, match func(string) bool) (rows []foundRow) {
	for _, n := range v.Nodes {
		if match(n.Address) || match(n.Hostname) || match(n.TCPAddress()) {
			rows = append(rows, foundRow{Path: []string{"nodes", n.Address}, Name: n.Address,
				Where: n.Hostname, State: backend.StatusOf(health.NSQDState(n, v.At)),
				Facts: fmt.Sprintf("%s, %s queued", format.Count(n.Clients, "consumer"), format.Count(n.Depth, "message"))})
		}
	}
	return rows
}

func foundConsumers(consumers []clientRow, match func(string) bool) (rows []foundRow) {
	slices.SortStableFunc(consumers, func(a, b clientRow) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Topic, b.Topic))
	})
	for _, c := range consumers {
		if match(c.Hostname) || match(c.RemoteAddress) || match(c.UserAgent) || match(c.ClientID) {
			rows = append(rows, foundRow{Path: []string{"topics", c.Topic, c.Channel}, Name: c.Name,
				Where: c.Topic + " / " + c.Channel + " on " + c.NSQD,
				State: consumerState(c),
				Facts: fmt.Sprintf("RDY %d, %d in flight, %s finished, %s requeued",
					c.ReadyCount, c.InFlightCount, format.Integer(c.FinishCount), format.Integer(c.RequeueCount))})
		}
	}
	return rows
}

func consumerState(c clientRow) backend.Status {
	if c.ReadyCount == 0 {
		return backend.Status{Level: backend.Caution, Word: "not ready", Why: "the consumer is not accepting messages (RDY 0)"}
	}
	return backend.Status{Level: backend.Good, Word: "ready", Why: ""}
}

// All returns the query string that lists all results of a kind.
func (d *findPage) All(kind string) string {
	return "?" + url.Values{"q": {d.Filter}, "kind": {kind}}.Encode()
}
