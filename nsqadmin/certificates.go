package nsqadmin

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/typed"
)

// A certificate is what this nsqadmin shows its clients, or daemons. It may be reloaded at any
// time: connections made from then on have the new one.
type certificate struct {
	flags     string // what their names begin with
	cert, key string // files
	current   atomic.Pointer[tls.Certificate]
}

func loadCertificate(flags, cert, key string) (*certificate, error) {
	c := &certificate{flags: flags, cert: cert, key: key}
	return c, c.reload()
}

// reload reads the files anew. On error what was read before stays.
func (c *certificate) reload() error {
	pair, err := typed.KeyPair(c.cert, c.key)
	if err != nil {
		return fmt.Errorf("load --%stls-cert and --%stls-key: %w", c.flags, c.flags, err)
	}
	c.current.Store(&pair)
	return nil
}

// config returns what a listener uses; it follows reloads by itself.
func (c *certificate) config() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: []string{"h2", "http/1.1"},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return c.current.Load(), nil
		},
	}
}

// toShow is a tls.Config.GetClientCertificate. Who would not accept the certificate sees none.
func (c *certificate) toShow(asked *tls.CertificateRequestInfo) (*tls.Certificate, error) {
	if pair := c.current.Load(); asked.SupportsCertificate(pair) == nil {
		return pair, nil
	}
	return new(tls.Certificate), nil
}

// clientTLS returns what is used towards daemons: shown, unless that is nil, and the authorities
// that o names, as their file is now.
func clientTLS(o *Options, shown *certificate, log hclog.Logger) (*tls.Config, error) {
	config := &tls.Config{InsecureSkipVerify: o.TLSInsecureSkipVerify}
	if shown != nil {
		config.GetClientCertificate = shown.toShow
	}
	if o.ClientTLSRootCAFile != "" {
		trust, err := typed.Bundle(o.ClientTLSRootCAFile)
		if err != nil {
			return nil, fmt.Errorf("failed to read TLS root CA file %s - %w", o.ClientTLSRootCAFile, err) // stock's
		}
		for _, reason := range trust.Skipped {
			log.Warn("ignoring part of --http-client-tls-root-ca-file", "reason", reason)
		}
		config.RootCAs, config.VerifyConnection = trust.Pool, trust.Verify
	}
	return config, nil
}
