package peernet

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"testing/synctest"

	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/testing/nsqtest"
)

// tlsConfigs is the type of Config.TLS.
type tlsConfigs = func() (server, client *tls.Config)

// issue has the CA sign a new certificate for node, and returns the configurations that use it.
func issue(t *testing.T, ca *nsqtest.Authority, node string, changes ...func(*x509.Certificate)) tlsConfigs {
	t.Helper()
	ca.Leaf(node, changes...)
	reloader, err := tlsconfig.NewReloader(tlsconfig.RaftOptions(ca.File(node+".pem"), ca.File(node+".key"), ca.File("ca.pem")))
	if err != nil {
		t.Fatal(err)
	}
	configs := reloader.Current()
	return func() (server, client *tls.Config) { return configs.Server, configs.Client }
}

func TestPortWithTLSAcceptsOnlyCertificatesOfItsCA(t *testing.T) {
	ca, otherCA := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	a, b, foreign := issue(t, ca, "a"), issue(t, ca, "b"), issue(t, otherCA, "s")
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		open := func(host string, c tlsConfigs) *Port {
			p := openPort(t, network, host, "c1", host+"/1")
			p.config.TLS = c
			return p
		}
		target := open("b", b)
		defer target.Close()
		for _, tt := range []struct {
			host string
			cert tlsConfigs
			ok   bool
		}{
			{"a", a, true},
			{"s", foreign, false},
			{"plain", nil, false},
		} {
			p := open(tt.host, tt.cert)
			_, _, err := p.connect(t.Context(), kindRaft, "b:4162", "b/1")
			if (err == nil) != tt.ok {
				t.Errorf("%s: got %v, want accepted: %v", tt.host, err, tt.ok)
			}
			p.Close()
		}
	})
}
