// Command to_nsq reads records, by default lines, from stdin and publishes each one as a
// message.
//
// With --nsqd-tcp-address, each record goes to every nsqd, as in upstream NSQ, and the first
// failure stops the command. With --lookupd-http-address, each record goes to one reachable
// nsqd, preferably one that already has the topic. If that nsqd fails, the command switches to
// another, so a batch whose acknowledgement was lost is published twice.
//
// Each record is published after the previous one is acknowledged, as in upstream NSQ, so that
// consumers can keep up. If an nsqd advises batches in its IDENTIFY response, records that are
// available together are published to it as one batch; see package load.
// While a policy's size limit rejects a record, the command waits and repeats the publish.
//
// Empty records are skipped. The last record does not need a delimiter.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/consume"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
)

const app = "to_nsq"

var help = command.Help{
	Description: `to_nsq reads records from standard input and publishes each one as a message.
By default a record is a line. Empty records are skipped. It waits while the topic is full.`,
	Example: `# Publish each line of a file to topic orders.
to_nsq --topic=orders --nsqd-tcp-address=127.0.0.1:4150 < orders.txt`,
}

func main() { command.Main(run) }

type options struct {
	topic     string
	delimiter string
	rate      int64        // messages per second; 0 means no limit
	nsqds     command.List // TCP addresses; excludes lookupds
	lookupds  command.List // HTTP addresses; excludes nsqds
	producer  *nsq.Config
	timeouts  timeouts
}

// timeouts are the time limits that have no flag.
type timeouts struct {
	ping   time.Duration // for pinging a discovered nsqd, and for asking an nsqd for its limits
	stop   time.Duration // for a publish that is in progress at a signal
	lookup time.Duration // for connecting to an nsqlookupd, and for a request; 0: the client's defaults
}

var defaultTimeouts = timeouts{ping: 2 * time.Second, stop: 5 * time.Second}

func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return defaultTimeouts.run(ctx, args, stdin, stdout, stderr)
}

// run runs the command with these timeouts.
func (t timeouts) run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	log := log.New(stderr, "", log.LstdFlags)
	flags := command.NewFlags(app, stderr)
	flags.Help = help
	flags.Verbatim = []string{"delimiter"}
	o := options{producer: consume.NewConfig(app), timeouts: t}
	o.register(flags)
	if code, done := flags.Parse(args, stdout); done {
		return code
	}
	if !command.Validate(log, o.validate) {
		return 1
	}
	if err := o.publishAll(ctx, stdin, log); err != nil {
		log.Printf("ERROR: %v", err)
		return 1
	}
	return 0
}

func (o *options) register(f *command.Flags) {
	f.StringVar(&o.topic, "topic", "", "topic to publish to")
	f.StringVar(&o.delimiter, "delimiter", "\n", "`byte` that separates input records")
	f.Int64Var(&o.rate, "rate", 0, "maximum messages per second; 0 means no limit")
	f.Var(&o.nsqds, "nsqd-tcp-address", "`host:port` (TCP) of an nsqd to publish to; every listed nsqd receives every message (may be given several times)")
	f.Var(&o.lookupds, "lookupd-http-address", "`host:port` (HTTP) of an nsqlookupd used to discover nsqds; each message goes to one of them (may be given several times)")
	f.Var(&consume.ClientOption{Config: o.producer}, "producer-opt", "`option,value` to set on the go-nsq producer, such as snappy,true (may be given several times)")
}

func (o *options) validate(w *typed.Warnings) error {
	switch {
	case o.topic == "":
		return errors.New("--topic required")
	case !wire.ValidTopic(o.topic):
		return errors.New("--topic is invalid")
	case len(o.delimiter) != 1:
		return errors.New("--delimiter must be a single byte")
	case o.rate < 0:
		w.Addf("--rate=%d is negative; publishing without a rate limit", o.rate)
		o.rate = 0
	}
	if err := consume.OneKind("nsqd-tcp-address", o.nsqds, o.lookupds); err != nil {
		return err
	}
	for _, addr := range o.nsqds {
		if err := typed.Address(addr); err != nil {
			return fmt.Errorf("--nsqd-tcp-address: %w", err)
		}
	}
	for i, addr := range o.lookupds {
		o.lookupds[i] = typed.CompleteEndpoint(addr)
		if err := typed.Endpoint(o.lookupds[i]); err != nil {
			return fmt.Errorf("--lookupd-http-address: %w", err)
		}
	}
	if err := o.producer.Validate(); err != nil {
		return fmt.Errorf("--producer-opt: %w", err)
	}
	return nil
}
