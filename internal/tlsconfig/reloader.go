package tlsconfig

import (
	"crypto/tls"
	"fmt"
	"sync/atomic"
)

// Options names the PEM files of one TLS endpoint and holds its settings.
type Options struct {
	Cert, Key string // if Cert is empty, no certificate is presented
	CA        string // if empty, the system's CAs are trusted

	RequireFiles bool // an empty path is an error
	SkipInvalid  bool // invalid blocks of the CA file are skipped, as in upstream NSQ

	MinVersion uint16
	ClientAuth tls.ClientAuthType

	// PairError and CAError are the formats of the errors for Cert and Key, and for CA. Each
	// contains one %w for the cause.
	PairError, CAError string
}

// Configs holds the result of reading the files once. A Reloader shares it among connections:
// clone a configuration before changing it.
type Configs struct {
	Server    *tls.Config // for accepting; nil without a certificate
	Client    *tls.Config // for dialling
	Anonymous *tls.Config // like Client, but presents no certificate

	Certificates []tls.Certificate // the certificate, or none
	Skipped      []string          // describes the skipped blocks of the CA file
}

// Load reads the files that o names. All returned configurations reject the certificates that
// the CA file revokes.
func Load(o Options) (*Configs, error) {
	c := &Configs{Anonymous: &tls.Config{MinVersion: o.MinVersion}}
	if o.Cert != "" || o.RequireFiles {
		pair, err := KeyPair(o.Cert, o.Key)
		if err != nil {
			return nil, fmt.Errorf(o.PairError, err)
		}
		c.Certificates = []tls.Certificate{pair}
		c.Server = &tls.Config{MinVersion: o.MinVersion, Certificates: c.Certificates, ClientAuth: o.ClientAuth}
	}
	if o.CA != "" || o.RequireFiles {
		read := Authorities
		if o.SkipInvalid {
			read = Bundle
		}
		trust, err := read(o.CA)
		if err != nil {
			return nil, fmt.Errorf(o.CAError, err)
		}
		c.Skipped = trust.Skipped
		c.Anonymous.RootCAs, c.Anonymous.VerifyConnection = trust.Pool, trust.Verify
		if c.Server != nil {
			c.Server.ClientCAs, c.Server.VerifyConnection = trust.Pool, trust.Verify
		}
	}
	c.Client = c.Anonymous.Clone()
	c.Client.Certificates = c.Certificates
	return c, nil
}

// A Reloader holds the most recently loaded Configs. It is safe for concurrent use.
type Reloader struct {
	opts    Options
	current atomic.Pointer[Configs]
}

// NewReloader reads the files that o names. After an error, the returned Reloader has no Configs
// until Reload succeeds.
func NewReloader(o Options) (*Reloader, error) {
	r := &Reloader{opts: o}
	return r, r.Reload()
}

// Reload reads the files again. After an error in any file, the previous Configs remain in use.
func (r *Reloader) Reload() error {
	configs, err := Load(r.opts)
	if err == nil {
		r.current.Store(configs)
	}
	return err
}

// Current returns the most recently loaded Configs. Call it for each connection, so that reloads
// take effect.
func (r *Reloader) Current() *Configs { return r.current.Load() }

// CertFile returns the path of the certificate.
func (r *Reloader) CertFile() string { return r.opts.Cert }
