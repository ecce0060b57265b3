package main

import (
	"context"
	"errors"
	"fmt"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

// peekQueued prints queued messages with their whole bodies, without consuming them. It reads
// channel, or the topic itself if channel is empty.
func (p *program) peekQueued(ctx context.Context, l *tailOptions, channel string, filter *filterFlags) error {
	q, err := p.messageQueue(ctx, l.topic, channel, filter)
	if err != nil {
		return err
	}
	q.query.WholeBodies = true

	show := &messagePrinter{
		l: l, json: p.console.output == "json", terminal: render.IsTerminal(p.console.stdout),
		text: &render.Writer{Coloured: p.console.coloured()}, out: p.console.stdout, end: func() {},
	}
	var omitted error
	more, incomplete := q.each(ctx, l.most, func(m locatedMessage) bool {
		if len(m.Body) != m.Size {
			omitted = errors.Join(omitted, fmt.Errorf("read message %s: nsqd %s did not return its whole body", m.ID, m.node.Address))
			return true
		}
		show.print(m.node.TCPAddress(), m.Message)
		return show.err == nil
	})

	shown, err := show.result()
	if err != nil {
		return fmt.Errorf("write to stdout: %w", err)
	}
	return p.console.finishListing(q, shown, more && show.err == nil, errors.Join(incomplete, omitted))
}

// noteBacklog prints the commands that show the queued messages of t and of its channels.
func (con *console) noteBacklog(t *clusterinfo.Topic) {
	if t.Depth > 0 {
		con.note("waiting for new messages; to show the %s queued in the topic, run: nsqctl peek %s",
			format.Count(t.Depth, "message"), wire.NameArguments("--queued", t.Name))
	}
	for _, c := range t.Channels {
		if n := c.Unfinished(); n > 0 {
			con.note("waiting for new messages; to show the %s in channel %s, run: nsqctl peek %s",
				format.Count(n, "message"), c.Name, wire.NameArguments("", t.Name, c.Name))
		}
	}
}
