package peernet

import (
	"crypto/x509"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// While a cluster does not form, these explanations are the operator's only diagnostics.
func TestExplainNamesTheCauseOfAFailedHandshake(t *testing.T) {
	ca, otherCA := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	good := issue(t, ca, "a")
	named := func(c *x509.Certificate) { c.DNSNames = []string{"b"} }
	const greeting = "the Raft handshake failed"
	for _, tt := range []struct {
		name        string
		here, there tlsConfigs
		want        string
	}{
		{"the peer has no TLS", good, nil, greeting},
		{"only the peer has TLS", nil, issue(t, ca, "b"), greeting},
		{"the peer has another CA", good, issue(t, otherCA, "b"), "its certificate is not trusted: x509: certificate signed by unknown authority"},
		{"the peer certificate is for another name", good, issue(t, ca, "elsewhere"), "x509: certificate is valid for elsewhere, not b"},
		{"the peer certificate has expired", good, issue(t, ca, "old", named, func(c *x509.Certificate) { c.NotAfter = time.Unix(1, 0) }), "its certificate has expired"},
		{"the local certificate is for servers only", issue(t, ca, "server", func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }), issue(t, ca, "b"), "it rejected this member's certificate (see its log for the reason): tls: bad certificate"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := nsqtest.NewNetwork()
				here, there := openPort(t, network, "a", "", "a/1"), openPort(t, network, "b", "", "b/1")
				defer here.Close()
				defer there.Close()
				here.config.TLS, there.config.TLS = tt.here, tt.there
				wantExplanation(t, here, tt.want)
			})
		})
	}
	t.Run("the peer is an HTTP server", func(t *testing.T) {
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
			wantExplanation(t, here, greeting)
		})
	})
}

func wantExplanation(t *testing.T, here *Port, want string) {
	t.Helper()
	_, err := NewPeers(here).Status(t.Context(), "b:4162")
	if err == nil {
		t.Fatal("Status succeeded, want an error")
	}
	if got := Explain(err); !strings.Contains(got, want) {
		t.Errorf("got %q (%v), want %q", got, err, want)
	}
}
