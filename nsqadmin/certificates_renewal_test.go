package nsqadmin

import (
	"crypto/tls"
	"crypto/x509"
	"testing"

	"nsqraft/internal/testing/nsqtest"
)

func TestRenewalWithoutClientUsageIsRefusedOnlyAfterADaemonHasAsked(t *testing.T) {
	for _, asked := range []bool{false, true} {
		ca := nsqtest.NewAuthority(t)
		ca.Leaf("own")
		c, err := loadCertificate("", ca.File("own.pem"), ca.File("own.key"), "")
		if err != nil {
			t.Fatal(err)
		}
		if asked {
			c.clientCertificate(&tls.CertificateRequestInfo{Version: tls.VersionTLS13, SignatureSchemes: []tls.SignatureScheme{tls.ECDSAWithP256AndSHA256}})
		}

		ca.Leaf("own", func(c *x509.Certificate) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth} })
		if err := c.Reload(); (err != nil) != asked {
			t.Errorf("a daemon has asked: %t, and the reload returned %v", asked, err)
		}
	}
}
