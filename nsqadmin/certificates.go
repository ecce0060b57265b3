package nsqadmin

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/typed"
)

// A certificate is a TLS certificate that nsqadmin presents to its clients or to daemons. It
// may be reloaded at any time, which affects only new connections.
type certificate struct {
	flags     string // prefix of the flag names, for errors
	cert, key string // files
	current   atomic.Pointer[tls.Certificate]
}

func loadCertificate(flags, cert, key string) (*certificate, error) {
	c := &certificate{flags: flags, cert: cert, key: key}
	return c, c.reload()
}

// reload reloads the files. On error, the previous certificate remains in use.
func (c *certificate) reload() error {
	pair, err := typed.KeyPair(c.cert, c.key)
	if err != nil {
		return fmt.Errorf("load --%stls-cert and --%stls-key: %w", c.flags, c.flags, err)
	}
	c.current.Store(&pair)
	return nil
}

// config returns the TLS configuration for a listener. It always uses the latest certificate.
func (c *certificate) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.current.Load(), nil
		},
	}
}

// clientCertificate implements tls.Config.GetClientCertificate. It presents no certificate to a
// server that would not accept this one.
func (c *certificate) clientCertificate(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if pair := c.current.Load(); asked.SupportsCertificate(pair) == nil {
		return pair, nil
	}
	return new(tls.Certificate), nil
}

// clientTLS returns the TLS configuration for connections to daemons. It uses clientCert, which may
// be nil, as the client certificate, and reads the CA file that o names.
func clientTLS(o *Options, clientCert *certificate, log hclog.Logger) (*tls.Config, error) {
	config := &tls.Config{InsecureSkipVerify: o.TLSInsecureSkipVerify}
	if clientCert != nil {
		config.GetClientCertificate = clientCert.clientCertificate
	}
	if o.ClientTLSRootCAFile != "" {
		trust, err := typed.Bundle(o.ClientTLSRootCAFile)
		if err != nil {
			return nil, fmt.Errorf("failed to read TLS root CA file %s - %w", o.ClientTLSRootCAFile, err) // upstream's text
		}
		for _, reason := range trust.Skipped {
			log.Warn("ignoring part of --http-client-tls-root-ca-file", "reason", reason)
		}
		config.RootCAs, config.VerifyConnection = trust.Pool, trust.Verify
	}
	return config, nil
}
