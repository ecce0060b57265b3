package main

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
)

func TestHintMatchesTheFaultOfAServerCertificate(t *testing.T) {
	for want, cause := range map[string]error{
		"renew":              x509.CertificateInvalidError{Reason: x509.Expired},
		"--tls-root-ca-file": x509.UnknownAuthorityError{},
	} {
		err := unreachableError([]statusResponse{{lookupd: "n1:4161", err: &tls.CertificateVerificationError{Err: cause}}})
		if hint := err.(*failure).hint; !strings.Contains(hint, want) {
			t.Errorf("%v: the hint is %q, want %q in it", cause, hint, want)
		}
	}
}
