package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"slices"
)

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
