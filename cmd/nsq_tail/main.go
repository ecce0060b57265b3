// Command nsq_tail prints the messages of topics as they arrive.
//
// By default it reads a new ephemeral channel whose name matches wire.DisplayChannel, so it
// takes no message from a topic. --channel selects another channel. Flags and output match
// upstream NSQ. In addition, --json prints each message as an object.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand/v2"

	"nsqraft/cmd/internal/consume"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
)

const app = "nsq_tail"

var help = command.Help{
	Description: `nsq_tail prints the messages of one or more topics to standard output. By default it
receives copies through its own ephemeral channel. With --channel it consumes messages
from that channel, so the channel's other consumers do not receive them.`,
	Example: `# Print ten messages of topic orders and exit.
nsq_tail --topic=orders -n 10 --lookupd-http-address=127.0.0.1:4161`,
}

func main() { command.Main(run) }

type options struct {
	source     *consume.Options
	topics     command.List
	channel    string
	total      int
	printTopic bool
	json       bool
}

func run(ctx context.Context, args []string, _ io.Reader, stdout, stderr io.Writer) int {
	log := log.New(stderr, "", log.LstdFlags)
	flags := command.NewFlags(app, stderr)
	flags.Help = help
	o := options{source: consume.NewOptions(app, log)}
	o.register(flags)
	if code, done := flags.Parse(args, stdout); done {
		return code
	}
	if !command.Validate(log, o.validate) {
		return 1
	}
	if err := tail(ctx, &o, log, stdout); err != nil {
		log.Printf("ERROR: %v", err)
		return 1
	}
	return 0
}

func (o *options) register(f *command.Flags) {
	o.source.Register(f.FlagSet)
	f.Var(&o.topics, "topic", "topic to print (may be given several times)")
	f.StringVar(&o.channel, "channel", "", "channel to consume (default: a new ephemeral channel)")
	f.IntVar(&o.total, "n", 0, "exit after printing this many messages from one topic; 0 means no limit")
	f.BoolVar(&o.printTopic, "print-topic", false, "print the topic before each message")
	f.BoolVar(&o.json, "json", false, "print a JSON object for each message: topic, id, timestamp (ns), attempts, nsqd, body (body_base64 if it is not UTF-8)")
}

// validate checks the flags and sets the defaults that depend on other flags.
func (o *options) validate(w *typed.Warnings) error {
	if err := o.source.Validate(); err != nil {
		return err
	}
	if len(o.topics) == 0 {
		return errors.New("--topic required")
	}
	if o.total < 0 {
		w.Addf("-n=%d is negative; printing messages without a limit", o.total)
		o.total = 0
	}
	if o.channel == "" {
		o.channel = fmt.Sprintf("tail%06d#ephemeral", rand.IntN(1_000_000))
	}
	if o.total > 0 {
		o.source.Config.MaxInFlight = min(o.source.Config.MaxInFlight, o.total)
	}
	return nil
}
