package security

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

func TestRevocationReachesAConnectionBeforeItsHandshake(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("lookup1")
	ca.Leaf("admin")
	certificates, err := LoadCertificates(ca.File("lookup1.pem"), ca.File("lookup1.key"), ca.File("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	client, server := net.Pipe()
	defer client.Close()
	conn := &securedConn{Conn: server, certificates: certificates, config: certificates.Current().Server}
	defer conn.Close()
	ca.Revoke("admin")
	if err := certificates.Reload(); err != nil {
		t.Fatal(err)
	}
	certificates.CloseRevoked(func(net.Addr, error) {})

	roots := x509.NewCertPool()
	roots.AddCert(ca.Pair("ca").Leaf)
	secure := tls.Client(client, &tls.Config{RootCAs: roots, ServerName: "lookup1", Certificates: []tls.Certificate{ca.Pair("admin")}})
	go io.Copy(io.Discard, secure) // performs the handshake; ends when the pipe closes
	conn.SetDeadline(time.Now().Add(nsqtest.Timeout))
	if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "was revoked") {
		t.Errorf("Read returned %v, want an error about the revocation", err)
	}
}
