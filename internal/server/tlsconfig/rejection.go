package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
)

// noCertificateText is the error for a client without a required certificate. crypto/tls exports no type for it.
const noCertificateText = "tls: client didn't provide a certificate"

// Rejection explains the error of a server's handshake. It returns the client's certificate, which is nil
// if there was none, and the reason. The reason is empty if the handshake failed for another cause.
//
// A certificate is expired, not yet valid or revoked only if a CA of t signed it. A nil Trust has the
// system's CAs.
func (t *Trust) Rejection(err error) (*x509.Certificate, cluster.RefusalReason) {
	var presented []*x509.Certificate
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		presented = e.UnverifiedCertificates
	} else if e, ok := errors.AsType[*RevokedError](err); ok {
		presented = e.presented
	} else if err.Error() == noCertificateText {
		return nil, cluster.CertificateMissing
	}
	if len(presented) == 0 {
		return nil, ""
	}

	leaf := presented[0]
	chains := t.chainsAtAnyTime(presented)
	switch {
	case len(chains) == 0:
		return leaf, cluster.CertificateUnknownCA
	case t.Verify(tls.ConnectionState{VerifiedChains: chains}) != nil:
		return leaf, cluster.CertificateRevoked
	case slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return outOfDate(chain) == "" }):
		return leaf, cluster.CertificateInvalid
	}
	return leaf, outOfDate(chains[0])
}

// outOfDate returns why chain is not valid now, or "" if it is.
func outOfDate(chain []*x509.Certificate) cluster.RefusalReason {
	now := time.Now()
	for _, c := range chain {
		switch {
		case now.After(c.NotAfter):
			return cluster.CertificateExpired
		case now.Before(c.NotBefore):
			return cluster.CertificateNotYetValid
		}
	}
	return ""
}

// chainsAtAnyTime returns the chains from a peer's certificate to the CAs of t, regardless of validity periods
// and key usages. Package x509 reports an expiry before it checks any signature, so its error does not
// distinguish a forged certificate.
func (t *Trust) chainsAtAnyTime(presented []*x509.Certificate) [][]*x509.Certificate {
	now := time.Now()
	originals := make(map[*x509.Certificate]*x509.Certificate)
	validNow := func(c *x509.Certificate) *x509.Certificate {
		changed := *c // the signature covers the raw bytes, which are unchanged
		changed.NotBefore, changed.NotAfter = now, now
		originals[&changed] = c
		return &changed
	}
	pool := func(certificates []*x509.Certificate) *x509.CertPool {
		p := x509.NewCertPool()
		for _, c := range certificates {
			p.AddCert(validNow(c))
		}
		return p
	}

	opts := x509.VerifyOptions{CurrentTime: now, Intermediates: pool(presented[1:]), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if t != nil {
		opts.Roots = pool(t.authorities)
	}
	chains, err := validNow(presented[0]).Verify(opts)
	if err != nil {
		return nil
	}

	for _, chain := range chains {
		for i, c := range chain {
			if original := originals[c]; original != nil {
				chain[i] = original
			}
		}
	}
	return chains
}
