package tlsconfig_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/testing/nsqtest"
)

func onlyForServers(c *x509.Certificate) {
	c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
}

// newClientReloader returns a Reloader of ca's certificate "own" that checks its usage.
func newClientReloader(t *testing.T, ca *nsqtest.Authority) *tlsconfig.Reloader {
	o := tlsconfig.RaftOptions(ca.File("own.pem"), ca.File("own.key"), ca.File("ca.pem"))
	o.CheckRenewal = tlsconfig.CheckClientUsage
	r, err := tlsconfig.NewReloader(o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// wantReload reloads r, and checks its error and whether the certificate in the file is in use.
func wantReload(t *testing.T, r *tlsconfig.Reloader, ca *nsqtest.Authority, want string, applied bool) {
	t.Helper()
	if err := r.Reload(); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("Reload returned %v, want %s", err, want)
	}
	for _, config := range []*tls.Config{r.Current().Client, r.Current().Server} {
		if got := config.Certificates[0].Leaf.Equal(ca.Pair("own").Leaf); got != applied {
			t.Errorf("the new certificate is in use: %t, want %t", got, applied)
		}
	}
}

func TestRejectedRenewalDoesNotDelayARevocation(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("own")
	ca.Leaf("lost")
	r := newClientReloader(t, ca)

	ca.Leaf("own", onlyForServers)
	ca.Revoke("lost")
	wantReload(t, r, ca, "clientAuth", false)
	if r.Current().Server.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{ca.Pair("lost").Leaf}}) == nil {
		t.Error("the revoked certificate is accepted")
	}

	ca.Leaf("own", func(c *x509.Certificate) { c.ExtKeyUsage = nil })
	wantReload(t, r, ca, "<nil>", true)
}

func TestRejectedRenewalReplacesAnExpiredCertificateAndStaysReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca := nsqtest.NewAuthority(t)
		ca.Leaf("own", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(time.Hour) })
		r := newClientReloader(t, ca)
		ca.Leaf("own", onlyForServers)
		wantReload(t, r, ca, "clientAuth", false)

		time.Sleep(2 * time.Hour)
		wantReload(t, r, ca, "nevertheless", true)
		wantReload(t, r, ca, "nevertheless", true)
	})
}

func TestRejectedRenewalReplacesARevokedCertificate(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("own")
	r := newClientReloader(t, ca)
	ca.Revoke("own")
	ca.Leaf("own", onlyForServers)
	wantReload(t, r, ca, "nevertheless", true)
}

func TestCertificateThatWasNeverForClientsIsRenewed(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("own", onlyForServers)
	r := newClientReloader(t, ca)
	ca.Leaf("own", onlyForServers)
	wantReload(t, r, ca, "<nil>", true)
}
