package testkit

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"os"
	"testing"
	"time"

	"nsqraft/internal/server/access"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/nsqd/internal/options"
)

// OpenSecured starts an nsqd with accesstest's users, and returns it with the CA of their
// certificates.
func OpenSecured(t *testing.T, change func(*options.Options)) (*Server, *nsqtest.Authority) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("server")
	for role := access.Public; role <= access.Member; role++ {
		ca.Leaf(role.String())
	}
	o := Options(t)
	o.TLSCert, o.TLSKey, o.TLSRootCAFile = ca.File("server.pem"), ca.File("server.key"), ca.File("ca.pem")
	o.AuthFile = accesstest.UsersFile(t)
	if change != nil {
		change(o)
	}
	s := OpenServer(t, o)
	s.TCP.SetMinTimeout(nsqtest.Timeout)
	return s, ca
}

// Presenting returns a TLS configuration with the named certificate, which verifies no peer.
func Presenting(ca *nsqtest.Authority, name string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{ca.Pair(name)}}
}

// HTTPSClient returns a client of the server's HTTPS port.
func HTTPSClient(t *testing.T, s *Server, config *tls.Config) *HTTPClient {
	c := &HTTPClient{t, "https://" + s.HTTPSAddr().String(), &http.Client{Transport: &http.Transport{TLSClientConfig: config}}}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

// DialTLS returns a TCP client that has negotiated TLS.
func DialTLS(t *testing.T, s *Server, config *tls.Config) *tls.Conn {
	t.Helper()
	raw, err := net.Dial("tcp", s.TCPAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	raw.SetDeadline(time.Now().Add(nsqtest.Timeout))
	Exchange(t, raw, "  V2"+Identify(`"feature_negotiation":true,"tls_v1":true`))
	conn := tls.Client(raw, config)
	if got := Exchange(t, conn, "NOP\n"); got != "OK" {
		t.Fatalf("after the handshake: %q", got)
	}
	return conn
}

// Exchange sends text and returns the payload of the next frame.
func Exchange(t *testing.T, conn net.Conn, text string) string {
	t.Helper()
	io.WriteString(conn, text)
	var header [8]byte
	if _, err := io.ReadFull(conn, header[:]); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	payload := make([]byte, int(header[2])<<8+int(header[3])-4)
	if _, err := io.ReadFull(conn, payload); err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return string(payload)
}

// Trusting returns the TLS configuration of a client that trusts a's certificate "nsqd".
func Trusting(t testing.TB, a *nsqtest.Authority) *tls.Config {
	t.Helper()
	pool := x509.NewCertPool()
	if pem, err := os.ReadFile(a.File("ca.pem")); err != nil || !pool.AppendCertsFromPEM(pem) {
		t.Fatalf("load the CA: %v", err)
	}
	return &tls.Config{RootCAs: pool, ServerName: "nsqd"}
}
