package nsqd

import (
	"crypto/tls"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/tlsconfig"
)

// certificates holds the certificate that this nsqd presents and the CAs that it trusts. They can
// be reloaded at any time; security.reload closes the connections of revoked peers.
type certificates struct {
	*tlsconfig.Reloader
	listening *tls.Config // delegates to Current; nil without a certificate
}

// loadCertificates reads the files that o names; o must be valid. For checkRenewal, see tlsconfig.Options.
func loadCertificates(o *Options, checkRenewal func(before, after *tlsconfig.Configs) error) (*certificates, error) {
	files := tlsconfig.Options{
		Cert: o.TLSCert, Key: o.TLSKey, CA: o.TLSRootCAFile, MinVersion: uint16(o.TLSMinVersion),
		CheckRenewal: checkRenewal,
		// A publisher behind a proxy on its own host verifies 127.0.0.1, which the proxy cannot check.
		Advertised: []string{o.BroadcastAddress, "127.0.0.1"},
		// Both errors start with upstream's text.
		PairError: "failed to build TLS config - %w (--tls-cert, --tls-key)",
		CAError:   "failed to build TLS config - %w (--tls-root-ca-file)",
	}
	switch o.TLSClientAuthPolicy {
	case "require":
		files.ClientAuth = tls.RequireAnyClientCert
	case "require-verify":
		files.ClientAuth = tls.RequireAndVerifyClientCert
	default:
		if o.AuthFile != "" && o.TLSRootCAFile != "" { // a certificate can give the client a role
			files.ClientAuth = tls.VerifyClientCertIfGiven
		}
	}

	reloader, err := tlsconfig.NewReloader(files)
	if err != nil {
		return nil, err
	}

	c := &certificates{Reloader: reloader}
	if files.Cert != "" {
		c.listening = &tls.Config{
			MinVersion: files.MinVersion,
			GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
				return c.Current().Server, nil
			},
		}
	}
	return c, nil
}

// server returns the TLS configuration for incoming connections, which always uses the most
// recently loaded certificates. It returns nil if there is no certificate, which disables TLS.
func (c *certificates) server() *tls.Config { return c.listening }

// client returns the TLS configuration for dialling auth servers. Call it for each connection, so
// that reloads take effect. The result is shared: clone it before changing it.
func (c *certificates) client() *tls.Config { return c.Current().Anonymous }

// lookupd returns the TLS configuration for dialling nsqlookupds and other nsqds. Unlike client, it
// includes this nsqd's certificate.
func (c *certificates) lookupd() *tls.Config { return c.Current().Client.Clone() }

// verify checks a peer's certificate against the most recently loaded CAs and revocations.
func (c *certificates) verify(state tls.ConnectionState) error {
	return c.Current().Trust.Verify(state)
}

// watchPeer returns a function that fails once a reload has made the peer of an established
// connection untrusted: its chain is revoked, has expired, or does not lead to a CA in
// --tls-root-ca-file. Calls of that function must not overlap.
func (c *certificates) watchPeer(state tls.ConnectionState) func() error {
	var checked *tlsconfig.Configs
	var result error
	return func() error {
		if current := c.Current(); current != checked {
			checked = current
			result = current.Trust.Reverify(state)
		}
		return result
	}
}

// warn logs unusable blocks of the CA file, and why peers will reject the certificate in use.
func (c *certificates) warn(log hclog.Logger) { c.Warn(log.Warn, "--tls-root-ca-file", true) }
