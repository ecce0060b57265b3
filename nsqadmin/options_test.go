package nsqadmin

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestOptionsAreValidated(t *testing.T) {
	tests := []struct {
		name   string
		change func(o *Options)
		want   string // in the error; "": none
	}{
		{"the defaults with a lookupd", func(o *Options) {}, ""},
		{"no daemon address", func(o *Options) { o.LookupdHTTPAddresses = nil }, "--nsqd-http-address or --lookupd-http-address required"},
		{"both kinds of address", func(o *Options) { o.NSQDHTTPAddresses = []string{"a:1"} }, "not both"},
		{"a name that cannot be resolved", func(o *Options) { o.LookupdHTTPAddresses = []string{"does-not-exist.invalid:4161"} }, ""},
		{"a URL", func(o *Options) { o.LookupdHTTPAddresses = []string{"https://a.example/lookupd"} }, ""},
		{"no port", func(o *Options) { o.LookupdHTTPAddresses = []string{"localhost"} }, "failed to resolve --lookupd-http-address (localhost) - "},
		{"an nsqd without a port", func(o *Options) { o.LookupdHTTPAddresses, o.NSQDHTTPAddresses = nil, []string{"localhost"} }, "--nsqd-http-address (localhost)"},
		{"an empty port is port 80", func(o *Options) { o.LookupdHTTPAddresses, o.NSQDHTTPAddresses = nil, []string{"localhost:"} }, ""},
		{"a URL without a host", func(o *Options) { o.LookupdHTTPAddresses = []string{"http:///x"} }, "must be host:port or an http or https URL"},
		{"a poll interval that is too short", func(o *Options) { o.PollInterval = time.Millisecond }, "--poll-interval"},
		{"a zero request timeout", func(o *Options) { o.RequestTimeout = 0 }, "warning: --http-client-request-timeout"},
		{"a client certificate without a key", func(o *Options) { o.ClientTLSCert = "c" }, "--http-client-tls-key must be specified with --http-client-tls-cert"},
		{"a client key without a certificate", func(o *Options) { o.ClientTLSKey = "k" }, "--http-client-tls-cert must be specified with --http-client-tls-key"},
		{"a server key without a certificate", func(o *Options) { o.TLSKey = "k" }, "--tls-cert and --tls-key"},
		{"an invalid network", func(o *Options) { o.AllowConfigFromCIDR = "10.0.0.0/33" }, "failed to parse --allow-config-from-cidr (10.0.0.0/33) - "},
		{"no network restriction", func(o *Options) { o.AllowConfigFromCIDR = "" }, ""},
		{"a proxy address without a prefix length", func(o *Options) { o.TrustedProxyCIDRs = []string{"10.0.0.1"} }, "--acl-trusted-proxy-cidr (10.0.0.1)"},
		{"admin users without a user header", func(o *Options) { o.AdminUsers, o.ACLHTTPHeader = []string{"a"}, "" }, "warning: --admin-user"},
		{"a Graphite URL without a scheme", func(o *Options) { o.GraphiteURL = "graphite:80" }, "warning: --graphite-url"},
		{"a Graphite proxy without a URL", func(o *Options) { o.ProxyGraphite = true }, "warning: --proxy-graphite"},
		{"a zero statsd interval", func(o *Options) { o.StatsdInterval = 0 }, "warning: --statsd-interval"},
		{"an endpoint without a host", func(o *Options) { o.NotificationHTTPEndpoint = "hook" }, "warning: --notification-http-endpoint"},
		{"a base path with a pattern", func(o *Options) { o.BasePath = "/{x}" }, "--base-path"},
	}
	for _, tt := range tests {
		o := DefaultOptions()
		o.LookupdHTTPAddresses = []string{"127.0.0.1:4161"}
		tt.change(o)
		err := checkOptions(o)
		if err != nil && strings.HasPrefix(err.Error(), "warning: ") != strings.HasPrefix(tt.want, "warning: ") {
			t.Errorf("%s: wrong severity: got %v, want %q", tt.name, err, tt.want)
		}
		if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: error %v, want %q", tt.name, err, tt.want)
		}
	}
}

func TestBasePathIsNormalized(t *testing.T) {
	for given, want := range map[string]string{"": "/", "/": "/", "nsq": "/nsq", "/nsq/": "/nsq", "//a/../b/c": "/b/c"} {
		o := DefaultOptions()
		o.LookupdHTTPAddresses = []string{"127.0.0.1:4161"}
		o.BasePath = given
		if err := o.Validate(); err != nil || o.BasePath != want {
			t.Errorf("--base-path %q becomes %q, want %q; error %v", given, o.BasePath, want, err)
		}
	}
}

func TestConfigPageHidesSecrets(t *testing.T) {
	o := DefaultOptions()
	o.LookupdToken, o.NotificationHTTPEndpoint, o.GraphiteURL = "4711", "https://hooks.example.com/4711", "http://u:4711@graphite"
	shown := make(map[string]string)
	for _, s := range newPageConfig(o).Settings {
		shown[s.Name] = s.Value
	}
	for name, want := range map[string]string{"lookupd-token": "***", "notification-http-endpoint": "https://hooks.example.com/...", "graphite-url": "http://***@graphite"} {
		if shown[name] != want {
			t.Errorf("--%s is shown as %q, want %q", name, shown[name], want)
		}
	}
}

// checkOptions returns the error of o.Check, or its warnings, each with the prefix "warning: ".
func checkOptions(o *Options) error {
	warnings, err := o.Check()
	for _, w := range warnings {
		err = errors.Join(err, errors.New("warning: "+w))
	}
	return err
}
