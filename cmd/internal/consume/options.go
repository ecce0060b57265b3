package consume

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/version"
)

// defaultMaxInFlight is upstream NSQ's default for all utilities.
const defaultMaxInFlight = 200

// lookupTimeout limits one request to an nsqlookupd.
const lookupTimeout = 5 * time.Second

// Options configure a Consumer and its sources.
type Options struct {
	NSQDs    command.List // --nsqd-tcp-address; excludes Lookupds
	Lookupds command.List // --lookupd-http-address; excludes NSQDs
	Config   *nsq.Config  // --consumer-opt, --max-in-flight

	Lenient bool // see ClientOption; set it before Register

	Asker *clusterinfo.Client // client for nsqlookupd queries; if nil, one is created from Config

	// Denied, if not nil, receives a *wire.Error whenever an nsqd denies the subscription. Calls may be
	// concurrent. The consumer keeps reconnecting.
	Denied func(error)

	// Timeouts for nsqlookupd requests. 0 selects lookupd_poll_timeout, capped at 5 s.
	ConnectTimeout, RequestTimeout time.Duration

	log    *log.Logger
	once   sync.Once
	client *clusterinfo.Client // Asker, or made by once
}

// NewOptions returns the Options of the utility called app, which logs to log.
func NewOptions(app string, log *log.Logger) *Options {
	o := &Options{Config: NewConfig(app), log: log}
	o.Config.MaxInFlight = defaultMaxInFlight
	o.Config.MaxAttempts = 0 // failed attempts usually mean that the destination is down, not that the message is bad
	return o
}

// NewConfig returns go-nsq's defaults with the user agent of app.
func NewConfig(app string) *nsq.Config {
	c := nsq.NewConfig()
	c.UserAgent = fmt.Sprintf("%s/%s go-nsq/%s", app, version.Version, nsq.VERSION)
	return c
}

// Register adds the flags to fs.
func (o *Options) Register(fs *flag.FlagSet) {
	fs.Var(&o.NSQDs, "nsqd-tcp-address", "`host:port` (TCP) of an nsqd to consume from (may be given several times)")
	fs.Var(&o.Lookupds, "lookupd-http-address", "`host:port` (HTTP) of an nsqlookupd used to discover the nsqds to consume from (may be given several times)")
	fs.Var(&ClientOption{Config: o.Config, Lenient: o.Lenient}, "consumer-opt", "`option,value` to set on the go-nsq consumer, such as max_attempts,10, which discards a message after 10 failures (may be given several times)")
	fs.IntVar(&o.Config.MaxInFlight, "max-in-flight", o.Config.MaxInFlight, "maximum number of in-flight messages per topic")
}

// Validate checks the options and normalizes the nsqlookupd addresses. Call it before Start.
func (o *Options) Validate() error {
	if err := OneKind("nsqd-tcp-address", o.NSQDs, o.Lookupds); err != nil {
		return err
	}
	for _, addr := range o.NSQDs {
		if err := typed.Address(addr); err != nil {
			return fmt.Errorf("--nsqd-tcp-address: %w", err)
		}
	}
	for i, addr := range o.Lookupds {
		addr = typed.CompleteEndpoint(addr)
		if err := typed.Endpoint(addr); err != nil {
			return fmt.Errorf("--lookupd-http-address: %w", err)
		}
		// go-nsq also accepts the complete URL of the /lookup route.
		base, query, hasQuery := strings.Cut(addr, "?")
		o.Lookupds[i] = strings.TrimSuffix(base, "/lookup")
		if hasQuery {
			o.Lookupds[i] += "?" + query
		}
	}
	return o.Config.Validate()
}

// OneKind returns an error unless exactly one of nsqds and lookupds is non-empty. nsqdFlag is
// the name of the flag for nsqds.
func OneKind(nsqdFlag string, nsqds, lookupds []string) error {
	switch {
	case len(nsqds) == 0 && len(lookupds) == 0:
		return fmt.Errorf("--%s or --lookupd-http-address required", nsqdFlag)
	case len(nsqds) > 0 && len(lookupds) > 0:
		return fmt.Errorf("use --%s or --lookupd-http-address, not both", nsqdFlag)
	}
	return nil
}

// Client returns the client for nsqlookupd queries. Every call returns the same client.
func (o *Options) Client() *clusterinfo.Client {
	o.once.Do(func() {
		o.client = o.Asker
		if o.client != nil {
			return
		}
		o.client = clusterinfo.NewClient(clusterinfo.Options{
			ConnectTimeout: cmp.Or(o.ConnectTimeout, min(o.Config.LookupdPollTimeout, lookupTimeout)),
			RequestTimeout: cmp.Or(o.RequestTimeout, min(o.Config.LookupdPollTimeout, lookupTimeout)),
			UserAgent:      o.Config.UserAgent,
			TLS:            o.Config.TlsConfig, // for https addresses
			LookupdToken:   LookupdToken(o.Config),
		})
	})
	return o.client
}

// LookupdToken returns the bearer token for nsqlookupds. As in go-nsq, this is the nsqd auth
// secret, or "" if config disables LookupdAuthorization.
func LookupdToken(config *nsq.Config) string {
	if !config.LookupdAuthorization {
		return ""
	}
	return config.AuthSecret
}

var errNoNSQD = errors.New("cannot connect to any nsqd")
