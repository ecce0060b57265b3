package nsqd

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/typed"
)

// certificates holds the certificate that this nsqd presents and the CAs that it trusts. They can
// be reloaded at any time; only later connections use the new ones.
type certificates struct {
	// Read-only after loadCertificates.
	cert, key, rootCA string // file paths; "" if not set
	minVersion        uint16
	clientAuth        tls.ClientAuthType
	listening         *tls.Config // delegates to current; nil without a certificate

	current atomic.Pointer[tlsConfigs]
}

type tlsConfigs struct {
	server *tls.Config // nil without a certificate
	client *tls.Config
	own    []tls.Certificate // presented to nsqlookupds and other nsqds

	skipped []string // unusable blocks of the CA file
}

// loadCertificates reads the files that o names; o must be valid.
func loadCertificates(o *Options) (*certificates, error) {
	c := &certificates{cert: o.TLSCert, key: o.TLSKey, rootCA: o.TLSRootCAFile, minVersion: uint16(o.TLSMinVersion)}
	switch o.TLSClientAuthPolicy {
	case "require":
		c.clientAuth = tls.RequireAnyClientCert
	case "require-verify":
		c.clientAuth = tls.RequireAndVerifyClientCert
	}
	if err := c.reload(); err != nil {
		return nil, err
	}
	if c.cert != "" {
		c.listening = &tls.Config{
			MinVersion: c.minVersion,
			GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
				return c.current.Load().server, nil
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
func (c *certificates) client() *tls.Config { return c.current.Load().client }

// lookupd returns the TLS configuration for dialling nsqlookupds and other nsqds. Unlike client, it
// includes this nsqd's certificate.
func (c *certificates) lookupd() *tls.Config {
	configs := c.current.Load()
	config := configs.client.Clone()
	config.Certificates = configs.own
	return config
}

// warn logs unusable blocks of the CA file, and why peers will reject the certificate in use.
func (c *certificates) warn(log hclog.Logger) {
	for _, reason := range c.current.Load().skipped {
		log.Warn("ignoring part of --tls-root-ca-file", "reason", reason)
	}
	for _, pair := range c.current.Load().own {
		typed.WarnOfUnfit(log.Warn, c.cert, pair, true)
	}
}

// reload reads the files again. After an error, the previous certificates remain in use.
func (c *certificates) reload() error {
	configs := &tlsConfigs{client: &tls.Config{MinVersion: c.minVersion}}
	if c.cert != "" {
		pair, err := typed.KeyPair(c.cert, c.key)
		if err != nil {
			return fmt.Errorf("failed to build TLS config - %w (--tls-cert, --tls-key)", err) // starts with upstream's text
		}
		configs.own = []tls.Certificate{pair}
		configs.server = &tls.Config{
			MinVersion:   c.minVersion,
			Certificates: []tls.Certificate{pair},
			ClientAuth:   c.clientAuth,
		}
	}
	if c.rootCA != "" {
		trust, err := typed.Bundle(c.rootCA)
		if err != nil {
			return fmt.Errorf("failed to build TLS config - %w (--tls-root-ca-file)", err)
		}
		configs.skipped = trust.Skipped
		configs.client.RootCAs, configs.client.VerifyConnection = trust.Pool, trust.Verify
		if configs.server != nil {
			configs.server.ClientCAs, configs.server.VerifyConnection = trust.Pool, trust.Verify
		}
	}
	c.current.Store(configs)
	return nil
}
