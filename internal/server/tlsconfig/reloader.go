package tlsconfig

import (
	"crypto/tls"
	"fmt"
	"sync"
	"sync/atomic"

	"nsqraft/internal/server/reload"
)

// Options names the PEM files of one TLS endpoint and holds its settings.
type Options struct {
	Cert, Key string // if Cert is empty, no certificate is presented
	CA        string // if empty, the system's CAs are trusted

	RequireFiles bool // an empty path is an error

	// Advertised lists the hosts at which peers connect. A reload refuses a certificate that loses one.
	Advertised []string

	MinVersion uint16
	ClientAuth tls.ClientAuthType

	// PairError and CAError are the formats of the errors for Cert and Key, and for CA. Each
	// contains one %w for the cause.
	PairError, CAError string

	// CheckReload, if not nil, returns an error if a reload must not apply the Configs that it has read.
	CheckReload func(*Configs) error

	// CheckRenewal, if not nil, returns an error if peers would reject a renewed certificate. The argument
	// before has the previous certificate, and after has the renewed one. Both have the current CAs.
	// Calls do not overlap. See Reloader.Reload.
	CheckRenewal func(before, after *Configs) error
}

// RaftOptions returns the Options for mutual TLS between members.
func RaftOptions(cert, key, ca string) Options {
	return Options{
		Cert: cert, Key: key, CA: ca, RequireFiles: true,
		MinVersion: tls.VersionTLS13, ClientAuth: tls.RequireAndVerifyClientCert,
		PairError: "--raft-tls-cert, --raft-tls-key: %w", CAError: "--raft-tls-ca: %w",
	}
}

// Configs holds the result of reading the files once. A Reloader shares it among connections:
// clone a configuration before changing it.
type Configs struct {
	Server    *tls.Config // for accepting; nil without a certificate
	Client    *tls.Config // for dialling
	Anonymous *tls.Config // like Client, but presents no certificate

	// Certificates holds the certificate, or nothing. Unlike the chain that is presented, its chain
	// includes the issuers from the CA file, so that Expiry and WarnOfUnfit cover them.
	Certificates []tls.Certificate
	Trust        *Trust // nil without a CA file

	malformed int // blocks of the certificate file that cannot be decoded
}

// Load reads the files that o names. All returned configurations reject the certificates that
// the CA file revokes. Like upstream NSQ, Load skips the blocks of that file that are not
// certificates.
func Load(o Options) (_ *Configs, err error) {
	var own []tls.Certificate
	var malformed int
	if o.Cert != "" || o.RequireFiles {
		own = make([]tls.Certificate, 1)
		if own[0], malformed, err = keyPair(o.Cert, o.Key); err != nil {
			return nil, fmt.Errorf(o.PairError, err)
		}
	}

	var trust *Trust
	if o.CA != "" || o.RequireFiles {
		if trust, err = Bundle(o.CA); err != nil {
			return nil, fmt.Errorf(o.CAError, reload.Failed(o.CA, err))
		}
	}
	return o.configs(own, malformed, trust), nil
}

// configs returns the Configs that present own, which holds at most one certificate. trust may be nil.
func (o *Options) configs(own []tls.Certificate, malformed int, trust *Trust) *Configs {
	c := &Configs{Anonymous: &tls.Config{MinVersion: o.MinVersion}, Certificates: own, Trust: trust, malformed: malformed}
	if own != nil {
		c.Server = &tls.Config{MinVersion: o.MinVersion, Certificates: own, ClientAuth: o.ClientAuth}
	}
	if trust != nil {
		c.Anonymous.RootCAs, c.Anonymous.VerifyConnection = trust.Pool, trust.Verify
	}
	if own != nil && trust != nil {
		c.Server.ClientCAs, c.Server.VerifyConnection = trust.Pool, trust.Verify
		c.Certificates = []tls.Certificate{trust.complete(own[0])}
	}
	c.Client = c.Anonymous.Clone()
	c.Client.Certificates = own
	return c
}

// A Reloader holds the most recently loaded Configs. It is safe for concurrent use.
type Reloader struct {
	opts      Options
	reloading sync.Mutex // orders reloads; Current never waits for it
	accepted  *Configs   // the latest whose certificate CheckRenewal has not rejected; guarded by reloading
	current   atomic.Pointer[Configs]
}

// NewReloader reads the files that o names. After an error, the returned Reloader has no Configs
// until Reload succeeds.
func NewReloader(o Options) (*Reloader, error) {
	r := &Reloader{opts: o}
	return r, r.Reload()
}

// Reload reads the files again. It refuses files that have lost a revocation or look truncated. The
// error wraps a *reload.Error, after which the previous Configs remain in use.
//
// If only Options.CheckRenewal fails, the CA file is applied, so that no revocation waits for a
// certificate. The previous certificate then remains in use for as long as it is Usable.
func (r *Reloader) Reload() error {
	r.reloading.Lock()
	defer r.reloading.Unlock()
	configs, err := Load(r.opts)
	if err != nil {
		return err
	}
	if before := r.Current(); before != nil {
		if err = r.opts.checkReload(before, configs); err == nil && r.opts.CheckReload != nil {
			err = r.opts.CheckReload(configs)
		}
	}
	if err != nil {
		return err
	}

	use, err := r.chooseCertificate(configs)
	if err == nil {
		r.accepted = use
	}
	r.current.Store(use)
	return err
}

// Current returns the most recently loaded Configs. Call it for each connection, so that reloads
// take effect.
func (r *Reloader) Current() *Configs { return r.current.Load() }

// Warn calls warn, a logger's method, for each skipped block of the CA file, and if peers will
// reject the certificate even though it loaded. caFlag names the CA file's flag. serves is true for
// a server certificate.
func (r *Reloader) Warn(warn func(message string, attributes ...any), caFlag string, serves bool) {
	c := r.Current()
	if c.Trust != nil {
		for _, reason := range c.Trust.Skipped {
			warn("ignoring part of "+caFlag, "reason", reason)
		}
	}
	for _, pair := range c.Certificates {
		WarnOfUnfit(warn, r.opts.Cert, pair, serves)
	}
}

// CertFile returns the path of the certificate.
func (r *Reloader) CertFile() string { return r.opts.Cert }
