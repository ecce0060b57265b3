package replica

import (
	"crypto/x509"
	"os"
	"testing"
	"testing/synctest"

	"nsqraft/internal/testing/nsqtest"
)

// certificatesOf returns those of a node that the authority has signed anew.
func certificatesOf(t *testing.T, a *nsqtest.Authority, node string, changes ...func(*x509.Certificate)) *Certificates {
	t.Helper()
	a.Leaf(node, changes...)
	c, err := LoadCertificates(a.File(node+".pem"), a.File(node+".key"), a.File("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestRaftPortWithTLSKnowsItsOwn(t *testing.T) {
	ours, theirs := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	a, b, stranger := certificatesOf(t, ours, "a"), certificatesOf(t, ours, "b"), certificatesOf(t, theirs, "s")
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		open := func(host string, c *Certificates) *port {
			p := openPort(t, network, host, "c1", host+"/1")
			if c != nil {
				p.tls = c.Configs
			}
			return p
		}
		target := open("b", b)
		defer target.Close()
		for _, tt := range []struct {
			host string
			cert *Certificates
			ok   bool
		}{
			{"a", a, true},
			{"s", stranger, false},
			{"plain", nil, false},
		} {
			p := open(tt.host, tt.cert)
			_, _, err := p.connect(t.Context(), kindRaft, "b:4162", "b/1")
			if (err == nil) != tt.ok {
				t.Errorf("%s: got %v, want welcome %v", tt.host, err, tt.ok)
			}
			p.Close()
		}
	})
}

func TestReloadKeepsTheOldCertificateWhenTheNewIsBad(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	c := certificatesOf(t, a, "a")
	before, _ := c.Configs()
	if err := os.WriteFile(a.File("a.pem"), []byte("not a certificate"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Reload(); err == nil {
		t.Error("a bad certificate was taken")
	}
	if after, _ := c.Configs(); after != before {
		t.Error("the certificate in use was given up")
	}
	a.Leaf("a")
	if err := c.Reload(); err != nil {
		t.Fatal(err)
	}
	if after, _ := c.Configs(); after == before {
		t.Error("a good certificate was not taken")
	}
}
