package consume

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/cli/command"
	"nsqraft/internal/testing/nsqtest"
)

// Errors omit the option's value, because it may be a secret.
func TestOptionErrorsOmitTheValue(t *testing.T) {
	for args, want := range map[string]string{
		"--producer-opt=auth_secret 4711":  "invalid value for flag -producer-opt: separate the option and its value with a comma, not ' ' (to_nsq --help lists all flags)\n",
		"--producer-opt=auth_secret=4711":  "invalid value for flag -producer-opt: separate the option and its value with a comma, not '=' (to_nsq --help lists all flags)\n",
		"--producer-opt=auth-secrt,4711":   "invalid value for flag -producer-opt: invalid option auth_secrt (to_nsq --help lists all flags)\n",
		"--producer-opt|auth_secret,|4711": `to_nsq: ignoring arguments that are not flags: ["***"]` + "\n",
	} {
		var output bytes.Buffer
		f := command.NewFlags("to_nsq", &output)
		f.Var(&ClientOption{Config: nsq.NewConfig()}, "producer-opt", "")
		f.Parse(strings.Split(args, "|"), &output)
		if output.String() != want {
			t.Errorf("%s: output %q, want %q", args, output.String(), want)
		}
	}
}

// tls_cert and tls_key must both be set, in either order.
func TestClientCertificateRequiresItsKey(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("client")
	cert, key := "--producer-opt=tls_cert,"+ca.File("client.pem"), "--producer-opt=tls-key,"+ca.File("client.key")
	for _, tt := range []struct {
		args []string
		want string // the output
	}{
		{nil, ""},
		{[]string{key, cert}, ""},
		{[]string{cert}, "WARNING: --producer-opt: tls_cert and tls_key must be set together; no client certificate is presented\n"},
		{[]string{key}, "WARNING: --producer-opt: tls_cert and tls_key must be set together; no client certificate is presented\n"},
	} {
		var output bytes.Buffer
		config := nsq.NewConfig()
		f := command.NewFlags("to_nsq", &output)
		f.Var(&ClientOption{Config: config}, "producer-opt", "")
		code, done := f.Parse(tt.args, &output)
		if output.String() != tt.want || done {
			t.Errorf("%s: exit code %d, done %v, output %q; want not done and %q", strings.Join(tt.args, " "), code, done, output.String(), tt.want)
		}
		if presented := config.TlsConfig != nil && len(config.TlsConfig.Certificates) == 1; presented != (len(tt.args) == 2) {
			t.Errorf("%s: client certificate configured = %v, want %v", strings.Join(tt.args, " "), presented, !presented)
		}
	}
}

func TestEmptyOptionValue(t *testing.T) {
	o := &ClientOption{Config: nsq.NewConfig()}
	for _, text := range []string{"auth_secret,", "snappy,", "tls_v1"} {
		if err := o.Set(text); err != nil {
			t.Fatal(err)
		}
	}
	if c := o.Config; c.AuthSecret != "" || !c.Snappy || !c.TlsV1 {
		t.Errorf("auth_secret %q, snappy %v, tls_v1 %v; want empty, true, true", c.AuthSecret, c.Snappy, c.TlsV1)
	}
}

func TestOptionsAboveTheRangeOfGoNSQAreLimited(t *testing.T) {
	for _, tt := range []struct {
		option   string
		dial     time.Duration
		attempts uint16
		warning  string
	}{
		{"dial_timeout,1m", time.Minute, 5, ""},
		{"dial_timeout,2m", time.Minute, 5, "dial_timeout 2m is out of range; using 1m0s"},
		{"dial_timeout,0", time.Minute, 5, "dial_timeout 0 is out of range; using 1m0s"},
		{"max_attempts,65535", time.Second, 65535, ""},
		{"max_attempts,100000", time.Second, 65535, "max_attempts 100000 is out of range; using 65535"},
	} {
		o := &ClientOption{Config: nsq.NewConfig()}
		err := o.Set(tt.option)
		warning := strings.Join(o.Warnings(), "\n")
		if c := o.Config; err != nil || c.DialTimeout != tt.dial || c.MaxAttempts != tt.attempts || warning != tt.warning {
			t.Errorf("%s: %v, dial_timeout %v, max_attempts %d, warning %q; want %+v", tt.option, err, c.DialTimeout, c.MaxAttempts, warning, tt)
		}
	}
}
