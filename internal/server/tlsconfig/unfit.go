package tlsconfig

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"
)

// WarnOfUnfit calls warn, a logger's method, if peers will reject the daemon's certificate
// even though it loaded without error. file is the certificate's path. serves is true if it is
// a server certificate.
func WarnOfUnfit(warn func(message string, attributes ...any), file string, pair tls.Certificate, serves bool) {
	for i, c := range chainOf(pair) {
		why := unfit(c, serves && i == 0, time.Now())
		if why == "" {
			continue
		}
		if i > 0 {
			why = "the issuer " + NameOf(c) + ": " + why
		}
		warn("peers that verify this certificate will reject the connection", "file", file, "reason", why)
	}
}

// unfit returns the reason why peers reject c regardless of its issuer, or "" if there is
// none.
func unfit(c *x509.Certificate, serves bool, now time.Time) string {
	switch {
	case c == nil:
		return ""
	case now.After(c.NotAfter):
		return fmt.Sprintf("the certificate expired on %s", c.NotAfter.UTC().Format(time.DateTime+" MST"))
	case now.Before(c.NotBefore):
		return fmt.Sprintf("the certificate is not valid before %s; check the system clock", c.NotBefore.UTC().Format(time.DateTime+" MST"))
	case serves && len(c.DNSNames)+len(c.IPAddresses) == 0:
		return "the certificate has no host names or IP addresses (subjectAltName); the common name is ignored"
	}
	return ""
}
