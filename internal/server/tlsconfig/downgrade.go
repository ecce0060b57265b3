package tlsconfig

import (
	"crypto/x509"
	"fmt"
	"slices"

	"nsqraft/internal/server/reload"
)

// checkReload returns an error if the files of after look like truncated or outdated versions of
// those of before, or lose an advertised host.
func (o *Options) checkReload(before, after *Configs) error {
	if err := o.checkAdvertised(before, after); err != nil {
		return err
	}

	const truncated = "%s has a malformed PEM block; it may be truncated"
	switch {
	case after.malformed > before.malformed:
		return reload.Failed(o.Cert, fmt.Errorf(truncated, o.Cert))
	case after.Trust == nil:
		return nil
	case after.Trust.malformed > before.Trust.malformed:
		return reload.Failed(o.CA, fmt.Errorf(truncated, o.CA))
	case after.Trust.reinstates(before.Trust):
		return reload.Unsafe(o.CA, "accept a revoked certificate again without a newer revocation list")
	}
	return nil
}

// reinstates reports whether t omits a revocation that the previous Trust has, although t trusts the issuer
// and has no newer list from it. A newer list may omit an entry, as CAs do after a certificate has expired.
func (t *Trust) reinstates(before *Trust) bool {
	lost := make(map[string]bool) // by issuer
	for r := range before.revoked {
		if !t.revoked[r] {
			lost[r.issuer] = true
		}
	}
	for issuer := range lost {
		if !t.listedAt[issuer].After(before.listedAt[issuer]) && !t.dropsIssuer(before, issuer) {
			return true
		}
	}
	return false
}

// dropsIssuer reports whether t lacks the previous Trust's CA whose subject is issuer. Without such a
// CA, the issuer is an intermediate that any of its CAs may have signed.
func (t *Trust) dropsIssuer(before *Trust, issuer string) bool {
	candidates := slices.DeleteFunc(slices.Clone(before.authorities), func(ca *x509.Certificate) bool {
		return string(ca.RawSubject) != issuer
	})
	if len(candidates) == 0 {
		candidates = before.authorities
	}
	return slices.ContainsFunc(candidates, func(ca *x509.Certificate) bool {
		return !t.Overlaps(&Trust{authorities: []*x509.Certificate{ca}})
	})
}
