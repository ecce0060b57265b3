package nsqadmin

import (
	"crypto/tls"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/tlsconfig"
)

// A certificate is a TLS certificate that nsqadmin presents to its clients or to daemons. It
// may be reloaded at any time, which affects only new connections.
type certificate struct{ *tlsconfig.Reloader }

// loadCertificate reads a certificate and its key. flags is the prefix of the flag names in errors.
// ca, which may be empty, names a file with its issuers, whose expiry is then monitored too.
func loadCertificate(flags, cert, key, ca string) (*certificate, error) {
	reloader, err := tlsconfig.NewReloader(tlsconfig.Options{
		Cert: cert, Key: key, CA: ca,
		PairError: "load --" + flags + "tls-cert and --" + flags + "tls-key: %w", CAError: "load --" + flags + "tls-root-ca-file: %w",
	})
	return &certificate{reloader}, err
}

// pair returns the most recently loaded certificate with its issuers, for inspection.
func (c *certificate) pair() *tls.Certificate { return &c.Current().Certificates[0] }

// presented returns the most recently loaded certificate as it is sent to peers.
func (c *certificate) presented() *tls.Certificate { return &c.Current().Client.Certificates[0] }

// config returns the TLS configuration for a listener. It always uses the latest certificate.
func (c *certificate) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.presented(), nil
		},
	}
}

// clientCertificate implements tls.Config.GetClientCertificate. It presents no certificate to a
// server that would not accept this one.
func (c *certificate) clientCertificate(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if pair := c.presented(); asked.SupportsCertificate(pair) == nil {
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
		trust, err := tlsconfig.Bundle(o.ClientTLSRootCAFile)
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
