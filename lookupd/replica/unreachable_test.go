package replica

import (
	"crypto/x509"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// What is written while a cluster does not form is all that its operator has to go by.
func TestWhyANodeIsSilent(t *testing.T) {
	ours, theirs := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	good := certificatesOf(t, ours, "a")
	named := func(c *x509.Certificate) { c.DNSNames = []string{"b"} }
	const greeting = "the Raft handshake failed"
	for _, tt := range []struct {
		name        string
		here, there *Certificates
		want        string
	}{
		{"it has no TLS", good, nil, greeting},
		{"only it has TLS", nil, certificatesOf(t, ours, "b"), greeting},
		{"its authority is another", good, certificatesOf(t, theirs, "b"), "its certificate is not trusted: x509: certificate signed by unknown authority"},
		{"its certificate is for another name", good, certificatesOf(t, ours, "elsewhere"), "x509: certificate is valid for elsewhere, not b"},
		{"its certificate has expired", good, certificatesOf(t, ours, "old", named, func(c *x509.Certificate) { c.NotAfter = time.Unix(1, 0) }), "its certificate has expired"},
		{"ours is for servers only", certificatesOf(t, ours, "server", func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }), certificatesOf(t, ours, "b"), "it rejected this member's certificate (see its log for the reason): tls: bad certificate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := nsqtest.NewNetwork()
				here, there := openPort(t, network, "a", "", "a/1"), openPort(t, network, "b", "", "b/1")
				defer here.Close()
				defer there.Close()
				if tt.here != nil {
					here.tls = tt.here.Configs
				}
				if tt.there != nil {
					there.tls = tt.there.Configs
				}
				wantSilent(t, here, tt.want)
			})
		})
	}
	t.Run("it is an HTTP port", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			network := nsqtest.NewNetwork()
			here := openPort(t, network, "a", "", "a/1")
			defer here.Close()
			ln, err := network.Listen("b:4162")
			if err != nil {
				t.Fatal(err)
			}
			srv := &http.Server{}
			go srv.Serve(ln)
			defer srv.Close()
			wantSilent(t, here, greeting)
		})
	})
}

func wantSilent(t *testing.T, here *port, want string) {
	t.Helper()
	_, err := newPeers(here).askStatus(t.Context(), "b:4162")
	if err == nil {
		t.Fatal("it answers")
	}
	if got := explainUnreachable(err); !strings.Contains(got, want) {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
}
