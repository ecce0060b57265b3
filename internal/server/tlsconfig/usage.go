package tlsconfig

import (
	"crypto/x509"
	"errors"
	"slices"
)

var errNoClientUsage = errors.New("the certificate or its issuer lacks the extended key usage clientAuth; " +
	"issue a certificate that is also valid for clients")

// CheckClientUsage returns an error if a renewal loses the extended key usage clientAuth: the previous
// certificate is valid for a TLS client, and the renewed one is not. The argument before must have the previous
// certificate, and after the renewed one.
func CheckClientUsage(before, after *Configs) error {
	if before.validForClients() && !after.validForClients() {
		return errNoClientUsage
	}
	return nil
}

// validForClients reports whether the certificate and all its issuers permit the extended key usage clientAuth.
// The issuers count because their usages restrict those of the certificates that they sign.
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
