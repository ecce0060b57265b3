package tlsconfig

import (
	"crypto/x509"
	"errors"
	"slices"
)

var errNoClientUsage = errors.New("the certificate or its issuer lacks the extended key usage clientAuth; " +
	"issue a certificate that is also valid for clients")

// CheckClientUsage returns an error if the certificate of before is valid for a client, and that of
// after is not. Both must have a certificate.
func CheckClientUsage(before, after *Configs) error {
	if before.validForClients() && !after.validForClients() {
		return errNoClientUsage
	}
	return nil
}

// validForClients includes the issuers, whose usages restrict those of the certificate.
func (c *Configs) validForClients() bool {
	return !slices.ContainsFunc(chainOf(c.Certificates[0]), func(link *x509.Certificate) bool {
		return !AllowsUsage(link, x509.ExtKeyUsageClientAuth)
	})
}

// AllowsUsage reports whether the extended key usages of c permit usage.
func AllowsUsage(c *x509.Certificate, usage x509.ExtKeyUsage) bool {
	unrestricted := len(c.ExtKeyUsage) == 0 && len(c.UnknownExtKeyUsage) == 0
	return unrestricted || slices.Contains(c.ExtKeyUsage, usage) || slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageAny)
}
