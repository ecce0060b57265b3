package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/internal/forward"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/ctxtime"
)

// maxLine is the maximum size of an input message, in bytes. nsqd's own limit is usually
// lower.
const maxLine = 64 << 20

// pubOptions holds the flags and arguments of pub.
type pubOptions struct {
	topic   string
	message string  // published instead of the input
	whole   bool    // the input is one message
	rate    float64 // messages per second; 0 is unlimited
	count   int     // how many times to publish each message
	delay   time.Duration
	nsqds   []string      // HTTP addresses; empty to discover them
	maxWait time.Duration // for space for one message; 0 is unlimited
}

func newPubCommand(p *program) *cobra.Command {
	var o pubOptions
	cmd := &cobra.Command{
		Use: "pub TOPIC [-|FILE]", Short: "Publish each line of a file or of stdin as a message",
		Example: examples("nsqctl pub orders -m hello", "nsqctl pub orders orders.txt --rate=100", "seq 1 1000 | nsqctl pub orders"),
		Long: "Publishes each line of FILE or stdin as a message, without the line ending.\n" +
			"Messages are sent round-robin to the nsqds that have the topic, or to all nsqds\n" +
			"if none has it yet. If an nsqd is unavailable or full, the next one is tried.\n" +
			"If the queue is full and no nsqd accepts a message, pub waits for space.\n" +
			"An explicit --timeout limits that wait.",
		Args: between(1, "TOPIC", "FILE"), ValidArgsFunction: p.completeTopics,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.topic = args[0]
			switch {
			case !wire.ValidTopic(o.topic):
				return invalidName("topic", o.topic)
			case o.count < 1:
				return usageError("", "--count must be at least 1, not %d", o.count)
			case o.rate < 0:
				return usageError("", "--rate must be 0 or more messages per second, not %v", o.rate)
			case o.delay < 0:
				return usageError("", "--defer must be 0 or greater, not %v", o.delay)
			}
			if err := validAddresses("nsqd", o.nsqds); err != nil {
				return err
			}
			if cmd.Flags().Changed("timeout") {
				o.maxWait = p.daemons.timeout
			}
			given := cmd.Flags().Changed("message")
			if given && (len(args) == 2 || o.whole) {
				return usageError("", "use --message or a file, not both")
			}
			if given {
				return p.publish(cmd.Context(), &o, func(send func([]byte) error) error { return send([]byte(o.message)) })
			}
			in := p.console.stdin
			if len(args) == 2 && args[1] != "-" {
				f, err := command.Open(cmd.Context(), args[1])
				if errors.Is(err, fs.ErrNotExist) {
					return &failure{exitFailed, err, "the second argument is a file; to publish it as text, run: nsqctl pub " + o.topic + " -m " + format.Word(args[1])}
				} else if err != nil {
					return interrupted(cmd.Context(), err)
				}
				defer f.Close()
				in = f
			}
			return p.publish(cmd.Context(), &o, func(send func([]byte) error) error {
				in := command.NewInput(cmd.Context(), in)
				defer in.Close()
				return readMessages(in, o.whole, send)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.message, "message", "m", "", "publish this `text` instead of reading a file")
	flags.BoolVar(&o.whole, "whole", false, "publish the whole input as one message")
	flags.Float64Var(&o.rate, "rate", 0, "maximum messages per second (default: unlimited)")
	flags.IntVar(&o.count, "count", 1, "publish each message this many times")
	flags.DurationVar(&o.delay, "defer", 0, "defer delivery to consumers by this `duration`")
	flags.Var((*command.List)(&o.nsqds), "nsqd-http-address", "`<addr>:<port>` of an nsqd to publish to; may be repeated (default: discovered through the nsqlookupds)")
	return cmd
}

// readMessages calls send for each message of in.
func readMessages(in io.Reader, whole bool, send func([]byte) error) error {
	if whole {
		body, err := io.ReadAll(io.LimitReader(in, maxLine+1))
		switch {
		case err != nil:
			return fmt.Errorf("read the message: %w", err)
		case len(body) > maxLine:
			return fmt.Errorf("the message is longer than %s", format.CompactSize(maxLine))
		}
		return send(body)
	}
	lines := bufio.NewScanner(typed.Text(in))
	lines.Buffer(make([]byte, 64<<10), maxLine)
	number := 1
	for ; lines.Scan(); number++ {
		if len(lines.Bytes()) == 0 {
			continue // nsqd rejects empty messages
		}
		if err := send(lines.Bytes()); err != nil {
			return err
		}
	}
	if err := lines.Err(); errors.Is(err, bufio.ErrTooLong) {
		return fmt.Errorf("line %d is longer than %s; each line is published as one message", number, format.CompactSize(maxLine))
	} else if err != nil {
		return fmt.Errorf("read a message: %w", err)
	}
	return nil
}

// publish publishes each body that messages passes to send, as configured by o, and reports
// the count.
func (p *program) publish(ctx context.Context, o *pubOptions, messages func(send func([]byte) error) error) error {
	nsqds := o.nsqds
	if len(nsqds) == 0 {
		var err error
		if nsqds, err = p.publishTargets(ctx, o.topic); err != nil {
			return err
		}
	}
	start := time.Now()
	pub := &publisher{daemons: p.daemons, note: p.console.note, o: o, nsqds: nsqds, paced: start}
	err := messages(func(body []byte) error {
		for range o.count {
			if err := pub.send(ctx, body); err != nil {
				return err
			}
		}
		return nil
	})
	p.console.note("published %s to %s in %s", format.Count(pub.sent, "message"), o.topic, format.CompactDuration(time.Since(start)))
	return interrupted(ctx, err)
}

// errInterrupted reports that a signal stopped the command while no request was in progress.
var errInterrupted = errors.New("interrupted")

// interrupted returns errInterrupted if err was caused by the cancellation of ctx, and err
// otherwise.
func interrupted(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return errInterrupted
	}
	return err
}

// publishTargets returns the HTTP addresses of the available nsqds that have topic or, if there are
// none, of all available nsqds.
func (p *program) publishTargets(ctx context.Context, topic string) ([]string, error) {
	v, err := p.view(ctx)
	if err != nil {
		return nil, err
	}
	var have, all []string
	for _, n := range v.Nodes {
		if n.State != clusterinfo.Up {
			continue
		}
		all = append(all, n.Address)
		if n.Stats == nil {
			continue
		}
		for _, t := range n.Stats.Topics {
			if t.Name == topic {
				have = append(have, n.Address)
			}
		}
	}
	switch {
	case len(have) > 0:
		return have, nil
	case len(all) > 0:
		return all, nil
	}
	return nil, &failure{exitUnreachable, errors.New("cannot publish: no nsqd is available"), "see nsqctl status"}
}

// waitNoteInterval is the least time between two notes about a full queue.
const waitNoteInterval = 10 * time.Second

// A publisher sends messages to nsqds round-robin.
type publisher struct {
	daemons *daemonClient
	note    func(format string, args ...any)
	o       *pubOptions
	nsqds   []string
	next    int       // round-robin position in nsqds
	paced   time.Time // the start, plus the waits for space, which --rate must not make up for
	noted   time.Time // of the last note about a full queue
	sent    int
}

// send publishes one message when --rate allows it, and waits while the queue is full.
func (b *publisher) send(ctx context.Context, body []byte) error {
	if b.o.rate > 0 {
		due := b.paced.Add(time.Duration(float64(b.sent) / b.o.rate * float64(time.Second)))
		select {
		case <-ctx.Done():
		case <-time.After(time.Until(due)):
		}
	}
	body = bytes.Clone(body)
	for begun := time.Now(); ctx.Err() == nil; {
		err := b.tryEach(ctx, body)
		refusal, waited := queueFull(err), time.Since(begun)
		if refusal == nil || b.o.maxWait > 0 && waited >= b.o.maxWait {
			return err
		}
		if time.Since(b.noted) >= waitNoteInterval {
			b.noted = time.Now()
			b.note("waiting for space for message %d: %v; see nsqctl policy show %s", b.sent+1, refusal, b.o.topic)
		}
		pause := forward.FullPause(waited)
		ctxtime.Sleep(ctx, pause)
		b.paced = b.paced.Add(pause)
	}
	return ctx.Err() // no nsqd has the message, so the outcome is certain
}

// queueFull returns the refusal in err if that is due to a size limit, and otherwise nil.
func queueFull(err error) error {
	if status, ok := errors.AsType[*clusterinfo.StatusError](err); ok && status.Status == http.StatusTooManyRequests && status.Text == "QUEUE_FULL" {
		return status
	}
	return nil
}

// tryEach publishes one message to the next nsqd that accepts it. It does not retry after an
// unknown outcome, because that could duplicate the message. If an nsqd is full, the error wraps its refusal.
func (b *publisher) tryEach(ctx context.Context, body []byte) error {
	var failed error
	for range b.nsqds {
		nsqd := b.nsqds[b.next%len(b.nsqds)]
		b.next++
		err := b.daemons.client.Publish(ctx, nsqd, b.o.topic, body, b.o.delay)
		var status *clusterinfo.StatusError
		switch {
		case err == nil:
			b.sent++
			return nil
		case ctx.Err() != nil && notReached(err):
			return ctx.Err()
		case ctx.Err() != nil:
			return fmt.Errorf("interrupted: it is not known whether message %d was published", b.sent+1)
		case errors.Is(err, clusterinfo.ErrUnknownOutcome):
			return fmt.Errorf("it is not known whether message %d was published: %w", b.sent+1, err)
		case notReached(err), errors.As(err, &status) && (status.Status >= 500 || status.Status == http.StatusTooManyRequests): // size limits are per nsqd
			if queueFull(failed) == nil {
				failed = err
			}
		case errors.As(err, &status):
			return fmt.Errorf("message %d: %w", b.sent+1, err)
		default:
			return fmt.Errorf("message %d was not published: %w", b.sent+1, err)
		}
	}
	f := &failure{exitFailed, fmt.Errorf("no nsqd accepted message %d: %w", b.sent+1, failed), "see nsqctl status"}
	if notReached(failed) {
		f.code = exitUnreachable
	}
	return f
}
