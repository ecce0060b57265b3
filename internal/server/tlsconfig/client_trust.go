package tlsconfig

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"slices"

	"nsqraft/internal/api/cluster"
)

// ClientTrust describes how c.Server verifies client certificates. The result is never nil.
func (c *Configs) ClientTrust() *cluster.ClientTrust {
	report := &cluster.ClientTrust{Verifies: c.Server != nil && c.Server.ClientAuth >= tls.VerifyClientCertIfGiven}
	if !report.Verifies || c.Trust == nil {
		return report
	}

	for _, authority := range c.Trust.authorities {
		report.Authorities = append(report.Authorities, fingerprint(authority))
	}
	for r := range c.Trust.revoked {
		report.Revoked = append(report.Revoked, r.serial)
	}
	slices.Sort(report.Revoked)
	return report
}

// AcceptedBy returns the sorted serial numbers of the certificates that t revokes, and that a daemon with
// the given report still accepts. It omits a certificate unless the daemon trusts every CA of t that may
// have issued it. A nil Trust or report yields none.
func (t *Trust) AcceptedBy(daemon *cluster.ClientTrust) (serials []string) {
	if t == nil || daemon == nil {
		return nil
	}
	known := make(map[string]bool, len(daemon.Revoked))
	for _, serial := range daemon.Revoked {
		known[serial] = true
	}

	for r := range t.revoked {
		if !known[r.serial] && t.sharesIssuer(r.issuer, daemon) {
			serials = append(serials, r.serial)
		}
	}
	slices.Sort(serials)
	return serials
}

// sharesIssuer reports whether daemon trusts all CAs of t with the DER-encoded name issuer. An old and a
// new CA may have the same name. An issuer that t does not list is an intermediate CA of any of them.
func (t *Trust) sharesIssuer(issuer string, daemon *cluster.ClientTrust) bool {
	candidates := slices.DeleteFunc(slices.Clone(t.authorities), func(c *x509.Certificate) bool { return string(c.RawSubject) != issuer })
	if len(candidates) == 0 {
		candidates = t.authorities
	}
	return !slices.ContainsFunc(candidates, func(c *x509.Certificate) bool { return !slices.Contains(daemon.Authorities, fingerprint(c)) })
}

// fingerprint returns the SHA-256 hash of c in hexadecimal.
func fingerprint(c *x509.Certificate) string {
	sum := sha256.Sum256(c.Raw)
	return hex.EncodeToString(sum[:])
}
