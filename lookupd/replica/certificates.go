package replica

import (
	"crypto/tls"

	"nsqraft/internal/server/tlsconfig"
)

// Certificates holds the certificate and the CA for mutual TLS between members. Both sides of a
// connection must present a certificate signed by that CA.
type Certificates struct {
	reloader *tlsconfig.Reloader
}

// LoadCertificates reads the certificate, its key and the CA from PEM files.
func LoadCertificates(cert, key, ca string) (*Certificates, error) {
	reloader, err := tlsconfig.NewReloader(tlsconfig.RaftOptions(cert, key, ca))
	return &Certificates{reloader}, err
}

// Configs returns the configurations for accepting and for dialling.
func (c *Certificates) Configs() (server, client *tls.Config) {
	configs := c.reloader.Current()
	return configs.Server, configs.Client
}

// Reload reads the files again. After an error, the previous certificates remain in use.
func (c *Certificates) Reload() error { return c.reloader.Reload() }
