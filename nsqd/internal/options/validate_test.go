package options

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestCheckReportsErrorsAndWarnings(t *testing.T) {
	tests := []struct {
		name string
		set  func(*Options)
		want string // part of the error; empty if the options are valid
	}{
		{"defaults", func(*Options) {}, ""},
		{"a required replica without replication", func(o *Options) { o.CopiesRequired = 2 }, "--copies-required=2 requires --copies=2"},
		{"a negative number of required copies", func(o *Options) { o.CopiesRequired = -1 }, "--copies-required must be from 1 to 2"},
		{"highest node id", func(o *Options) { o.NodeID = 1023 }, ""},
		{"node id too high", func(o *Options) { o.NodeID = 1024 }, "--node-id must be [0,1024)"},
		{"negative node id", func(o *Options) { o.NodeID = -1 }, "--node-id must be [0,1024)"},
		{"no TCP", func(o *Options) { o.TCPAddress = "" }, "--tcp-address"},
		{"unix socket", func(o *Options) { o.TCPAddress, o.HTTPAddress = "/run/nsqd.sock", "" }, ""},
		{"only a port", func(o *Options) { o.TCPAddress = "4150" }, `warning: --tcp-address "4150" is not host:port`},
		{"only a host", func(o *Options) { o.HTTPAddress = "127.0.0.1" }, `warning: --http-address "127.0.0.1" is not host:port`},
		{"IPv6 without brackets", func(o *Options) { o.TCPAddress = "::1:4150" }, "warning: --tcp-address"},
		{"a broadcast address with a port", func(o *Options) { o.BroadcastAddress = "10.0.0.5:4150" }, `warning: --broadcast-address "10.0.0.5:4150" must be a host, without a port`},
		{"lookupds", func(o *Options) { o.LookupdTCPAddresses = []string{"a:4160", "[::1]:4160", ":4160"} }, ""},
		{"lookupd without port", func(o *Options) { o.LookupdTCPAddresses = []string{"a"} }, `warning: --lookupd-tcp-address: "a" must be host:port`},
		{"lookupd with a huge port", func(o *Options) { o.LookupdTCPAddresses = []string{"a:70000"} }, "warning: --lookupd-tcp-address"},
		{"lookupd with a newline", func(o *Options) { o.LookupdTCPAddresses = []string{"a\n:1"} }, "warning: --lookupd-tcp-address"},
		{"many lookupds", func(o *Options) { o.LookupdTCPAddresses = slices.Repeat([]string{"a:1"}, 101) }, ""},
		{"auth servers", func(o *Options) { o.AuthHTTPAddresses = []string{"a:80", "https://a/auth?x=1"} }, ""},
		{"auth server with an unsupported scheme", func(o *Options) { o.AuthHTTPAddresses = []string{"ftp://a"} }, "--auth-http-address"},
		{"auth server on port 80", func(o *Options) { o.AuthHTTPAddresses = []string{"a", "a/prefix"} }, ""},
		{"replication with an unreachable address", func(o *Options) { o.Copies, o.BroadcastAddress = 2, "0.0.0.0" }, "--copies=2 requires an address"},
		{"auth method", func(o *Options) { o.AuthHTTPMethod = "POST" }, ""},
		{"bad auth method", func(o *Options) { o.AuthHTTPMethod = "put" }, "--auth-http-request-method"},
		{"no network", func(o *Options) { o.AllowConfigFromCIDR = "" }, ""},
		{"a disk share above the whole", func(o *Options) { o.CopiesDiskPercent = 101 }, "--copies-disk-percent must be from 0 to 100"},
		{"a stop delay without a unit", func(o *Options) { o.TakeoverAfterStop = 600 * time.Millisecond }, "warning: --takeover-after-stop=600ms is shorter than --takeover-after"},
		{"a stop delay without automatic failover", func(o *Options) { o.TakeoverAfter, o.TakeoverAfterStop = 0, time.Hour }, "warning: --takeover-after-stop has no effect"},
		{"a file size without a unit", func(o *Options) { o.MaxBytesPerFile = 100 }, "warning: --max-bytes-per-file is only 100 bytes"},
		{"a reserve without a unit", func(o *Options) { o.DiskReserve = 64 }, "warning: --disk-reserve is only 64 bytes"},
		{"a secret with a newline", func(o *Options) { o.CopiesAuthSecret = "abc\n" }, `--copies-auth-secret "***" contains a control character`},
		{"bad network", func(o *Options) { o.AllowConfigFromCIDR = "127.0.0.1/33" }, "--allow-config-from-cidr"},
		{"no memory queue", func(o *Options) { o.MemQueueSize = 0 }, ""},
		{"negative memory queue", func(o *Options) { o.MemQueueSize = -1 }, "--mem-queue-size must be 0 or greater"},
		{"no output buffering", func(o *Options) { o.OutputBufferTimeout = 0 }, "--output-buffer-timeout"},
		{"no statsd interval", func(o *Options) { o.StatsdInterval = 0 }, "warning: --statsd-interval"},
		{"statsd", func(o *Options) { o.StatsdAddress = "localhost:8125" }, ""},
		{"bad statsd", func(o *Options) { o.StatsdAddress = "localhost" }, "warning: --statsd-address"},
		{"deflate level", func(o *Options) { o.MaxDeflateLevel = 10 }, "--max-deflate-level must be [1,9]"},
		{"TLS without certificate", func(o *Options) { o.TLSRequired = TLSRequiredForAll }, "cannot require TLS client connections without TLS key and cert"},
		{"policy without certificate", func(o *Options) { o.TLSClientAuthPolicy = "require" }, "cannot require TLS client connections without TLS key and cert"},
		{"certificate without key", func(o *Options) { o.TLSCert = "x" }, "--tls-key"},
		{"unknown policy", func(o *Options) { o.TLSClientAuthPolicy = "ask" }, "--tls-client-auth-policy"},
		{"unknown TLS version", func(o *Options) { o.TLSMinVersion = 7 }, "--tls-min-version"},
		{"percentiles", func(o *Options) { o.E2EPercentiles = Percentiles{1, 0.5} }, ""},
		{"percentile 0", func(o *Options) { o.E2EPercentiles = Percentiles{0} }, "invalid E2E processing latency percentile: 0"},
		{"percentile over 1", func(o *Options) { o.E2EPercentiles = Percentiles{1.1} }, "invalid E2E processing latency percentile: 1.1"},
		{"percentile NaN", func(o *Options) { o.E2EPercentiles = Percentiles{math.NaN()} }, "warning: --e2e-processing-latency-percentile"},
		{"experiment", func(o *Options) { o.EnableExperiments = []string{ExperimentTopology} }, ""},
		{"unknown experiment", func(o *Options) { o.EnableExperiments = []string{"x"} }, "--enable-experiment"},
		{"long zone", func(o *Options) { o.TopologyZone = strings.Repeat("z", 256) }, "--topology-zone"},
		{"zone with a newline", func(o *Options) { o.TopologyZone = "z\n" }, "--topology-zone"},
		{"drain", func(o *Options) { o.SigtermMode = "drain" }, ""},
		{"unknown SIGTERM mode", func(o *Options) { o.SigtermMode = "now" }, "--sigterm-mode"},
		{"unknown format", func(o *Options) { o.LogFormat = "xml" }, "--log-format"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o := Default()
			tt.set(o)
			err := checkOptions(o)
			if err != nil && strings.HasPrefix(err.Error(), "warning: ") != strings.HasPrefix(tt.want, "warning: ") {
				t.Errorf("%s: wrong severity: got %v, want %q", tt.name, err, tt.want)
			}
			switch {
			case tt.want == "" && err != nil:
				t.Errorf("got %v, want valid", err)
			case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
				t.Errorf("got %v, want %q in it", err, tt.want)
			}
		})
	}
}

// noEffect lists the numeric flags that are accepted only for compatibility with upstream.
var noEffect = []string{"queue-scan-selection-count", "queue-scan-worker-pool-max"}

func TestEveryNumberHasBounds(t *testing.T) {
	fields := reflect.TypeFor[Options]()
	for i := range fields.NumField() {
		field := fields.Field(i)
		name := field.Tag.Get("flag")
		if k := field.Type.Kind(); (k != reflect.Int && k != reflect.Int64) || name == "tls-required" || name == "log-level" || slices.Contains(noEffect, name) {
			continue
		}
		for _, n := range []int64{math.MinInt64, -1, math.MaxInt64} {
			o := Default()
			reflect.ValueOf(o).Elem().Field(i).SetInt(n)
			if err := checkOptions(o); err == nil || !strings.Contains(err.Error(), "--"+name) {
				t.Errorf("%s=%d: got %v, want an error that names the flag", name, n, err)
			}
			if again, _ := o.Check(); len(again) > 0 {
				t.Errorf("%s=%d: still out of range after Check: %q", name, n, again)
			}
		}
	}
}

func TestValidateSetsDerivedOptions(t *testing.T) {
	o := Default()
	o.MaxReqTimeout, o.TLSCert, o.TLSKey, o.TLSClientAuthPolicy = 2*time.Hour, "c", "k", "require"
	o.TLSMinVersion, o.BroadcastAddress, o.E2EPercentiles = 0, "", Percentiles{0.5, 0.99}
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}
	if o.MaxDeferTimeout != 2*time.Hour {
		t.Errorf("--max-defer-timeout is %v, want the value of --max-req-timeout", o.MaxDeferTimeout)
	}
	if o.TLSRequired != TLSRequiredForAll || o.TLSMinVersion != TLS12 {
		t.Errorf("TLS required %v from %v, want true from tls1.2", o.TLSRequired, o.TLSMinVersion)
	}
	if o.BroadcastAddress == "" {
		t.Error("the broadcast address is empty")
	}
	if !slices.Equal(o.E2EPercentiles, Percentiles{0.5, 0.99}) {
		t.Errorf("percentiles %v, want the order kept", o.E2EPercentiles)
	}
	o = Default()
	o.TLSCert, o.TLSKey, o.TLSClientAuthPolicy, o.TLSRequired = "c", "k", "require-verify", TLSRequiredForTCP
	if err := o.Validate(); err != nil || o.TLSRequired != TLSRequiredForTCP {
		t.Errorf("TLS required is %v, %v; want the client auth policy to keep tcp-https", o.TLSRequired, err)
	}
}

func TestOptionTypesParseAndFormatText(t *testing.T) {
	tests := []struct {
		into interface{ UnmarshalText([]byte) error }
		text string
		want string // the result of String; empty if the text is refused
	}{
		{new(TLSRequired), "true", "true"},
		{new(TLSRequired), "1", "true"},
		{new(TLSRequired), "FALSE", "false"},
		{new(TLSRequired), "TCP-https", "tcp-https"},
		{new(TLSRequired), "https", ""},
		{new(TLSVersion), "tls1.0", "tls1.0"},
		{new(TLSVersion), "TLS1.3", "tls1.3"},
		{new(TLSVersion), "", "0"},
		{new(TLSVersion), "ssl3.0", ""},
		{new(Percentiles), "0.99, 0.5", "0.99,0.5"},
		{new(Percentiles), "0.99,,", "0.99"},
		{new(Percentiles), "x", ""},
	}
	for _, tt := range tests {
		err := tt.into.UnmarshalText([]byte(tt.text))
		got := ""
		if err == nil {
			got = reflect.ValueOf(tt.into).Elem().Interface().(interface{ String() string }).String()
		}
		if got != tt.want {
			t.Errorf("%T %q: got %q, %v, want %q", tt.into, tt.text, got, err, tt.want)
		}
	}
}

// Parsing never panics, and a second Validate changes nothing.
func FuzzOptions(f *testing.F) {
	f.Add("a:1", "true", "tls1.2", "0.5", int64(1), int64(time.Second))
	f.Add("[::1]:x", "tcp-https", "", "NaN,1e-400", int64(-1), int64(math.MaxInt64))
	f.Fuzz(func(t *testing.T, text, required, version, percentiles string, n, d int64) {
		o := Default()
		if o.TLSRequired.UnmarshalText([]byte(required)) != nil || o.TLSMinVersion.UnmarshalText([]byte(version)) != nil ||
			o.E2EPercentiles.UnmarshalText([]byte(percentiles)) != nil {
			return
		}
		o.LookupdTCPAddresses, o.AuthHTTPAddresses, o.StatsdAddress = []string{text}, []string{text}, text
		o.TLSCert, o.TLSKey, o.MemQueueSize, o.SyncTimeout, o.MaxDeferTimeout = "c", "k", n, time.Duration(d), time.Duration(d)
		if o.Validate() != nil {
			return
		}
		once := *o
		once.E2EPercentiles = slices.Clone(o.E2EPercentiles)
		if err := o.Validate(); err != nil || !reflect.DeepEqual(&once, o) {
			t.Errorf("validated once %+v, twice %+v, %v", once, o, err)
		}
	})
}

// checkOptions returns the error of o.Check, or its warnings, each with the prefix "warning: ".
func checkOptions(o *Options) error {
	warnings, err := o.Check()
	for _, w := range warnings {
		err = errors.Join(err, errors.New("warning: "+w))
	}
	return err
}

func TestAStopNeverFailsOverSoonerThanACrash(t *testing.T) {
	for _, tt := range []struct{ crash, stop, want time.Duration }{
		{0, time.Minute, 0},
		{time.Hour, 0, 0},
		{time.Hour, time.Minute, time.Hour},
		{time.Minute, time.Hour, time.Hour},
	} {
		o := Default()
		o.TakeoverAfter, o.TakeoverAfterStop = tt.crash, tt.stop
		if err := o.Validate(); err != nil || o.TakeoverAfterStop != tt.want {
			t.Errorf("%+v: the delay after a stop is %v, %v", tt, o.TakeoverAfterStop, err)
		}
	}
}
