// Command nsq_stat periodically prints the message rates and the depth of a channel, summed
// over all nsqds.
//
// Without --channel it reports the topic and all its channels. Without --topic it reports all
// topics. Flags and output match upstream NSQ. In addition, --json prints each row as an
// object, and --consumer-opt configures TLS and tokens as in the other utilities.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/consume"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
)

const app = "nsq_stat"

var help = command.Help{
	Description: `nsq_stat periodically prints the message rates, depth and counters of a topic or
channel, summed over all nsqds.`,
	Example: `# Print a row for channel billing of topic orders every two seconds.
nsq_stat --topic=orders --channel=billing --lookupd-http-address=127.0.0.1:4161`,
}

func main() { command.Main(run, syscall.SIGHUP) }

type options struct {
	topic, channel string
	interval       time.Duration
	count          int // number of rows; ignored unless counted is set
	counted        bool
	nsqds          command.List // HTTP addresses; excludes lookupds
	lookupds       command.List // HTTP addresses; excludes nsqds
	connectTimeout time.Duration
	requestTimeout time.Duration
	config         *nsq.Config // used only for its TLS settings and auth secret
	json           bool
}

func run(ctx context.Context, args []string, _ io.Reader, stdout, stderr io.Writer) int {
	log := log.New(stderr, "", log.LstdFlags)
	flags := command.NewFlags(app, stderr)
	flags.Help = help
	o := options{config: consume.NewConfig(app)}
	o.register(flags)
	if code, done := flags.Parse(args, stdout); done {
		return code
	}
	flags.Visit(func(f *flag.Flag) { o.counted = o.counted || f.Name == "count" })
	if err := o.validate(); err != nil {
		log.Print(err)
		return 1
	}
	err := o.report(ctx, log, stdout)
	if err != nil && !errors.Is(err, syscall.EPIPE) {
		log.Printf("ERROR: %v", err)
		return 1
	}
	return 0
}

func (o *options) register(f *command.Flags) {
	f.StringVar(&o.topic, "topic", "", "topic to report on (default: all topics)")
	f.StringVar(&o.channel, "channel", "", "channel to report on (default: the topic and all its channels)")
	f.DurationVar(&o.interval, "interval", 2*time.Second, "interval between rows")
	f.IntVar(&o.count, "count", 0, "exit after this many rows (default: no limit)")
	f.Var(&o.nsqds, "nsqd-http-address", "`host:port` (HTTP) of an nsqd (may be given several times)")
	f.Var(&o.lookupds, "lookupd-http-address", "`host:port` (HTTP) of an nsqlookupd used to discover the nsqds (may be given several times)")
	f.DurationVar(&o.connectTimeout, "http-client-connect-timeout", 2*time.Second, "timeout for connecting to a daemon")
	f.DurationVar(&o.requestTimeout, "http-client-request-timeout", 5*time.Second, "timeout for an HTTP request, including the response")
	f.Var(&consume.ClientOption{Config: o.config}, "consumer-opt", "go-nsq `option,value` for secured daemons: tls_root_ca_file, tls_cert, tls_key or auth_secret (may be given several times)")
	f.BoolVar(&o.json, "json", false, "print a JSON object for each row")
}

func (o *options) validate() error {
	switch {
	case o.interval <= 0:
		return errors.New("--interval should be positive")
	case o.connectTimeout <= 0:
		return errors.New("--http-client-connect-timeout should be positive")
	case o.requestTimeout <= 0:
		return errors.New("--http-client-request-timeout should be positive")
	case o.counted && o.count <= 0:
		return errors.New("--count should be positive")
	}
	if err := consume.OneKind("nsqd-http-address", o.nsqds, o.lookupds); err != nil {
		return err
	}
	return cmp.Or(complete("nsqd-http-address", o.nsqds), complete("lookupd-http-address", o.lookupds), o.config.Validate())
}

// complete validates the HTTP addresses of a flag and rewrites them in their complete form.
// As in upstream nsq_stat, a host without a port means port 80.
func complete(flag string, addresses []string) error {
	for i, addr := range addresses {
		if host, err := typed.Host(addr); err == nil {
			addr = net.JoinHostPort(host, "80")
		}
		addresses[i] = typed.CompleteEndpoint(addr)
		if err := typed.Endpoint(addresses[i]); err != nil {
			return fmt.Errorf("--%s: %w", flag, err)
		}
	}
	return nil
}

// report prints a row every interval until ctx is canceled or --count is reached. The first
// row appears after one interval, because rates need two samples.
func (o *options) report(ctx context.Context, log *log.Logger, stdout io.Writer) error {
	s := &sampler{opts: o, log: log, client: clusterinfo.NewClient(clusterinfo.Options{
		ConnectTimeout: o.connectTimeout, RequestTimeout: o.requestTimeout, UserAgent: app,
		TLS: o.config.TlsConfig, LookupdToken: consume.LookupdToken(o.config),
	})}
	s.client.TrustNSQDs(o.nsqds...)
	p := &printer{opts: o, w: stdout}
	before, err := s.sample(ctx)
	if err != nil {
		return ended(ctx, err)
	}
	if err := p.begin(); err != nil {
		return err
	}
	tick := time.NewTicker(o.interval)
	defer tick.Stop()
	for !o.counted || p.rows < o.count {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
		now, err := s.sample(ctx)
		if err != nil {
			return ended(ctx, err)
		}
		if err := p.print(now.since(before)); err != nil {
			return err
		}
		before = now
	}
	return nil
}

// ended returns err, or nil if ctx is canceled.
func ended(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}
