package consume

import (
	"crypto/tls"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/tlsconfig"
)

// ClientOption is the value of --consumer-opt and --producer-opt: a go-nsq setting in the form
// `option,value`. It reads certificate files by the same rules as the daemons.
type ClientOption struct {
	Config  *nsq.Config
	Lenient bool // an invalid option is a warning, as in upstream nsq_to_file

	cert, key string
	ignored   typed.Warnings
}

// Set implements flag.Value.
func (o *ClientOption) Set(text string) error {
	err := o.set(text)
	if err != nil && o.Lenient {
		o.ignored.Addf("%v; ignoring this option", err)
		return nil
	}
	return err
}

func (o *ClientOption) set(text string) error {
	name, value, hasValue := strings.Cut(text, ",")
	name, value = strings.ReplaceAll(strings.TrimSpace(name), "-", "_"), strings.TrimSpace(value)
	if i := strings.IndexAny(name, " =:"); i >= 0 {
		return fmt.Errorf("separate the option and its value with a comma, not %q", name[i])
	}
	value = o.fit(name, value)
	switch name {
	case "tls_cert":
		o.cert = value
	case "tls_key":
		o.key = value
	case "tls_root_ca_file":
		trust, err := tlsconfig.Bundle(value)
		if err != nil {
			return err
		}
		o.ignored = append(o.ignored, trust.Skipped...)
		config, err := o.tls()
		if err == nil {
			config.RootCAs, config.VerifyConnection = trust.Pool, trust.Verify
		}
		return err
	default:
		if hasValue {
			// An empty value is valid for a string option. For a bool it means true.
			if err := o.Config.Set(name, value); err == nil || value != "" {
				return err
			}
		}
		return o.Config.Set(name, true)
	}
	if o.cert == "" || o.key == "" {
		return nil // a later flag may set the other file
	}
	pair, err := tlsconfig.KeyPair(o.cert, o.key)
	if err != nil {
		return err
	}
	config, err := o.tls()
	if err == nil {
		config.Certificates = []tls.Certificate{pair}
	}
	return err
}

// MaxDialTimeout is the longest dial_timeout that go-nsq accepts.
const MaxDialTimeout = time.Minute

// fit limits, with a warning, the values that upstream NSQ's utilities accept and go-nsq rejects.
func (o *ClientOption) fit(name, value string) string {
	limit := value
	switch name {
	case "dial_timeout":
		if d, err := time.ParseDuration(value); err == nil && (d == 0 || d > MaxDialTimeout) { // 0 means no timeout
			limit = MaxDialTimeout.String()
		}
	case "max_attempts":
		if n, err := strconv.ParseUint(value, 10, 64); err == nil && n > math.MaxUint16 {
			limit = strconv.Itoa(math.MaxUint16)
		}
	}
	if limit != value {
		o.ignored.Addf("%s %s is out of range; using %s", name, value, limit)
	}
	return limit
}

// tls returns go-nsq's TLS configuration. go-nsq creates it when the first TLS option is set.
func (o *ClientOption) tls() (*tls.Config, error) {
	if o.Config.TlsConfig == nil {
		if err := o.Config.Set("tls_insecure_skip_verify", false); err != nil {
			return nil, err
		}
	}
	return o.Config.TlsConfig, nil
}

// Warnings implements command.Warner.
func (o *ClientOption) Warnings() []string {
	if (o.cert == "") != (o.key == "") {
		return append(o.ignored, "tls_cert and tls_key must be set together; no client certificate is presented")
	}
	return o.ignored
}

// Discreet implements command.Discreet: auth_secret is one of the options.
func (o *ClientOption) Discreet() {}

// String implements flag.Value.
func (o *ClientOption) String() string { return "" }
