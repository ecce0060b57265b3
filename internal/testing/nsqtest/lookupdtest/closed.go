package lookupdtest

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd"
)

// StartClosed starts a secured nsqlookupd that accepts only TLS, with a certificate from ca.
// users is the content of its --auth-file. It trusts the current content of ca.pem.
func StartClosed(t testing.TB, ca *nsqtest.Authority, users string) *Lookupd {
	t.Helper()
	file := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(file, []byte(users), 0o600); err != nil {
		t.Fatal(err)
	}
	ca.Leaf("lookupd")
	return StartWith(t, func(o *lookupd.Options) {
		o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSCA = ca.File("lookupd.pem"), ca.File("lookupd.key"), ca.File("ca.pem")
		o.TLSRequired = true
		o.AuthFile = file
	})
}
