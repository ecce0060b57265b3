package nsqdtest

import (
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd"
)

// StartSecured starts an nsqd with a certificate from ca, and with the given values of --auth-file
// and --tls-required.
func StartSecured(t testing.TB, ca *nsqtest.Authority, authFile, tlsRequired string) *NSQD {
	t.Helper()
	ca.Leaf("nsqd")
	return StartWith(t, func(o *nsqd.Options) {
		o.TLSCert, o.TLSKey, o.TLSRootCAFile = ca.File("nsqd.pem"), ca.File("nsqd.key"), ca.File("ca.pem")
		o.HTTPSAddress = "127.0.0.1:0"
		o.AuthFile = authFile
		if err := o.TLSRequired.UnmarshalText([]byte(tlsRequired)); err != nil {
			t.Fatal(err)
		}
	})
}

// StartWithRoles starts an nsqd with --auth-file and without TLS.
func StartWithRoles(t testing.TB, authFile string) *NSQD {
	t.Helper()
	return StartWith(t, func(o *nsqd.Options) { o.AuthFile = authFile })
}
