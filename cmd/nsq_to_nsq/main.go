// Command nsq_to_nsq republishes the messages of topics to other nsqds or to another topic. It
// can filter JSON messages and their fields.
//
// A message is finished when a destination acknowledges it, and is requeued otherwise. It is
// dropped only if --consumer-opt sets max_attempts, and it fails again after that many attempts. A
// message that a full queue rejects stays in flight and is published again; that never drops it.
// A message may be published twice if the acknowledgement is lost. Flags match upstream NSQ.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/consume"
	"nsqraft/cmd/internal/forward"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
)

const app = "nsq_to_nsq"

var help = command.Help{
	Description: `nsq_to_nsq republishes the messages of one or more topics to other nsqds or to another
topic, and can filter JSON messages. It requeues a message when publishing fails, and
retries without a limit unless --consumer-opt sets max_attempts.
It waits while the destination is full.`,
	Example: `# Copy topic orders to the nsqd on host backup.
nsq_to_nsq --topic=orders --destination-nsqd-tcp-address=backup:4150 \
  --lookupd-http-address=127.0.0.1:4161`,
}

func main() { command.Main(run) }

type options struct {
	source       *consume.Options
	forward      forward.Options
	filter       filter
	topics       command.List
	channel      string
	destinations command.SparseList // TCP addresses
	topic        string             // destination topic; if empty, the source topic
	producer     *nsq.Config
}

func run(ctx context.Context, args []string, _ io.Reader, stdout, stderr io.Writer) int {
	log := log.New(stderr, "", log.LstdFlags)
	flags := command.NewFlags(app, stderr)
	flags.Help = help
	flags.Verbatim = []string{"require-json-field", "require-json-value", "whitelist-json-field"}
	o := options{source: consume.NewOptions(app, log), producer: consume.NewConfig(app)}
	o.register(flags)
	if code, done := flags.Parse(args, stdout); done {
		return code
	}
	if !command.Validate(log, o.validate) {
		return 1
	}
	if err := o.republish(ctx, log); err != nil {
		log.Printf("ERROR: %v", err)
		return 1
	}
	return 0
}

func (o *options) register(f *command.Flags) {
	o.source.Register(f.FlagSet)
	o.forward.Register(f.FlagSet)
	f.Var(&o.topics, "topic", "topic to consume (may be given several times)")
	f.StringVar(&o.channel, "channel", app, "channel to consume")
	f.Var(&o.destinations, "destination-nsqd-tcp-address", "`host:port` (TCP) of an nsqd to publish to (may be given several times)")
	f.StringVar(&o.topic, "destination-topic", "", "topic to publish to (default: the message's source topic)")
	f.Var(&consume.ClientOption{Config: o.producer}, "producer-opt", "`option,value` to set on the go-nsq producer, such as snappy,true (may be given several times)")
	f.StringVar(&o.filter.field, "require-json-field", "", "forward only messages that are JSON objects with this field")
	f.StringVar(&o.filter.value, "require-json-value", "", "forward only messages in which --require-json-field has this string or number value")
	f.Var(&o.filter.keep, "whitelist-json-field", "JSON field to keep in forwarded messages; all other fields are removed, and only JSON objects are forwarded (may be given several times)")
}

func (o *options) validate(w *typed.Warnings) (err error) {
	if err := o.source.Validate(); err != nil {
		return err
	}
	if !o.forward.Fit(w) {
		w.Addf("--mode %q is not round-robin, hostpool or epsilon-greedy; using round-robin", o.forward.Mode)
	}
	switch {
	case len(o.topics) == 0 || o.channel == "":
		return errors.New("--topic and --channel are required")
	case o.topic != "" && !wire.ValidTopic(o.topic):
		return errors.New("--destination-topic is invalid")
	case !wire.ValidChannel(o.channel):
		return errors.New("--channel is invalid")
	case len(o.destinations) == 0:
		return errors.New("--destination-nsqd-tcp-address required")
	case o.filter.value != "" && o.filter.field == "":
		w.Addf("--require-json-value has no effect without --require-json-field")
	}
	for _, topic := range o.topics {
		if !wire.ValidTopic(topic) {
			return errors.New("--topic is invalid")
		}
	}
	if o.destinations, err = typed.Usable(w, "destination-nsqd-tcp-address", o.destinations, typed.Address); err != nil {
		return err
	}
	if err := o.producer.Validate(); err != nil {
		return fmt.Errorf("--producer-opt: %w", err)
	}
	return nil
}
