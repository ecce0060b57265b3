package web

import (
	"cmp"
	"context"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
)

// A publisherRow is a clusterinfo.Publisher. Without a client, its ClientStats are zero.
type publisherRow struct {
	clientRow
	Published int64
	PerSecond float64 // NaN: unknown
}

var publisherColumns = []column[publisherRow]{
	{Key: "client", Title: "Publisher", compare: func(a, b publisherRow) int { return strings.Compare(a.Name, b.Name) }},
	{Key: "agent", Title: "User agent", Minor: true,
		compare: func(a, b publisherRow) int { return strings.Compare(a.UserAgent, b.UserAgent) }},
	{Key: "nsqd", Title: "nsqd", compare: func(a, b publisherRow) int { return strings.Compare(a.NSQD, b.NSQD) }},
	{Key: "rate", Title: "Rate/s", Number: true, Help: "messages per second since the previous refresh",
		compare: func(a, b publisherRow) int { return byFloat(a.PerSecond, b.PerSecond) }},
	{Key: "messages", Title: "Messages", Number: true, Help: "published to this topic over the connection",
		compare: func(a, b publisherRow) int { return cmp.Compare(a.Published, b.Published) }},
	{Key: "connected", Title: "Connected", Number: true,
		compare: func(a, b publisherRow) int { return cmp.Compare(b.ConnectTime, a.ConnectTime) }},
}

// publishers returns the publishers of a topic, and the nsqds that did not respond within clientsWait.
func (p *Pages) publishers(ctx context.Context, topic string) (rows []publisherRow, missing []string) {
	ctx, cancel := context.WithTimeout(ctx, clientsWait)
	defer cancel()
	publishers, missing := p.src.Publishers(ctx, topic)
	for _, one := range publishers {
		row := clientRow{ClientStats: new(clusterinfo.ClientStats), NSQD: one.NSQD, Name: clusterinfo.UnattributedPublishers}
		if one.Client != nil {
			row = newClientRow(one.Client, topic, "", one.NSQD)
		}
		rows = append(rows, publisherRow{row, one.Messages, one.PerSecond})
	}
	return rows, missing
}
