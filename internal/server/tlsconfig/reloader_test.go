package tlsconfig_test

import (
	"crypto/tls"
	"os"
	"strings"
	"testing"

	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/testing/nsqtest"
)

func TestReloadReplacesAllFilesOrNone(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("a")
	r, err := tlsconfig.NewReloader(tlsconfig.Options{Cert: ca.File("a.pem"), Key: ca.File("a.key"), CA: ca.File("ca.pem"), CAError: "CA: %w"})
	if err != nil {
		t.Fatal(err)
	}
	ca.Leaf("a")
	ca.Revoke("a")
	if err := r.Reload(); err != nil {
		t.Fatal(err)
	}
	c, leaf := r.Current(), ca.Pair("a").Leaf
	if !c.Server.Certificates[0].Leaf.Equal(leaf) || !c.Client.Certificates[0].Leaf.Equal(leaf) || len(c.Anonymous.Certificates) > 0 {
		t.Error("only Server and Client must present the new certificate")
	}
	var peer tls.ConnectionState
	peer.PeerCertificates = append(peer.PeerCertificates, leaf)
	for i, config := range []*tls.Config{c.Server, c.Client, c.Anonymous} {
		if config.VerifyConnection(peer) == nil {
			t.Errorf("configuration %d accepts a revoked certificate", i)
		}
	}

	ca.Leaf("a")
	if err := os.Remove(ca.File("ca.pem")); err != nil {
		t.Fatal(err)
	}
	if err := r.Reload(); err == nil || !strings.HasPrefix(err.Error(), "CA: ") || r.Current() != c {
		t.Errorf("reload without the CA file: error %v, previous configurations kept: %v; want a CA error and true", err, r.Current() == c)
	}
}

func TestEmptyPaths(t *testing.T) {
	if c, err := tlsconfig.Load(tlsconfig.Options{}); err != nil || c.Server != nil || c.Client.RootCAs != nil {
		t.Errorf("Load without files = %+v, %v; want no server configuration and the system's CAs", c, err)
	}
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("a")
	if _, err := tlsconfig.Load(tlsconfig.Options{Cert: ca.File("a.pem"), Key: ca.File("a.key"), RequireFiles: true, CAError: "%w"}); err == nil {
		t.Error("RequireFiles accepts an empty CA path")
	}
}
