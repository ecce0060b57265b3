// Command nsq_to_http sends each message of a topic to an HTTP server, in the body of a POST
// or in the URL of a GET.
//
// A message is finished when a server accepts it, and is requeued otherwise. It is dropped only
// if --consumer-opt sets max_attempts. A message that a full nsqd refuses waits instead, and a
// moved endpoint receives the message after a redirect. The flags match upstream NSQ.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"nsqraft/cmd/internal/consume"
	"nsqraft/cmd/internal/forward"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/version"
)

const (
	app                = "nsq_to_http"
	defaultContentType = "application/octet-stream"
)

var help = command.Help{
	Description: `nsq_to_http sends each message of a topic to an HTTP server, in the body of a POST or
in the URL of a GET. It requeues a message when the request fails, and retries without
a limit unless --consumer-opt sets max_attempts.
If the server is an nsqd with a full queue, nsq_to_http waits for space.`,
	Example: `# POST each message of topic orders to a local service.
nsq_to_http --topic=orders --post=http://127.0.0.1:8080/orders \
  --lookupd-http-address=127.0.0.1:4161`,
}

func main() { command.Main(run) }

type options struct {
	source         *consume.Options
	forward        forward.Options
	topic, channel string
	publishers     int
	sample         float64
	get, post      command.Strings
	headerFlags    command.Strings
	contentType    string
	connectTimeout time.Duration
	requestTimeout time.Duration

	header http.Header // built from headerFlags and contentType by validate
	toAll  bool        // every message goes to all destinations; set by validate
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
	pool := o.forward.Open(append(o.get, o.post...), log)
	defer pool.Close()
	client := o.client()
	defer client.CloseIdleConnections()
	requests, abort := context.WithCancel(context.Background())
	s := &sender{
		opts: &o, pool: pool, client: client, log: log, full: &forward.Waiter{Stopping: ctx.Done(), Log: log},
		requests: requests, slots: make(chan struct{}, o.publishers),
	}
	defer s.waiting.Wait()
	defer abort()
	// go-nsq would drop a message without trying it, even if only a full destination had used its attempts.
	s.maxAttempts, o.source.Config.MaxAttempts = o.source.Config.MaxAttempts, 0
	c, err := o.source.Start(o.topic, o.channel, s, o.publishers)
	if err != nil {
		log.Printf("ERROR: %v", err)
		return 1
	}
	<-ctx.Done()
	c.Stop()
	return 0
}

func (o *options) register(f *command.Flags) {
	o.source.Register(f.FlagSet)
	o.forward.Register(f.FlagSet)
	f.StringVar(&o.topic, "topic", "", "topic to consume")
	f.StringVar(&o.channel, "channel", app, "channel to consume")
	f.IntVar(&o.publishers, "n", 100, "maximum number of concurrent requests")
	f.Float64Var(&o.sample, "sample", 1, "fraction of messages to send, from 0 to 1; the others are finished without being sent")
	f.Var(&o.get, "get", "`URL` to GET, with %s as the placeholder for the message (may be given several times)")
	f.Var(&o.post, "post", "`URL` to POST messages to (may be given several times)")
	f.Var(&o.headerFlags, "header", "`name: value` of a header to send (may be given several times)")
	f.StringVar(&o.contentType, "content-type", defaultContentType, "Content-Type of POST requests")
	f.DurationVar(&o.connectTimeout, "http-client-connect-timeout", 2*time.Second, "timeout for connecting to an HTTP server; 0 means no limit")
	f.DurationVar(&o.requestTimeout, "http-client-request-timeout", 20*time.Second, "timeout for an HTTP request, including the response; 0 means no limit")
}

// validate checks the flags and builds the request header.
func (o *options) validate(w *typed.Warnings) error {
	if err := o.source.Validate(); err != nil {
		return err
	}
	o.toAll = !o.forward.Fit(w)
	if o.toAll {
		w.Addf("--mode %q is not round-robin, hostpool or epsilon-greedy; sending every message to all destinations, as upstream NSQ does", o.forward.Mode)
	}
	if math.IsNaN(o.sample) {
		w.Addf("--sample is not a number; sending all messages")
		o.sample = 1
	}
	typed.Fit(w, "http-client-request-timeout", &o.requestTimeout, 0, math.MaxInt64, 0)
	switch {
	case o.topic == "" || o.channel == "":
		return errors.New("--topic and --channel are required")
	case o.publishers < 1:
		return errors.New("-n must be at least 1")
	case o.sample < 0 || o.sample > 1:
		return errors.New("--sample must be between 0.0 and 1.0")
	case o.connectTimeout < 0:
		return errors.New("--http-client-connect-timeout must not be negative")
	case len(o.get) == 0 && len(o.post) == 0:
		return errors.New("--get or --post required")
	case len(o.get) > 0 && len(o.post) > 0:
		return errors.New("use --get or --post, not both")
	case o.contentType == "":
		return errors.New("--content-type requires a value")
	case o.contentType != defaultContentType && len(o.post) == 0:
		return errors.New("--content-type is only used with --post")
	}
	for _, addr := range o.get {
		if strings.Count(addr, "%s") != 1 {
			return fmt.Errorf("--get %q must contain %%s exactly once, as the placeholder for the message", addr)
		}
	}
	var err error
	if o.get, err = o.destinations(w, "get", o.get, func(addr string) error { return validURL(fill(addr, "0")) }); err != nil {
		return err
	}
	if o.post, err = o.destinations(w, "post", o.post, validURL); err != nil {
		return err
	}
	return o.makeHeader()
}

// destinations returns the URLs of a flag that pass check. An invalid URL is an error if no
// other URL can receive its messages.
func (o *options) destinations(w *typed.Warnings, flag string, urls []string, check func(string) error) ([]string, error) {
	for _, addr := range urls {
		if err := check(addr); err != nil && o.toAll {
			return nil, fmt.Errorf("--%s: %w", flag, err)
		}
		// Such a list would be sent to a wrong path of its first server.
		if path, _, _ := strings.Cut(addr, "?"); urlList.MatchString(path) {
			return nil, fmt.Errorf("--%s %q contains several URLs; repeat --%s for each", flag, addr, flag)
		}
	}
	return typed.Usable(w, flag, urls, check)
}

// urlList matches a URL that follows a separator.
var urlList = regexp.MustCompile(`[,;\s]\w+://`)

func validURL(addr string) error {
	u, err := url.Parse(addr)
	if err != nil {
		return err
	}
	if (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return fmt.Errorf("%q is not an http or https URL", addr)
	}
	return nil
}

func (o *options) makeHeader() error {
	o.header = make(http.Header)
	o.header.Set("User-Agent", app+" v"+version.Version)
	if len(o.post) > 0 {
		o.header.Set("Content-Type", o.contentType)
	}
	for i, h := range o.headerFlags {
		name, value, _ := strings.Cut(h, ":")
		name, value = strings.TrimSpace(name), strings.TrimSpace(value)
		if value == "" || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return fmt.Errorf("--header number %d is not of the form name: value", i+1) // it may be a secret
		}
		o.header.Set(name, value)
	}
	return nil
}
