package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"slices"
)

// chainOf returns the certificates of pair, starting with the leaf.
func chainOf(pair tls.Certificate) (chain []*x509.Certificate) {
	for _, der := range pair.Certificate {
		if c, err := x509.ParseCertificate(der); err == nil { // peers report an invalid one
			chain = append(chain, c)
		}
	}
	return chain
}

// Expiry returns the earliest expiry of any certificate in the chains, in Unix seconds, or 0 if
// there are none.
func Expiry(pairs ...tls.Certificate) (first int64) {
	for _, pair := range pairs {
		for _, c := range chainOf(pair) {
			if at := c.NotAfter.Unix(); first == 0 || at < first {
				first = at
			}
		}
	}
	return first
}

// Issuers returns the trusted CAs above c, starting with its issuer. Of several certificates for
// one CA, it selects the one that expires last, as a peer that has them all would accept that one.
func (t *Trust) Issuers(c *x509.Certificate) (issuers []*x509.Certificate) {
	for !bytes.Equal(c.RawIssuer, c.RawSubject) || !c.IsCA {
		var issuer *x509.Certificate
		for _, ca := range t.authorities {
			signed := bytes.Equal(c.RawIssuer, ca.RawSubject) && c.CheckSignatureFrom(ca) == nil
			if signed && !slices.Contains(issuers, ca) && (issuer == nil || ca.NotAfter.After(issuer.NotAfter)) {
				issuer = ca
			}
		}
		if issuer == nil {
			break
		}
		issuers = append(issuers, issuer)
		c = issuer
	}
	return issuers
}

// complete returns pair with the trusted CAs appended to its chain.
func (t *Trust) complete(pair tls.Certificate) tls.Certificate {
	chain := chainOf(pair)
	pair.Certificate = slices.Clone(pair.Certificate)
	for _, ca := range t.Issuers(chain[len(chain)-1]) {
		pair.Certificate = append(pair.Certificate, ca.Raw)
	}
	return pair
}

// Overlaps reports whether t and other have a CA key in common. Either may be nil.
func (t *Trust) Overlaps(other *Trust) bool {
	if t == nil || other == nil {
		return false
	}
	return slices.ContainsFunc(t.authorities, func(a *x509.Certificate) bool {
		return slices.ContainsFunc(other.authorities, func(b *x509.Certificate) bool {
			return bytes.Equal(a.RawSubjectPublicKeyInfo, b.RawSubjectPublicKeyInfo)
		})
	})
}

// Peer returns the certificate of the peer if it was verified, and otherwise nil. state may be nil.
func Peer(state *tls.ConnectionState) *x509.Certificate {
	if state == nil || len(state.VerifiedChains) == 0 {
		return nil
	}
	return state.VerifiedChains[0][0]
}

// NameOf returns a name for the subject of c: its common name, first DNS name, first IP address
// or serial number.
func NameOf(c *x509.Certificate) string {
	switch {
	case c.Subject.CommonName != "":
		return c.Subject.CommonName
	case len(c.DNSNames) > 0:
		return c.DNSNames[0]
	case len(c.IPAddresses) > 0:
		return c.IPAddresses[0].String()
	}
	return "an unnamed peer with serial number " + c.SerialNumber.String()
}
