package consume

import (
	"bytes"
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/cli/command"
	"nsqraft/internal/testing/nsqtest"
)

// What is wrong is said without the value, which may be auth_secret's.
func TestSecretsAreNotRepeated(t *testing.T) {
	for args, want := range map[string]string{
		"--producer-opt=auth_secret 4711":  "invalid value for flag -producer-opt: separate the option and its value with a comma, not ' ' (to_nsq --help lists all flags)\n",
		"--producer-opt=auth_secret=4711":  "invalid value for flag -producer-opt: separate the option and its value with a comma, not '=' (to_nsq --help lists all flags)\n",
		"--producer-opt=auth-secrt,4711":   "invalid value for flag -producer-opt: invalid option auth_secrt (to_nsq --help lists all flags)\n",
		"--producer-opt|auth_secret,|4711": `to_nsq: ignoring arguments that are not flags: ["***"]` + "\n",
	} {
		var said bytes.Buffer
		f := command.NewFlags("to_nsq", &said)
		f.Var(&ClientOption{Config: nsq.NewConfig()}, "producer-opt", "")
		if f.Parse(strings.Split(args, "|"), &said); said.String() != want {
			t.Errorf("%s: says %q, want %q", args, said.String(), want)
		}
	}
}

// A certificate and its key go together, in any order.
func TestHalfAPair(t *testing.T) {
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
		var said bytes.Buffer
		config := nsq.NewConfig()
		f := command.NewFlags("to_nsq", &said)
		f.Var(&ClientOption{Config: config}, "producer-opt", "")
		code, done := f.Parse(tt.args, &said)
		if said.String() != tt.want || done {
			t.Errorf("%s: code %d, done %v, says %q, want %q", strings.Join(tt.args, " "), code, done, said.String(), tt.want)
		}
		if shown := config.TlsConfig != nil && len(config.TlsConfig.Certificates) == 1; shown != (len(tt.args) == 2) {
			t.Errorf("%s: a certificate is shown: %v", strings.Join(tt.args, " "), shown)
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
