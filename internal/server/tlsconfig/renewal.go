package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/server/reload"
)

// chooseCertificate returns the Configs to use after loaded has been read, and an error if peers
// would reject its certificate. An expired one is not checked, because the health checks report it.
func (r *Reloader) chooseCertificate(loaded *Configs) (*Configs, error) {
	if r.opts.CheckRenewal == nil || r.accepted == nil || loaded.Server == nil {
		return loaded, nil
	}
	if SameCertificate(r.accepted.Client, loaded.Client) || loaded.expired() {
		return loaded, nil
	}

	previous := r.opts.configs(r.accepted.Client.Certificates, r.accepted.malformed, loaded.Trust)
	err := r.opts.CheckRenewal(previous, loaded)
	if err == nil {
		return loaded, nil
	}
	err = fmt.Errorf("peers would reject %s: %w", r.opts.Cert, err)
	if previous.Usable() {
		return previous, reload.Failed(r.opts.Cert, err)
	}
	return loaded, reload.Failed(r.opts.Cert,
		fmt.Errorf("%w; new connections use it nevertheless, because the previous certificate is expired or revoked", err))
}

// Usable reports whether the certificate is neither expired nor revoked. c must have a certificate.
func (c *Configs) Usable() bool {
	return !c.expired() && c.Trust.Verify(tls.ConnectionState{PeerCertificates: chainOf(c.Certificates[0])}) == nil
}

func (c *Configs) expired() bool { return Expiry(c.Certificates...) < time.Now().Unix() }

// Leaf returns the certificate without its issuers. c must have a certificate.
func (c *Configs) Leaf() *x509.Certificate { return chainOf(c.Certificates[0])[0] }

// SameCertificate reports whether a and b present the same chain, or both present none.
func SameCertificate(a, b *tls.Config) bool {
	return slices.EqualFunc(a.Certificates, b.Certificates, func(a, b tls.Certificate) bool {
		return slices.EqualFunc(a.Certificate, b.Certificate, bytes.Equal)
	})
}

// Recheck is like Verify, but it also returns an error if the CA that verified the peer in the
// handshake is no longer trusted. Unlike Reverify it ignores expiry, so that a reload does not
// partition a cluster whose certificates have expired since it connected.
func (t *Trust) Recheck(state tls.ConnectionState) error {
	if err := t.Verify(state); err != nil || t == nil || len(state.VerifiedChains) == 0 {
		return err
	}
	// A peer may be verified by an intermediate CA in the file, or present one that is there now.
	chains := &Trust{authorities: slices.Concat(state.VerifiedChains...)}
	if !t.Overlaps(chains) {
		return fmt.Errorf("the CA of the certificate of %s is no longer trusted", NameOf(state.PeerCertificates[0]))
	}
	return nil
}

// Renewed reports whether a connection that was made with the client configuration before should
// be replaced, because now has another certificate. It is false if now's own CAs reject that
// certificate: peers would probably reject it too, and the old connection still works.
func Renewed(before, now *tls.Config) bool {
	if len(before.Certificates) == 0 || len(now.Certificates) == 0 ||
		bytes.Equal(before.Certificates[0].Certificate[0], now.Certificates[0].Certificate[0]) {
		return false
	}
	chain := chainOf(now.Certificates[0])
	if len(chain) == 0 {
		return false
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots:         now.RootCAs,
		Intermediates: intermediates,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	})
	return err == nil
}
