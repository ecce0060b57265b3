package main

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/progress"
)

// A topRow is one row of top: a topic, channel, nsqd or consumer. Fields that do not apply to
// its kind are zero.
type topRow struct {
	Topic    string   `json:"topic_name,omitempty"`
	Channel  string   `json:"channel_name,omitempty"`
	Node     string   `json:"node,omitempty"`
	Client   string   `json:"client_id,omitempty"`
	Remote   string   `json:"remote_address,omitempty"`
	State    string   `json:"state"`
	Depth    int64    `json:"depth"` // for a topic or nsqd, includes its channels
	InRate   *float64 `json:"published_per_second" csv:"13"`
	OutRate  *float64 `json:"finished_per_second" csv:"13"` // both rates are null if unknown
	InFlight int64    `json:"in_flight_count"`
	Deferred int64    `json:"deferred_count"`
	Requeued int64    `json:"requeue_count"`
	TimedOut int64    `json:"timeout_count"`
	Ready    int64    `json:"ready_count"`
	Finished int64    `json:"finish_count"`
	Clients  int64    `json:"client_count"`
	Count    int      `json:"count"` // channels of a topic, topics of an nsqd

	Oldest *float64 `json:"oldest_in_flight_seconds" csv:"13"` // of a consumer; null if unknown
}

func (r *topRow) flow(f flow) {
	if f.known {
		r.InRate, r.OutRate = &f.in, &f.out
	}
}

// names returns the row's names, separated by newlines, for filtering and sorting.
func (r *topRow) names() string {
	return strings.Join([]string{r.Topic, r.Channel, r.Node, r.Client, r.Remote}, "\n")
}

// A listing is one of the lists that top shows.
type listing struct {
	name    string
	columns []render.Column[topRow]
	rows    func(ctx context.Context, p *program, v *clusterinfo.View, r *rates) []topRow
}

var listings = []listing{
	{"topics", topColumns("TOPIC", "DEPTH", "PUB/S", "FIN/S", "IN FLIGHT", "DEFERRED", "CHANNELS", "CLIENTS", "STATE"), topTopics},
	{"channels", topColumns("TOPIC", "CHANNEL", "DEPTH", "IN/S", "FIN/S", "IN FLIGHT", "DEFERRED",
		"REQUEUED", "TIMED OUT", "CLIENTS", "STATE"), topChannels},
	{"nsqds", topColumns("NSQD", "DEPTH", "PUB/S", "FIN/S", "IN FLIGHT", "TOPICS", "CLIENTS", "STATE"), topNSQDs},
	{"clients", withMinor(topColumns("TOPIC", "CHANNEL", "CLIENT", "REMOTE", "NSQD", "OLDEST", "FIN/S", "IN FLIGHT", "RDY", "FINISHED",
		"REQUEUED"), "TOPIC", "NSQD", "RDY", "FINISHED", "REQUEUED"), topClients},
}

// topColumns returns the named columns.
func topColumns(names ...string) []render.Column[topRow] {
	var columns []render.Column[topRow]
	for _, name := range names {
		columns = append(columns, topColumn(name))
	}
	return columns
}

// withMinor marks the named columns as minor, and returns columns.
func withMinor(columns []render.Column[topRow], names ...string) []render.Column[topRow] {
	for i := range columns {
		columns[i].Minor = slices.Contains(names, columns[i].Name)
	}
	return columns
}

// sortedBy returns the columns of l for a table that is sorted by column i. A narrow terminal keeps that column.
func (l listing) sortedBy(i int) []render.Column[topRow] {
	columns := slices.Clone(l.columns)
	columns[i].Minor = false
	return columns
}

// ifMeasured returns a cell with the text of v, or a dash if v is nil.
func ifMeasured(v *float64, text func(float64) string) render.Cell {
	if v == nil {
		return render.Cell{Text: "-", Tone: render.Faint}
	}
	return render.Cell{Text: text(*v)}
}

func rateText(perSecond float64) string { return humanize.CommafWithDigits(perSecond, 1) }

func secondsText(seconds float64) string { return format.CompactDuration(progress.Duration(seconds)) }

func topColumn(name string) render.Column[topRow] {
	word := func(f func(topRow) string) render.Column[topRow] {
		return render.Column[topRow]{Name: name,
			Cell:  func(r topRow) render.Cell { return render.Cell{Text: format.OrDash(f(r))} },
			Order: func(a, b topRow) int { return strings.Compare(f(a), f(b)) }}
	}

	amount := func(f func(topRow) int64) render.Column[topRow] {
		return render.Column[topRow]{Name: name, Right: true,
			Cell:  number(f),
			Order: func(a, b topRow) int { return cmp.Compare(f(b), f(a)) }} // descending
	}

	measured := func(text func(float64) string, f func(topRow) *float64) render.Column[topRow] {
		value := func(r topRow) float64 {
			if v := f(r); v != nil {
				return *v
			}
			return -1
		}
		return render.Column[topRow]{Name: name, Right: true,
			Cell:  func(r topRow) render.Cell { return ifMeasured(f(r), text) },
			Order: func(a, b topRow) int { return cmp.Compare(value(b), value(a)) }}
	}

	switch name {
	case "TOPIC":
		return word(func(r topRow) string { return r.Topic })
	case "CHANNEL":
		return word(func(r topRow) string { return r.Channel })
	case "NSQD":
		return word(func(r topRow) string { return r.Node })
	case "CLIENT":
		return word(func(r topRow) string { return r.Client })
	case "REMOTE":
		return word(func(r topRow) string { return r.Remote })
	case "STATE":
		c := word(func(r topRow) string { return r.State })
		c.Cell = func(r topRow) render.Cell {
			switch health.Word(r.State) {
			case health.WordOK, health.WordInactive:
				return stateCell(r.State)
			}
			return daemonState(clusterinfo.State(r.State))
		}
		return c
	case "PUB/S", "IN/S":
		return measured(rateText, func(r topRow) *float64 { return r.InRate })
	case "FIN/S":
		return measured(rateText, func(r topRow) *float64 { return r.OutRate })
	case "OLDEST":
		return measured(secondsText, func(r topRow) *float64 { return r.Oldest })
	case "DEPTH":
		return amount(func(r topRow) int64 { return r.Depth })
	case "IN FLIGHT":
		return amount(func(r topRow) int64 { return r.InFlight })
	case "DEFERRED":
		return amount(func(r topRow) int64 { return r.Deferred })
	case "REQUEUED":
		return amount(func(r topRow) int64 { return r.Requeued })
	case "TIMED OUT":
		return amount(func(r topRow) int64 { return r.TimedOut })
	case "RDY":
		return amount(func(r topRow) int64 { return r.Ready })
	case "FINISHED":
		return amount(func(r topRow) int64 { return r.Finished })
	case "CLIENTS":
		return amount(func(r topRow) int64 { return r.Clients })
	case "CHANNELS", "TOPICS":
		return amount(func(r topRow) int64 { return int64(r.Count) })
	}
	panic("top has no column " + name)
}

func topTopics(_ context.Context, p *program, v *clusterinfo.View, r *rates) []topRow {
	var rows []topRow
	checked := p.health.checker.Check(v).Topics
	for i, t := range v.Topics {
		row := topRow{Topic: t.Name, State: string(checked[i].Word), Depth: t.Depth, InFlight: t.InFlight, Deferred: t.Deferred,
			Requeued: t.Requeued, TimedOut: t.TimedOut, Clients: t.Clients, Count: len(t.Channels), Finished: t.Finished}
		var in, out flow
		for _, n := range t.Nodes {
			in.add(r, queueKey{n.Node.Address, t.Name, ""})
		}
		for _, c := range t.Channels {
			row.Depth += c.Depth
			for _, n := range c.Nodes {
				out.add(r, queueKey{n.Node.Address, t.Name, c.Name})
			}
		}
		row.flow(flow{in.in, out.out, in.known})
		rows = append(rows, row)
	}
	return rows
}

func topChannels(_ context.Context, p *program, v *clusterinfo.View, r *rates) []topRow {
	var rows []topRow
	checked := p.health.checker.Check(v).Topics
	for i, t := range v.Topics {
		for j, c := range t.Channels {
			row := topRow{Topic: t.Name, Channel: c.Name, State: string(checked[i].Channels[j].Word), Depth: c.Depth, InFlight: c.InFlight,
				Deferred: c.Deferred, Requeued: c.Requeued, TimedOut: c.TimedOut, Clients: c.Clients, Finished: c.Finished}
			var f flow
			for _, n := range c.Nodes {
				f.add(r, queueKey{n.Node.Address, t.Name, c.Name})
			}
			row.flow(f)
			rows = append(rows, row)
		}
	}
	return rows
}

func topNSQDs(_ context.Context, _ *program, v *clusterinfo.View, r *rates) []topRow {
	var rows []topRow
	for _, n := range v.Nodes {
		row := topRow{
			Node: n.Address, State: string(n.State),
			Depth: n.Depth, InFlight: n.InFlight, Clients: n.Clients, Finished: n.Finished,
		}

		var in, out flow
		if n.Stats != nil {
			in.known = !n.Stale()
			row.Count = len(n.Stats.Topics)
			for _, t := range n.Stats.Topics {
				in.add(r, queueKey{n.Address, t.Name, ""})
				for _, c := range t.Channels {
					out.add(r, queueKey{n.Address, t.Name, c.Name})
					row.Deferred += c.DeferredCount
					row.Requeued += c.RequeueCount
					row.TimedOut += c.TimeoutCount
				}
			}
		}

		row.flow(flow{in.in, out.out, in.known})
		rows = append(rows, row)
	}
	return rows
}

func topClients(ctx context.Context, p *program, v *clusterinfo.View, _ *rates) []topRow {
	var rows []topRow
	for _, c := range p.daemons.clients(ctx, v.Nodes, clusterinfo.StatsFilter{Clients: true}) {
		rows = append(rows, c.topRow())
	}
	return rows
}

func (c clientRow) topRow() topRow {
	return topRow{Topic: c.Topic, Channel: c.Channel, Node: c.Node, Client: c.Client, Remote: c.Remote, State: "ok",
		Ready: c.Ready, InFlight: c.InFlight, Finished: c.Finished, Requeued: c.Requeued, OutRate: c.FinishRate, Oldest: c.Oldest}
}

// arrange returns the rows that satisfy keep, sorted by the column by and then by name.
func arrange(rows []topRow, by render.Column[topRow], reverse bool, keep func(*topRow) bool) []topRow {
	kept := []topRow{}
	for i := range rows {
		if keep(&rows[i]) {
			kept = append(kept, rows[i])
		}
	}
	slices.SortFunc(kept, func(a, b topRow) int {
		order := by.Order(a, b)
		if reverse {
			order = -order
		}
		return cmp.Or(order, strings.Compare(a.names(), b.names()))
	})
	return kept
}
