package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/internal/load"
	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/escape"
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
			"Lines that are available together are published in batches.\n" +
			"Batches can outrun the consumers. An ephemeral channel, such as that of nsq_tail,\n" +
			"then drops messages; use --rate to prevent that.\n" +
			"Batches are sent round-robin to the nsqds that have the topic, or to all nsqds\n" +
			"if none has it yet. If an nsqd is unavailable or full, the next one is tried.\n" +
			"If the queue is full and no nsqd accepts a message, pub waits for space.\n" +
			"An explicit --timeout limits that wait.\n" +
			"After an error, pub reports which lines were acknowledged.",
		Args: between(1, "TOPIC", "FILE"), ValidArgsFunction: p.completeTopics,
		RunE: func(cmd *cobra.Command, args []string) error { return p.runPub(cmd, &o, args) },
	}

	flags := cmd.Flags()
	flags.StringVarP(&o.message, "message", "m", "", "publish this `text` instead of reading a file")
	flags.BoolVar(&o.whole, "whole", false, "publish the whole input as one message")
	flags.Float64Var(&o.rate, "rate", 0, "maximum messages per second (default: unlimited)")
	flags.IntVar(&o.count, "count", 1, "publish each message this many times")
	flags.DurationVar(&o.delay, "defer", 0, "defer delivery to consumers by this `duration`")
	flags.Var((*command.List)(&o.nsqds), "nsqd-http-address",
		"`<addr>:<port>` of an nsqd to publish to; may be repeated (default: discovered through the nsqlookupds)")
	return cmd
}

// validate returns a usage error if a value is invalid.
func (o *pubOptions) validate() error {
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
	return validAddresses("nsqd", o.nsqds)
}

// runPub publishes the message, the file or stdin.
func (p *program) runPub(cmd *cobra.Command, o *pubOptions, args []string) error {
	ctx := cmd.Context()
	o.topic = args[0]
	if err := o.validate(); err != nil {
		return err
	}
	if cmd.Flags().Changed("timeout") {
		o.maxWait = p.daemons.timeout
	}

	if cmd.Flags().Changed("message") {
		if len(args) == 2 || o.whole {
			return usageError("", "use --message or a file, not both")
		}
		return p.publish(ctx, o, nil)
	}
	if len(args) == 1 || args[1] == "-" {
		return p.publish(ctx, o, p.console.stdin)
	}

	f, err := command.Open(ctx, args[1])
	if errors.Is(err, fs.ErrNotExist) {
		hint := "the second argument is a file; to publish it as text, run: nsqctl pub " + wire.NameArguments("-m "+escape.ShellWord(args[1]), o.topic)
		return &failure{exitFailed, err, hint}
	} else if err != nil {
		return interrupted(ctx, err)
	}
	defer f.Close()
	return p.publish(ctx, o, f)
}

// publish publishes the messages of in, or o.message if in is nil, and reports the outcome.
func (p *program) publish(ctx context.Context, o *pubOptions, in io.Reader) error {
	nsqds := o.nsqds
	if len(nsqds) == 0 {
		var err error
		if nsqds, err = p.publishTargets(ctx, o.topic); err != nil {
			return err
		}
	}

	start := time.Now()
	// A progress line would overwrite the lines that the user is typing.
	progress := startProgress(p.console, render.IsTerminal(p.console.stderr) && !render.IsTerminal(in))
	pub := newPublisher(p.daemons.client, progress, o, nsqds)
	send := func(records []load.Record) error { return pub.send(ctx, records) }
	var err error
	if in == nil {
		err = send([]load.Record{{Number: 1, Body: []byte(o.message)}})
	} else {
		err = readMessages(ctx, in, o.whole, send)
	}
	progress.stop()

	p.console.note("published %s to %s in %s", format.Count(pub.sent, "message"), o.topic, format.CompactDuration(time.Since(start)))
	if err != nil && in != nil && !o.whole {
		p.console.note("%s", pub.describeLines())
	}
	return interrupted(ctx, err)
}

// readMessages passes the messages of in to send, several at once if they are available together.
func readMessages(ctx context.Context, in io.Reader, whole bool, send func([]load.Record) error) error {
	if whole {
		body, err := readWhole(ctx, in)
		if err != nil {
			return err
		}
		return send([]load.Record{{Number: 1, Body: body}})
	}

	input := load.NewInput(typed.Text(in), bufio.ScanLines, maxLine)
	defer input.Close()
	for {
		lines, err := input.Next(ctx)
		if err != nil {
			return lineError(err)
		}
		if err := send(lines); err != nil {
			return err
		}
	}
}

// readWhole returns all of in as one message.
func readWhole(ctx context.Context, in io.Reader) ([]byte, error) {
	input := command.NewInput(ctx, in)
	defer input.Close()
	body, err := io.ReadAll(io.LimitReader(input, maxLine+1))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the message: %w", err)
	case len(body) > maxLine:
		return nil, fmt.Errorf("the message is longer than %s", format.CompactSize(maxLine))
	}
	return body, nil
}

// lineError returns the error to report for the end of the lines, which is nil for io.EOF.
func lineError(err error) error {
	switch failed, ok := errors.AsType[*load.ReadError](err); {
	case err == io.EOF:
		return nil
	case !ok:
		return err
	case errors.Is(err, bufio.ErrTooLong):
		return fmt.Errorf("line %d is longer than %s; each line is published as one message", failed.Number, format.CompactSize(maxLine))
	default:
		return fmt.Errorf("read line %d: %w", failed.Number, failed.Err)
	}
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
