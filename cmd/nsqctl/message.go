package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
)

func newMessageCommand(p *program) *cobra.Command {
	commands := []*cobra.Command{newMessageListCommand(p), newMessageGetCommand(p)}
	for _, a := range messageActions {
		commands = append(commands, newMessageActionCommand(p, a))
	}
	return group("message", "List, download, delete, prioritize and move queued messages", commands...)
}

// previewBytes is the size of the start of a body that a table shows.
const previewBytes = 48

// A messageRow describes an unfinished message without its body.
type messageRow struct {
	ID        string `json:"id"`
	NSQD      string `json:"nsqd"` // HTTP address
	State     string `json:"state"`
	Attempts  uint16 `json:"attempts"`
	Timestamp int64  `json:"timestamp"`     // publish time, in Unix nanoseconds
	Due       int64  `json:"due,omitempty"` // see wire.Message
	Size      int    `json:"size"`          // of the body, in bytes
	preview   string
}

func newMessageRow(m locatedMessage) messageRow {
	start := m.Body[:min(len(m.Body), previewBytes)]
	preview := string(start)
	if len(start) < m.Size {
		preview += "..."
	}
	return messageRow{m.ID, m.node.Address, m.State, m.Attempts, m.Timestamp, m.Due, m.Size, strings.ToValidUTF8(preview, "\ufffd")}
}

var messageColumns = []render.Column[messageRow]{
	{Name: "ID", Cell: func(m messageRow) render.Cell { return render.Cell{Text: m.ID} }},
	{Name: "NSQD", Cell: func(m messageRow) render.Cell { return render.Cell{Text: m.NSQD} }},
	{Name: "STATE", Cell: func(m messageRow) render.Cell {
		if m.State == wire.StateWaiting {
			return render.Cell{Text: stateQueued}
		}
		return render.Cell{Text: m.State}
	}},
	{Name: "ATTEMPTS", Right: true, Cell: number(func(m messageRow) int64 { return int64(m.Attempts) })},
	{Name: "AGE", Right: true, Cell: func(m messageRow) render.Cell {
		return render.Cell{Text: format.CompactDuration(max(0, time.Since(time.Unix(0, m.Timestamp))))}
	}},
	{Name: "SIZE", Right: true, Cell: func(m messageRow) render.Cell { return render.Cell{Text: format.CompactSize(int64(m.Size))} }},
	{Name: "BODY", Cell: func(m messageRow) render.Cell { return render.Cell{Text: m.preview} }},
}

// hasDueTime reports whether wire.Message.Due is the end of a delay. For an in-flight message, it is the timeout.
func hasDueTime(state string, due int64) bool { return state == wire.StateDeferred && due != 0 }

func dueText(due time.Time) string { return due.UTC().Format(time.RFC3339) }

// dueColumns are added to a table with deferred messages.
var dueColumns = []render.Column[messageRow]{
	{Name: "DUE IN", Right: true, Cell: dueCell(func(due time.Time) string { return format.CompactDuration(time.Until(due)) })},
	{Name: "DUE AT", Minor: true, Cell: dueCell(dueText)},
}

func dueCell(text func(due time.Time) string) func(messageRow) render.Cell {
	return func(m messageRow) render.Cell {
		if !hasDueTime(m.State, m.Due) {
			return render.Cell{Text: "-"}
		}
		return render.Cell{Text: text(time.Unix(0, m.Due))}
	}
}

func (con *console) writeMessages(rows []messageRow) error {
	columns := messageColumns
	if slices.ContainsFunc(rows, func(m messageRow) bool { return hasDueTime(m.State, m.Due) }) {
		beforeSize := len(columns) - 2
		columns = slices.Concat(columns[:beforeSize], dueColumns, columns[beforeSize:])
	}
	return con.write(&render.Page{Value: rows, Text: func(t *render.Writer) { render.Table(t, columns, rows) }})
}

func newMessageListCommand(p *program) *cobra.Command {
	var filter filterFlags
	var most int
	cmd := &cobra.Command{
		Use: "ls TOPIC [CHANNEL]", Short: "List unfinished messages without consuming them",
		Example: examples(
			"nsqctl message ls orders billing --min-attempts=5",
			"nsqctl message ls orders billing --state=deferred -n 1000 -o json",
		),
		Long: "Lists the queued, deferred and in-flight messages of a channel, or the messages\n" +
			"queued in the topic itself. The filters search the whole backlog, including the\n" +
			"part on disk. For whole bodies, use nsqctl message get or nsqctl peek --queued.",
		Args: between(1, "TOPIC", "CHANNEL"), ValidArgsFunction: p.completeChannels,
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.listMessages(cmd.Context(), args[0], strings.Join(args[1:], ""), &filter, most)
		},
	}

	cmd.Flags().IntVarP(&most, "number", "n", 20, "number of messages to list")
	filter.register(cmd)
	return cmd
}

// listMessages runs message ls. An empty channel selects the topic's own queue.
func (p *program) listMessages(ctx context.Context, topic, channel string, filter *filterFlags, most int) error {
	if most < 1 {
		return usageError("", "-n must be at least 1, not %d", most)
	}

	q, err := p.messageQueue(ctx, topic, channel, filter)
	if err != nil {
		return err
	}

	rows := []messageRow{}
	more, incomplete := q.each(ctx, most, func(m locatedMessage) bool {
		rows = append(rows, newMessageRow(m))
		return true
	})
	if err := p.console.writeMessages(rows); err != nil {
		return err
	}
	return p.console.finishListing(q, len(rows), more, incomplete)
}

func newMessageGetCommand(p *program) *cobra.Command {
	var filter filterFlags
	cmd := &cobra.Command{
		Use: "get TOPIC [CHANNEL] ID", Short: "Write the whole body of a message to stdout",
		Example: examples("nsqctl message get orders billing 18f3a2b4c5d6e000 > body.bin"),
		Long: "Writes the exact body of an unfinished message to stdout, without consuming it.\n" +
			"On a terminal, control characters are escaped. -o json prints a JSON object.",
		Args: between(2, "TOPIC", "ID", "ID"), ValidArgsFunction: p.completeChannels,
		RunE: func(cmd *cobra.Command, args []string) error {
			last := len(args) - 1
			return p.getMessage(cmd.Context(), args[0], strings.Join(args[1:last], ""), args[last], &filter)
		},
	}

	filter.registerNSQD(cmd)
	return cmd
}

// getMessage runs message get. An empty channel selects the topic's own queue.
func (p *program) getMessage(ctx context.Context, topic, channel, id string, filter *filterFlags) error {
	ids := []string{id}
	if err := validMessageIDs(ids); err != nil {
		return err
	}
	if o := p.console.output; o == "yaml" || o == "csv" {
		return usageError("use -o json", "%s output is not supported for a message body", strings.ToUpper(o))
	}

	q, err := p.messageQueue(ctx, topic, channel, filter)
	if err != nil {
		return err
	}
	found, err := q.find(ctx, ids)
	if err != nil {
		return err
	}
	return p.console.writeBody(topic, found[0])
}

func (con *console) writeBody(topic string, m locatedMessage) error {
	out := m.Body
	show := &messagePrinter{l: &tailOptions{topic: topic}, json: con.output == "json", terminal: render.IsTerminal(con.stdout)}
	if show.json || show.terminal {
		out = show.render(m.node.TCPAddress(), m.Message)
	}
	if _, err := con.stdout.Write(out); err != nil {
		return fmt.Errorf("write to stdout: %w", err)
	}
	return nil
}

func validMessageIDs(ids []string) error {
	for _, id := range ids {
		if !wire.ValidMessageID(id) {
			return usageError("an ID has 16 lower-case hex digits; see nsqctl message ls", "%q is not a message ID", id)
		}
	}
	return nil
}
