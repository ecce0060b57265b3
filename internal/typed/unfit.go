package typed

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"time"
)

// WarnOfUnfit has warn, that of a log, say if others will refuse a certificate that a daemon shows:
// it is read without an error. file is where it came from, serves that the daemon is a server with it.
func WarnOfUnfit(warn func(message string, attributes ...any), file string, pair tls.Certificate, serves bool) {
	if why := unfit(pair.Leaf, serves, time.Now()); why != "" {
		warn("peers that verify this certificate will reject the connection", "file", file, "why", why)
	}
}

// unfit says why a certificate is refused, whoever has signed it; "" if there is no reason.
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
