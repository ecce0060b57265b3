// Package credentials defines the flags and environment variables with which the operator
// tools authenticate to secured daemons and verify their certificates.
package credentials

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net/http"

	"github.com/spf13/pflag"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/tlsconfig"
)

// Credentials can be shared by any number of connections. The zero value presents no
// credentials and trusts the system's CAs.
type Credentials struct {
	TLS          *tls.Config      // nil if no TLS option was set
	Trust        *tlsconfig.Trust // the CA file; nil without one
	LookupdToken string           // sent only to nsqlookupds; may be empty
	NSQDToken    string           // sent only to nsqds; may be empty
}

// Authorize adds the bearer token, if any, to a request for an nsqlookupd.
func (c Credentials) Authorize(req *http.Request) {
	if c.LookupdToken != "" {
		req.Header.Set("Authorization", "Bearer "+c.LookupdToken)
	}
}

// Flags holds the values of the credential flags.
type Flags struct {
	authority, cert, key string // paths; if empty, the system's CAs and no client certificate are used
	token                string // for nsqlookupds
	nsqdToken            string
	insecure             bool
}

// Register adds the flags to flags.
func (f *Flags) Register(flags *pflag.FlagSet) {
	flags.StringVar(&f.authority, "tls-root-ca-file", "",
		"`file` with the CA certificates used to verify the daemons (default: $NSQ_TLS_ROOT_CA_FILE, else the system's CAs)")
	flags.StringVar(&f.cert, "tls-cert", "",
		"`file` with the client certificate to present to daemons that require one (default: $NSQ_TLS_CERT)")
	flags.StringVar(&f.key, "tls-key", "", "`file` with the private key for --tls-cert (default: $NSQ_TLS_KEY)")
	flags.StringVar(&f.token, "lookupd-token", "",
		"bearer `token` for nsqlookupds that use --auth-file; "+
			"other local users can see flags, so prefer the variable (default: $NSQ_LOOKUPD_TOKEN)")
	flags.BoolVar(&f.insecure, "tls-insecure-skip-verify", false, "do not verify the daemons' certificates (insecure)")
}

// RegisterNSQDToken adds the flag for tools that use nsqd's HTTP API.
func (f *Flags) RegisterNSQDToken(flags *pflag.FlagSet) {
	flags.StringVar(&f.nsqdToken, "nsqd-token", "",
		"bearer `token` for nsqds that use --auth-file; "+
			"other local users can see flags, so prefer the variable (default: $NSQ_NSQD_TOKEN)")
}

// Read loads the credentials. Unset flags fall back to env, which behaves like os.LookupEnv.
// Errors name the flag.
func (f *Flags) Read(env func(string) (string, bool)) (Credentials, error) {
	from := func(flag, variable string) string {
		value, _ := env(variable)
		return typed.Trim(cmp.Or(flag, typed.Unquote(typed.Trim(value))))
	}
	authority := from(f.authority, "NSQ_TLS_ROOT_CA_FILE")
	cert := from(f.cert, "NSQ_TLS_CERT")
	key := from(f.key, "NSQ_TLS_KEY")
	shown := Credentials{LookupdToken: from(f.token, "NSQ_LOOKUPD_TOKEN"), NSQDToken: from(f.nsqdToken, "NSQ_NSQD_TOKEN")}
	if authority+cert+key == "" && !f.insecure {
		return shown, nil
	}
	if (cert == "") != (key == "") {
		return Credentials{}, errors.New("--tls-cert and --tls-key must be set together")
	}
	configs, err := tlsconfig.Load(tlsconfig.Options{
		Cert: cert, Key: key, CA: authority, PairError: "--tls-cert, --tls-key: %w", CAError: "--tls-root-ca-file: %w",
	})
	if err != nil {
		return Credentials{}, err
	}
	shown.TLS, shown.Trust = configs.Client, configs.Trust
	shown.TLS.InsecureSkipVerify = f.insecure
	return shown, nil
}
