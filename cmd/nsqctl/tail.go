package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/nsqio/go-nsq"
	"github.com/spf13/cobra"

	"nsqraft/cmd/internal/consume"
	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/escape"
	"nsqraft/internal/version"
)

const tailHelp = "The command subscribes with an ephemeral channel, so other channels are not\n" +
	"affected. It shows only new messages, not those already queued in other\n" +
	"channels.\n\n" +
	"A topic without channels keeps its backlog for the first channel. The command\n" +
	"shows that backlog, and consumes it only with --force. An upstream nsqd cannot\n" +
	"show it without giving it away, so the command then fails without --force."

// displayChannelsSince is the first release whose nsqd recognizes a wire.DisplayChannel.
const displayChannelsSince = "0.13.0"

// A tailOptions holds the flags and arguments of tail and peek.
type tailOptions struct {
	topic  string
	most   int           // messages to show; 0 is unlimited
	during time.Duration // time limit; 0 runs until interrupted
	head   bool          // print a header line before each message
	force  bool          // consume the backlog of a topic without channels

	noteBacklog bool // report the queued messages, which a subscription does not show
}

func newTailCommand(p *program) *cobra.Command {
	var l tailOptions
	cmd := &cobra.Command{
		Use: "tail TOPIC", Short: "Print messages as they are published",
		Example: examples("nsqctl tail orders", "nsqctl tail orders -n 5 -o json"),
		Long: "Prints message bodies as they are published, until interrupted. -o wide adds a\n" +
			"header line before each message, and -o json prints each as a JSON object.\n\n" + tailHelp,
		Args: exactly("TOPIC"), ValidArgsFunction: p.completeTopics,
		RunE: func(cmd *cobra.Command, args []string) error {
			l.topic = args[0]
			l.head = p.console.output == "wide"
			return p.tail(cmd.Context(), &l)
		},
	}
	cmd.Flags().IntVarP(&l.most, "number", "n", 0, "exit after this many messages (default: no limit)")
	cmd.Flags().BoolVar(&l.force, "force", false, "consume the backlog of a topic that has no channel")
	return cmd
}

func newPeekCommand(p *program) *cobra.Command {
	var l tailOptions
	var filter filterFlags
	queued := false
	channel := ""
	cmd := &cobra.Command{
		Use: "peek TOPIC [CHANNEL]", Short: "Show a sample of a topic's new or queued messages",
		Example: examples("nsqctl peek orders", "nsqctl peek orders billing -n 3"),
		Long: "Shows the next few messages of a topic, each with a header line.\n\n" + tailHelp +
			"\n\nWith CHANNEL, --queued or a filter, the command shows queued messages instead,\n" +
			"with their whole bodies, and does not consume them. It reads them from CHANNEL,\n" +
			"or else from the topic itself. See also nsqctl message.",
		Args: exactly("TOPIC"), ValidArgsFunction: p.completeTopics,
		RunE: func(cmd *cobra.Command, args []string) error {
			if l.most < 1 {
				return usageError("", "-n must be at least 1, not %d", l.most)
			}
			l.topic = args[0]
			l.head = true
			l.noteBacklog = true
			if queued || channel != "" || filter.given() {
				return p.peekQueued(cmd.Context(), &l, channel, &filter)
			}
			return p.tail(cmd.Context(), &l)
		},
	}

	cmd.Flags().IntVarP(&l.most, "number", "n", 10, "number of messages to show")
	cmd.Flags().BoolVar(&queued, "queued", false, "show queued messages instead of new ones")
	cmd.Flags().StringVar(&channel, "channel", "",
		"show the messages queued in this `channel`; implies --queued (default: the topic itself)")
	filter.register(cmd)
	cmd.Flags().DurationVar(&l.during, "for", 10*time.Second, "how long to wait for new messages; 0 means no time limit")
	cmd.Flags().BoolVar(&l.force, "force", false, "consume the backlog of a topic that has no channel")
	return cmd
}

// tail subscribes to the topic with an ephemeral channel and prints messages, as configured by
// l.
func (p *program) tail(ctx context.Context, l *tailOptions) error {
	switch {
	case !wire.ValidTopic(l.topic):
		return invalidName("topic", l.topic)
	case l.most < 0 || l.during < 0:
		return usageError("", "--number and --for must not be negative")
	case p.console.output == "yaml" || p.console.output == "csv":
		return usageError("use -o json", "%s output is not supported for a stream of messages", strings.ToUpper(p.console.output))
	}

	lookupds, err := p.prepareTail(ctx, l)
	if err != nil {
		return err
	}

	ctx, deny := context.WithCancelCause(ctx)
	defer deny(nil)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if l.during > 0 {
		ctx, cancel = context.WithTimeout(ctx, l.during)
		defer cancel()
	}

	options := consume.NewOptions("nsqctl", log.New(io.Discard, "", 0))
	options.Lookupds = lookupds
	options.Asker = p.daemons.client
	options.Config.TlsConfig = p.daemons.credentials.TLS
	options.Config.TlsV1 = p.daemons.credentials.TLS != nil // use TLS if the nsqd supports it
	options.Config.MaxInFlight = 200
	options.Config.DialTimeout = min(p.daemons.limit(options.Config.DialTimeout), consume.MaxDialTimeout)
	options.Config.WriteTimeout = p.daemons.limit(options.Config.WriteTimeout)
	options.Denied = deny

	// Use a unique channel: two commands that shared one would each see half of the messages.
	channel := fmt.Sprintf("nsqctl-%08x#ephemeral", rand.Uint32())
	if l.force {
		channel = "forced-" + channel // not a wire.DisplayChannel
	}
	show := &messagePrinter{
		l: l, json: p.console.output == "json", terminal: render.IsTerminal(p.console.stdout),
		text: &render.Writer{Coloured: p.console.coloured()}, out: p.console.stdout, end: cancel,
	}
	consumer, err := options.Start(l.topic, channel, show, 1)
	if err != nil {
		return fmt.Errorf("consume %s: %w", l.topic, err)
	}

	<-ctx.Done()
	consumer.Stop()
	shown, err := show.result()
	if err != nil {
		return fmt.Errorf("write to stdout: %w", err)
	}

	if denial, ok := errors.AsType[*wire.Error](context.Cause(ctx)); ok {
		return &failure{exitFailed, fmt.Errorf("subscribe to %s: %w", l.topic, denial),
			"use a --tls-cert that has the role operator or may subscribe to this topic; a token cannot authorize a subscription"}
	}
	if l.during > 0 && shown < l.most {
		p.console.note("received %s in %s; only messages published during that time are shown", format.Count(shown, "message"), l.during)
	}
	return nil
}

// prepareTail returns the nsqlookupds to discover the topic with. Unless l.force is set, it fails
// if the ephemeral channel would consume the topic's backlog.
func (p *program) prepareTail(ctx context.Context, l *tailOptions) ([]string, error) {
	// Return all nsqlookupds, because one may exit while the command runs.
	lookupds, answers, err := p.daemons.discoverLeader(ctx)
	if err != nil {
		return nil, err
	}
	v, err := p.viewOf(ctx, sources(lookupds, answers))
	if err != nil {
		return nil, err
	}

	t := v.Topic(l.topic)
	if t == nil {
		p.console.note("there is no topic %s yet", l.topic)
		return lookupds, nil
	}

	waiting, first := consumedOn(t, l.force)
	switch {
	case waiting > 0 && !l.force:
		return nil, &failure{exitFailed,
			fmt.Errorf("%s has no channel yet, so subscribing would consume its backlog of %s",
				l.topic, format.Count(int(waiting), "message")),
			fmt.Sprintf("view the backlog with nsqctl peek %s, "+
				"keep it with nsqctl channel create %s NAME, or consume it with --force",
				wire.NameArguments("--queued", l.topic), wire.NameArguments("", l.topic))}
	case first:
		p.console.note("%s has no channel: this command takes its queued and new messages, and discards those that it does not print", l.topic)
	}

	if t.Paused {
		p.console.note("%s is paused on %s: no messages will arrive from there", l.topic, format.Count(t.PausedOn, "nsqd"))
	}
	if l.noteBacklog && waiting == 0 {
		p.console.noteBacklog(t)
	}
	return lookupds, nil
}

// consumedOn reports whether the command would be the only consumer of t on any nsqd, and the
// total backlog on those nsqds.
func consumedOn(t *clusterinfo.Topic, force bool) (waiting int64, first bool) {
	for _, n := range t.Nodes {
		_, release, _ := strings.Cut(n.Node.Version, "+raft.")
		getsCopies := !force && version.Compare(release, displayChannelsSince) >= 0
		if n.Node.Stats != nil && !n.Stats.HasOrdinaryChannel() && !getsCopies {
			waiting += n.Stats.Depth
			first = true
		}
	}
	return waiting, first
}

// A messagePrinter is an nsq.Handler that prints messages.
type messagePrinter struct {
	l        *tailOptions
	json     bool
	terminal bool // out is a terminal, so escape control characters
	text     *render.Writer
	out      io.Writer
	end      func() // stops the command

	mu    sync.Mutex
	shown int
	err   error // first write error
}

// result returns the number of messages printed and the first write error. A closed pipe is
// not an error.
func (p *messagePrinter) result() (shown int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if errors.Is(p.err, syscall.EPIPE) {
		return p.shown, nil
	}
	return p.shown, p.err
}

// HandleMessage implements nsq.Handler.
func (p *messagePrinter) HandleMessage(m *nsq.Message) error {
	p.print(m.NSQDAddress, wire.Message{ID: string(m.ID[:]), Timestamp: m.Timestamp, Attempts: m.Attempts, Size: len(m.Body), Body: m.Body})
	return nil
}

// print prints a message from the nsqd with the given TCP address. A new message has no State.
func (p *messagePrinter) print(nsqd string, m wire.Message) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil || (p.l.most > 0 && p.shown == p.l.most) {
		return // discard it; the ephemeral channel is deleted on exit anyway
	}
	_, p.err = p.out.Write(p.render(nsqd, m))
	if p.err != nil {
		p.end()
		return
	}
	p.shown++
	if p.shown == p.l.most {
		p.end()
	}
}

// A messageJSON is the JSON form of a message.
type messageJSON struct {
	Topic     string  `json:"topic"`
	ID        string  `json:"id"`
	Timestamp int64   `json:"timestamp"` // publish time, in Unix nanoseconds
	Attempts  uint16  `json:"attempts"`
	NSQD      string  `json:"nsqd"`            // TCP address
	State     string  `json:"state,omitempty"` // of a queued message
	Due       int64   `json:"due,omitempty"`   // see wire.Message
	Body      *string `json:"body,omitempty"`
	Base64    []byte  `json:"body_base64,omitempty"` // instead of body, if that is not UTF-8
}

func (p *messagePrinter) render(nsqd string, m wire.Message) []byte {
	var b bytes.Buffer
	if p.json {
		r := messageJSON{Topic: p.l.topic, ID: m.ID, Timestamp: m.Timestamp, Attempts: m.Attempts, NSQD: nsqd, State: m.State, Due: m.Due}
		if utf8.Valid(m.Body) {
			body := string(m.Body)
			r.Body = &body
		} else {
			r.Base64 = m.Body
		}
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false)
		if err := e.Encode(r); err != nil {
			panic(err) // every field is encodable
		}
		return b.Bytes()
	}

	if p.l.head {
		about := fmt.Sprintf("-- %s %s from %s, %s, attempt %d",
			time.Unix(0, m.Timestamp).Format("15:04:05.000"), m.ID, nsqd, format.Count(len(m.Body), "byte"), m.Attempts)
		if m.State != "" && m.State != wire.StateWaiting {
			about += ", " + m.State
		}
		if hasDueTime(m.State, m.Due) {
			about += " until " + dueText(time.Unix(0, m.Due))
		}
		b.WriteString(p.text.Paint(render.Faint, escape.Unprintable(about)) + "\n")
	}

	if p.terminal {
		for i, line := range strings.Split(string(m.Body), "\n") {
			if i > 0 {
				b.WriteByte('\n')
			}
			b.WriteString(escape.Unprintable(strings.ReplaceAll(line, "\t", "    ")))
		}
	} else {
		b.Write(m.Body)
	}
	b.WriteByte('\n')
	return b.Bytes()
}
