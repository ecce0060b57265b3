package nsqadmin

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/logline"
)

// Options configures a Server. The tag of each field names its flag. The key in the
// configuration file is the flag name with '-' replaced by '_', unless the tag overrides it.
// Options that upstream nsqadmin v1.3.0 has keep their names and defaults. DefaultOptions
// returns the defaults, and Validate reports an invalid value.
type Options struct {
	// Listener and polled daemons.
	HTTPAddress          string        `flag:"http-address" usage:"<addr>:<port> to listen on for HTTP clients"`
	BasePath             string        `flag:"base-path" usage:"URL path prefix for all pages and API routes"`
	DevStaticDir         string        `flag:"dev-static-dir" usage:"directory to serve static assets from instead of the embedded files (for development)"`
	LookupdHTTPAddresses []string      `flag:"lookupd-http-address" cfg:"nsqlookupd_http_addresses" usage:"HTTP address (<addr>:<port> or URL) of an nsqlookupd"`
	NSQDHTTPAddresses    []string      `flag:"nsqd-http-address" cfg:"nsqd_http_addresses" usage:"HTTP address (<addr>:<port> or URL) of an nsqd; cannot be combined with --lookupd-http-address"`
	PollInterval         time.Duration `flag:"poll-interval" usage:"interval between polls of each daemon; a daemon that is expensive to poll is polled less often"`

	ConnectTimeout        time.Duration `flag:"http-client-connect-timeout" usage:"timeout for connecting to nsqd or nsqlookupd"`
	RequestTimeout        time.Duration `flag:"http-client-request-timeout" usage:"timeout for a request to nsqd or nsqlookupd"`
	TLSInsecureSkipVerify bool          `flag:"http-client-tls-insecure-skip-verify" usage:"do not verify the TLS certificates of nsqd and nsqlookupd"`
	ClientTLSRootCAFile   string        `flag:"http-client-tls-root-ca-file" usage:"CA file (PEM) for verifying the certificates of nsqd and nsqlookupd"`
	LookupdToken          string        `flag:"lookupd-token" usage:"bearer token for nsqlookupds that use --auth-file; set it in the environment or the configuration file to keep it out of the process list"`
	NSQDToken             string        `flag:"nsqd-token" usage:"bearer token for nsqds that use --auth-file; set it in the environment or the configuration file to keep it out of the process list"`
	ClientTLSCert         string        `flag:"http-client-tls-cert" usage:"client certificate (PEM) presented to nsqd and nsqlookupd"`
	ClientTLSKey          string        `flag:"http-client-tls-key" usage:"private key (PEM) of --http-client-tls-cert"`

	// Graphite and statsd.
	GraphiteURL         string        `flag:"graphite-url" usage:"URL of the Graphite server"`
	ProxyGraphite       bool          `flag:"proxy-graphite" usage:"proxy /render requests to Graphite"`
	StatsdPrefix        string        `flag:"statsd-prefix" usage:"prefix of the keys that nsqds send to statsd; %s stands for the host"`
	StatsdCounterFormat string        `flag:"statsd-counter-format" usage:"format that statsd applies to counter keys; if empty, keys are unchanged"`
	StatsdGaugeFormat   string        `flag:"statsd-gauge-format" usage:"format that statsd applies to gauge keys; if empty, keys are unchanged"`
	StatsdInterval      time.Duration `flag:"statsd-interval" usage:"interval at which the nsqds send to statsd; must match their --statsd-interval"`

	// Access control.
	AllowConfigFromCIDR string   `flag:"allow-config-from-cidr" usage:"comma-separated networks (CIDR) and hosts that may use /config/OPTION (all, if empty); without users, only they and loopback may read messages and use the actions that upstream NSQ lacks"`
	ACLHTTPHeader       string   `flag:"acl-http-header" usage:"HTTP header in which a trusted proxy passes the authenticated user name"`
	AdminUsers          []string `flag:"admin-user" cfg:"admin_users" usage:"user with the admin role; without this flag and --auth-file, all clients are admins"`
	TrustedProxyCIDRs   []string `flag:"acl-trusted-proxy-cidr" usage:"network (CIDR) of proxies trusted to set --acl-http-header (default: 127.0.0.0/8 and ::1/128; with --auth-file: none)"`
	AuthFile            string   `flag:"auth-file" usage:"TOML file of users: [users.NAME] with role (viewer, operator or admin), password (bcrypt) and/or token_sha256; anonymous = ROLE for unauthenticated clients; reloaded when it changes"`
	TrustedOrigins      []string `flag:"trusted-origin" usage:"origin (<scheme>://<host>[:<port>]) allowed to submit cross-origin actions, such as a proxy that changes the Host header"`
	TLSCert             string   `flag:"tls-cert" usage:"server certificate (PEM); enables HTTPS, and leaves only the health checks on plain HTTP"`
	TLSKey              string   `flag:"tls-key" usage:"private key (PEM) of --tls-cert"`
	DisableMessageView  bool     `flag:"disable-message-view" usage:"hide message bodies from all users"`

	NotificationHTTPEndpoint string `flag:"notification-http-endpoint" usage:"URL that receives a POST request for each administrative action"`

	// Log.
	LogLevel  logline.Level `flag:"log-level" usage:"minimum log level: debug, info, warn, error or fatal"`
	LogPrefix string        `flag:"log-prefix" usage:"log message prefix"`
	LogFormat string        `flag:"log-format" usage:"log format: stock (upstream NSQ's text format) or json"`
	Verbose   bool          `flag:"verbose" usage:"accepted for compatibility; has no effect"`
}

// DefaultOptions returns the default options.
func DefaultOptions() *Options {
	return &Options{
		HTTPAddress:         "0.0.0.0:4171",
		BasePath:            "/",
		PollInterval:        time.Second,
		ConnectTimeout:      2 * time.Second,
		RequestTimeout:      5 * time.Second,
		StatsdPrefix:        "nsq.%s",
		StatsdCounterFormat: "stats.counters.%s.count",
		StatsdGaugeFormat:   "stats.gauges.%s",
		StatsdInterval:      time.Minute,
		AllowConfigFromCIDR: "127.0.0.1/8",
		ACLHTTPHeader:       "X-Forwarded-User",
		LogLevel:            logline.Level(hclog.Info),
		LogPrefix:           "[nsqadmin] ",
		LogFormat:           "stock",
	}
}

// Validate is Check without the warnings.
func (o *Options) Validate() error {
	_, err := o.Check()
	return err
}

// Check validates the options and normalizes the base path to "/" or "/a/b". A questionable
// value with which upstream nsqadmin works yields a warning and is replaced if necessary.
// Errors and warnings name the flag.
//
// Unlike upstream, Check resolves no names. Open warns of a name that does not resolve, and
// the pages show that daemon as down.
func (o *Options) Check() (warnings []string, err error) {
	var w typed.Warnings
	if err := o.validate(&w); err != nil {
		return nil, err
	}
	return w, nil
}

func (o *Options) validate(w *typed.Warnings) (err error) {
	if len(o.NSQDHTTPAddresses) == 0 && len(o.LookupdHTTPAddresses) == 0 {
		return errors.New("--nsqd-http-address or --lookupd-http-address required") // upstream's text, like the next
	}
	if len(o.NSQDHTTPAddresses) != 0 && len(o.LookupdHTTPAddresses) != 0 {
		return errors.New("use --nsqd-http-address or --lookupd-http-address not both")
	}

	if o.LookupdHTTPAddresses, err = completeEndpoints("lookupd-http-address", o.LookupdHTTPAddresses); err != nil {
		return err
	}
	if o.NSQDHTTPAddresses, err = completeEndpoints("nsqd-http-address", o.NSQDHTTPAddresses); err != nil {
		return err
	}
	if o.HTTPAddress, err = typed.ListenAddress(w, "http-address", o.HTTPAddress); err != nil {
		return err
	}

	if o.PollInterval < 100*time.Millisecond {
		return errors.New("--poll-interval must be at least 100ms")
	}
	typed.FitHTTPTimeout(w, "http-client-connect-timeout", &o.ConnectTimeout)
	typed.FitHTTPTimeout(w, "http-client-request-timeout", &o.RequestTimeout)

	o.BasePath = path.Clean("/" + o.BasePath)
	if strings.ContainsAny(o.BasePath, "{}*?#%") {
		return fmt.Errorf("--base-path %s must be a plain path, without any of {}*?#%%", o.BasePath)
	}

	o.disableUnusableIntegrations(w)
	return o.validateAccess(w)
}

// completeEndpoints returns the daemon addresses of a flag in their complete form.
func completeEndpoints(flag string, addresses []string) ([]string, error) {
	complete := slices.Clone(addresses)
	for i, address := range addresses {
		complete[i] = typed.CompleteEndpoint(address)
		if err := typed.Endpoint(complete[i]); err != nil {
			return nil, fmt.Errorf("failed to resolve --%s (%s) - %w", flag, address, err) // upstream's text
		}
	}
	return complete, nil
}

// disableUnusableIntegrations disables Graphite and notifications if their options are unusable.
// The rest of nsqadmin works without them.
func (o *Options) disableUnusableIntegrations(w *typed.Warnings) {
	if o.GraphiteURL != "" && !isHTTPURL(o.GraphiteURL) {
		w.Addf("--graphite-url is not an http or https URL; Graphite is disabled")
		o.GraphiteURL = ""
	}
	if o.ProxyGraphite && o.GraphiteURL == "" {
		w.Addf("--proxy-graphite has no effect without --graphite-url")
		o.ProxyGraphite = false
	}
	typed.Fit(w, "statsd-interval", &o.StatsdInterval, time.Second, typed.Forever, time.Second)
	if o.NotificationHTTPEndpoint != "" && !isHTTPURL(o.NotificationHTTPEndpoint) {
		w.Addf("--notification-http-endpoint is not an http or https URL; notifications are disabled") // its path is often a secret
		o.NotificationHTTPEndpoint = ""
	}
}

func isHTTPURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != "" && (u.Scheme == "http" || u.Scheme == "https")
}

func (o *Options) validateAccess(w *typed.Warnings) error {
	if o.ClientTLSCert != "" && o.ClientTLSKey == "" {
		return errors.New("--http-client-tls-key must be specified with --http-client-tls-cert") // upstream's text, like the next
	}
	if o.ClientTLSKey != "" && o.ClientTLSCert == "" {
		return errors.New("--http-client-tls-cert must be specified with --http-client-tls-key")
	}
	if (o.TLSCert == "") != (o.TLSKey == "") {
		return errors.New("--tls-cert and --tls-key must be specified together")
	}
	if _, err := access.ParseHosts(o.AllowConfigFromCIDR); err != nil {
		return fmt.Errorf("failed to parse --allow-config-from-cidr (%s) - %w", o.AllowConfigFromCIDR, err)
	}
	for _, cidr := range o.TrustedProxyCIDRs {
		if _, err := netip.ParsePrefix(cidr); err != nil {
			return fmt.Errorf("failed to parse --acl-trusted-proxy-cidr (%s) - %w", cidr, err)
		}
	}
	if len(o.AdminUsers) > 0 && o.ACLHTTPHeader == "" && o.AuthFile == "" {
		w.Addf("--admin-user matches no user without --acl-http-header or --auth-file; nsqadmin is read-only")
	}
	return nil
}
