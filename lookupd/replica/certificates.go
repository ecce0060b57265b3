package replica

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"

	"nsqraft/internal/typed"
)

// Certificates holds the certificate and the CA for mutual TLS between members. Both sides of a
// connection must present a certificate signed by that CA.
type Certificates struct {
	cert, key, ca string // files
	current       atomic.Pointer[tlsPair]
}

type tlsPair struct{ server, client *tls.Config }

// LoadCertificates reads the certificate, its key and the CA from PEM files.
func LoadCertificates(cert, key, ca string) (*Certificates, error) {
	c := &Certificates{cert: cert, key: key, ca: ca}
	return c, c.Reload()
}

// Configs returns the configurations for accepting and for dialling.
func (c *Certificates) Configs() (server, client *tls.Config) {
	pair := c.current.Load()
	return pair.server, pair.client
}

// Reload reads the files again. After an error, the previous certificates remain in use.
func (c *Certificates) Reload() error {
	pair, err := typed.KeyPair(c.cert, c.key)
	if err != nil {
		return fmt.Errorf("--raft-tls-cert, --raft-tls-key: %w", err)
	}
	trust, err := typed.Authorities(c.ca)
	if err != nil {
		return fmt.Errorf("--raft-tls-ca: %w", err)
	}
	c.current.Store(&tlsPair{
		server: &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, ClientCAs: trust.Pool, VerifyConnection: trust.Verify, ClientAuth: tls.RequireAndVerifyClientCert},
		client: &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair}, RootCAs: trust.Pool, VerifyConnection: trust.Verify},
	})
	return nil
}
