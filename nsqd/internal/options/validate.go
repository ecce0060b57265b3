package options

import (
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/cli/mask"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/access"
	"nsqraft/nsqd/internal/lookup"
)

// TLSRequired is the value of --tls-required, which selects the clients that must use TLS.
type TLSRequired int

// The values of TLSRequired.
const (
	TLSOptional       TLSRequired = iota
	TLSRequiredForTCP             // tcp-https: plain HTTP is still served
	TLSRequiredForAll
)

// UnmarshalText implements encoding.TextUnmarshaler.
func (r *TLSRequired) UnmarshalText(text []byte) error {
	s := strings.ToLower(string(text))
	if s == "tcp-https" {
		*r = TLSRequiredForTCP
		return nil
	}
	required, err := strconv.ParseBool(s)
	if err != nil {
		return fmt.Errorf("%q is not true, false or tcp-https", text)
	}
	*r = TLSOptional
	if required {
		*r = TLSRequiredForAll
	}
	return nil
}

// String returns the text of r.
func (r TLSRequired) String() string {
	switch r {
	case TLSOptional:
		return "false"
	case TLSRequiredForTCP:
		return "tcp-https"
	default:
		return "true"
	}
}

// IsBoolFlag allows the flag to be given without a value, which means true.
func (r TLSRequired) IsBoolFlag() bool { return true }

// TLSVersion is a version number as defined by crypto/tls; 0 selects the default.
type TLSVersion uint16

// TLS12 is the default of --tls-min-version.
const TLS12 = TLSVersion(tls.VersionTLS12)

// tlsVersions lists the version names in the order of their consecutive numbers.
var tlsVersions = []string{"tls1.0", "tls1.1", "tls1.2", "tls1.3"}

// UnmarshalText implements encoding.TextUnmarshaler. An empty text selects the default, as in
// upstream nsqd.
func (v *TLSVersion) UnmarshalText(text []byte) error {
	if len(text) == 0 {
		*v = 0
		return nil
	}
	i := slices.Index(tlsVersions, strings.ToLower(string(text)))
	if i < 0 {
		return fmt.Errorf("%q is not a TLS version (%s)", text, strings.Join(tlsVersions, ", "))
	}
	*v = TLSVersion(tls.VersionTLS10 + i)
	return nil
}

// String returns the text of v.
func (v TLSVersion) String() string {
	if i := int(v) - tls.VersionTLS10; i >= 0 && i < len(tlsVersions) {
		return tlsVersions[i]
	}
	return strconv.Itoa(int(v))
}

// Percentiles are the quantiles of --e2e-processing-latency-percentile, in the order of
// /stats. As in upstream nsqd, flags are sorted from high to low and a file keeps its order.
type Percentiles []float64

// Len implements sort.Interface.
func (p Percentiles) Len() int { return len(p) }

// Less implements sort.Interface for descending order.
func (p Percentiles) Less(i, j int) bool { return p[i] > p[j] }

// Swap implements sort.Interface.
func (p Percentiles) Swap(i, j int) { p[i], p[j] = p[j], p[i] }

// UnmarshalText implements encoding.TextUnmarshaler for comma-separated numbers.
func (p *Percentiles) UnmarshalText(text []byte) error {
	var all Percentiles
	for _, s := range strings.FieldsFunc(string(text), func(r rune) bool { return r == ',' }) {
		q, err := strconv.ParseFloat(strings.TrimSpace(s), 64)
		if err != nil {
			return fmt.Errorf("%q is not a number", s)
		}
		all = append(all, q)
	}
	*p = all
	return nil
}

// String returns the text of p.
func (p Percentiles) String() string {
	texts := make([]string, len(p))
	for i, q := range p {
		texts[i] = strconv.FormatFloat(q, 'g', -1, 64)
	}
	return strings.Join(texts, ",")
}

const (
	// maxName is the maximum length of a name sent to nsqlookupd, which enforces the same limit.
	maxName = 255
	// maxLookupds bounds the nsqlookupds, and so the connections and goroutines, that PUT /config
	// can request.
	maxLookupds = 100
)

// Validate is Check without the warnings.
func (o *Options) Validate() error {
	_, err := o.Check()
	return err
}

// Check validates the options and sets the derived options. A questionable
// value with which upstream nsqd works yields a warning and is replaced if necessary. Errors
// and warnings name the flag. Check opens no files.
func (o *Options) Check() (warnings []string, err error) {
	if err := o.validateLimits(); err != nil {
		return nil, err
	}
	var w typed.Warnings
	o.clampLimits(&w)
	for _, check := range []func(*typed.Warnings) error{
		o.validateListeners, o.validateBroadcastAddress, o.validatePeers, o.validateStrings, o.validateTLS, o.validatePercentiles,
	} {
		if err := check(&w); err != nil {
			return nil, err
		}
	}
	if o.MaxDeferTimeout == 0 {
		o.MaxDeferTimeout = o.MaxReqTimeout
	}
	if o.CopiesRequired == 0 {
		o.CopiesRequired = o.Copies
	}
	return w, nil
}

// minTakeoverAfter is the minimum of --takeover-after. Any restart of an nsqd takes longer.
const minTakeoverAfter = 100 * time.Millisecond

func (o *Options) validateListeners(w *typed.Warnings) (err error) {
	if o.TCPAddress == "" {
		return errors.New("--tcp-address must be host:port or the path of a unix socket")
	}
	if o.TCPAddress, err = typed.Listener(w, "tcp-address", o.TCPAddress); err != nil {
		return err
	}
	if o.HTTPAddress != "" {
		if o.HTTPAddress, err = typed.Listener(w, "http-address", o.HTTPAddress); err != nil {
			return err
		}
	}
	if o.HTTPSAddress != "" && o.TLSCert != "" {
		o.HTTPSAddress, err = typed.ListenAddress(w, "https-address", o.HTTPSAddress)
	}
	return err
}

func (o *Options) validateBroadcastAddress(w *typed.Warnings) error {
	if err := validText("broadcast-address", o.BroadcastAddress); err != nil { // nsqlookupd would reject it
		w.Addf("%v; using the hostname", err)
		o.BroadcastAddress = ""
	}
	if o.BroadcastAddress == "" {
		host, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("--broadcast-address is required because the hostname is unknown: %w", err)
		}
		o.BroadcastAddress = host
	}
	switch host, err := typed.Host(o.BroadcastAddress); {
	case err == nil:
		o.BroadcastAddress = host
	case o.Copies > 1:
		return fmt.Errorf("--broadcast-address %w; --copies=2 requires an address that other nsqds can connect to", err)
	default:
		w.Addf("--broadcast-address %v; clients that discover this nsqd through nsqlookupd may fail to connect", err)
	}
	return nil
}

func (o *Options) validatePeers(w *typed.Warnings) (err error) {
	// Without any usable nsqlookupd, nsqd still serves the clients that connect directly.
	o.LookupdTCPAddresses, err = typed.Usable(w, "lookupd-tcp-address", o.LookupdTCPAddresses, typed.Address)
	if err != nil && o.Copies > 1 {
		return err
	}

	// Without any usable auth server, nsqd would admit every client.
	o.AuthHTTPAddresses, err = typed.Usable(w, "auth-http-address", o.AuthHTTPAddresses, func(address string) error {
		return typed.Endpoint(typed.CompleteEndpoint(typed.WithScheme(address)))
	})
	if err != nil {
		return err
	}

	if o.StatsdAddress != "" {
		if err := typed.Address(o.StatsdAddress); err != nil {
			w.Addf("--statsd-address %v; statsd is disabled", err)
			o.StatsdAddress = ""
		}
	}

	_, err = access.ParseHosts(o.AllowConfigFromCIDR)
	return err
}

// ValidateLookupds validates the list of nsqlookupds in a PUT /config request.
func ValidateLookupds(addrs []string) error {
	if len(addrs) > maxLookupds {
		return fmt.Errorf("has %d addresses; the maximum is %d", len(addrs), maxLookupds)
	}
	for _, addr := range addrs {
		if err := typed.Address(addr); err != nil {
			return err
		}
	}
	return nil
}

// validText rejects a value that is too long or contains a control character.
func validText(flag, value string) error {
	if len(value) > maxName {
		return fmt.Errorf("--%s is %d bytes long; the maximum is %d", flag, len(value), maxName)
	}
	if strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return fmt.Errorf("--%s %q contains a control character", flag, mask.Option(flag, value))
	}
	return nil
}

func (o *Options) validateStrings(w *typed.Warnings) error {
	if err := validText("statsd-prefix", o.StatsdPrefix); err != nil {
		w.Addf("%v; statsd may reject the metrics", err)
	}
	for _, s := range []struct{ flag, value string }{
		{"topology-zone", o.TopologyZone},
		{"topology-region", o.TopologyRegion},
		{"failure-domain", o.FailureDomain},
		{"copies-auth-secret", o.CopiesAuthSecret},
	} {
		if err := validText(s.flag, s.value); err != nil {
			return err
		}
	}

	switch {
	case o.Copies > 1 && len(o.LookupdTCPAddresses) == 0:
		return errors.New("--copies=2 requires --lookupd-tcp-address, because replicas are discovered through nsqlookupd")
	case o.CopiesRequired > o.Copies:
		return errors.New("--copies-required=2 requires --copies=2")
	case o.TakeoverAfter > 0 && o.TakeoverAfter < minTakeoverAfter:
		return fmt.Errorf("--takeover-after %v is shorter than any nsqd restart; "+
			"a number without a unit is in milliseconds, so write 5s for five seconds", o.TakeoverAfter)
	case o.TakeoverAfterStop > 0 && o.TakeoverAfter == 0:
		w.Addf("--takeover-after-stop has no effect: it requires automatic failover, which --takeover-after=0 disables")
		o.TakeoverAfterStop = 0
	case o.TakeoverAfterStop > 0 && o.TakeoverAfterStop < o.TakeoverAfter:
		w.Addf("--takeover-after-stop=%v is shorter than --takeover-after; using %v", o.TakeoverAfterStop, o.TakeoverAfter)
		o.TakeoverAfterStop = o.TakeoverAfter
	}
	if o.CopiesPreferOwnRegion && o.TopologyRegion == "" {
		w.Addf("--copies-prefer-own-region has no effect: it requires --topology-region")
	}

	for _, e := range o.EnableExperiments {
		if e != ExperimentTopology {
			return fmt.Errorf("--enable-experiment %q is unknown; the only experiment is %s", e, ExperimentTopology)
		}
	}
	o.AuthHTTPMethod = strings.ToLower(o.AuthHTTPMethod)
	if o.AuthHTTPMethod != "get" && o.AuthHTTPMethod != "post" {
		return fmt.Errorf("--auth-http-request-method must be get or post, not %q", o.AuthHTTPMethod)
	}
	if o.LogFormat != "" && o.LogFormat != "stock" && o.LogFormat != "json" {
		return fmt.Errorf("--log-format must be stock or json, not %q", o.LogFormat)
	}
	if _, known := lookup.ChannelModes[o.FollowChannels]; !known {
		return fmt.Errorf("--follow-channels must be all, declared or none, not %q", o.FollowChannels)
	}
	if o.SigtermMode != "shutdown" && o.SigtermMode != "drain" {
		return fmt.Errorf("--sigterm-mode must be shutdown or drain, not %q", o.SigtermMode)
	}
	return nil
}

func (o *Options) validateTLS(w *typed.Warnings) error {
	if (o.TLSCert == "") != (o.TLSKey == "") {
		return errors.New("--tls-cert and --tls-key must be set together")
	}

	if policy := o.TLSClientAuthPolicy; policy != "" && policy != "require" && policy != "require-verify" {
		// Upstream reads every unknown policy as "none". A misspelled request for client
		// certificates must not admit clients without one.
		if lower := strings.ToLower(policy); strings.Contains(lower, "requi") || strings.Contains(lower, "verif") || o.TLSCert == "" {
			return fmt.Errorf("--tls-client-auth-policy must be require, require-verify or empty, not %q", policy)
		}
		w.Addf("--tls-client-auth-policy %q is neither require nor require-verify; "+
			"TLS is required, but client certificates are not checked", policy)
	}
	if o.AuthFile != "" && o.TLSClientAuthPolicy == "require" {
		w.Addf("--tls-client-auth-policy=require does not verify certificates, so they match no user in --auth-file; use require-verify")
	}

	if o.TLSClientAuthPolicy != "" && o.TLSRequired == TLSOptional {
		o.TLSRequired = TLSRequiredForAll
	}

	if o.TLSMinVersion == 0 {
		o.TLSMinVersion = TLS12
	}
	if o.TLSMinVersion < tls.VersionTLS10 || o.TLSMinVersion > tls.VersionTLS13 {
		return fmt.Errorf("--tls-min-version must be one of %s", strings.Join(tlsVersions, ", "))
	}

	if o.TLSRequired != TLSOptional && o.TLSCert == "" {
		return errors.New("cannot require TLS client connections without TLS key and cert") // upstream's text
	}
	return nil
}

func (o *Options) validatePercentiles(w *typed.Warnings) error {
	if slices.ContainsFunc(o.E2EPercentiles, math.IsNaN) {
		w.Addf("--e2e-processing-latency-percentile: NaN is not a percentile; ignoring this value")
		o.E2EPercentiles = slices.DeleteFunc(slices.Clone(o.E2EPercentiles), math.IsNaN)
	}
	for _, q := range o.E2EPercentiles {
		if q <= 0 || q > 1 {
			return fmt.Errorf("invalid E2E processing latency percentile: %v", q) // upstream's text
		}
	}
	return nil
}
