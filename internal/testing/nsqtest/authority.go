package nsqtest

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/internal/server/tlsconfig"
)

// An Authority is a test CA that writes its certificates to files.
type Authority struct {
	t      testing.TB
	dir    string
	issuer tlsconfig.Issuer
	last   int64 // serial number
}

// NewAuthority returns a CA whose certificate is in ca.pem.
func NewAuthority(t testing.TB) *Authority {
	t.Helper()
	a := &Authority{t: t, dir: t.TempDir()}
	a.issue("ca", &x509.Certificate{IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign})
	return a
}

// Leaf writes NAME.pem and NAME.key. The certificate has the next serial number and is valid
// for the host name and 127.0.0.1, as both client and server. changes can modify it before
// signing.
func (a *Authority) Leaf(name string, changes ...func(*x509.Certificate)) {
	a.t.Helper()
	cert := &x509.Certificate{
		DNSNames: []string{name}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, change := range changes {
		change(cert)
	}
	a.issue(name, cert)
}

// issue signs a certificate with the CA's key. The first certificate is self-signed.
func (a *Authority) issue(name string, cert *x509.Certificate) {
	a.t.Helper()
	a.last++
	cert.SerialNumber = big.NewInt(a.last)
	cert.Subject = pkix.Name{CommonName: name}
	cert.NotBefore = time.Unix(0, 0)
	if cert.NotAfter.IsZero() {
		cert.NotAfter = time.Now().Add(100 * 365 * 24 * time.Hour)
	}
	signed, key, err := a.issuer.Sign(cert)
	a.must(err)
	for file, block := range map[string]*pem.Block{name + ".pem": signed, name + ".key": key} {
		a.must(os.WriteFile(a.File(file), pem.EncodeToMemory(block), 0o600))
	}
}

// Revoke appends to ca.pem a revocation list that contains only the named certificate.
func (a *Authority) Revoke(name string) {
	a.t.Helper()
	text, err := os.ReadFile(a.File("ca.pem"))
	a.must(err)
	block, _ := pem.Decode(text)
	issuer, err := x509.ParseCertificate(block.Bytes)
	a.must(err)
	der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
		Number: big.NewInt(1), ThisUpdate: time.Unix(0, 0), NextUpdate: time.Unix(1, 0),
		RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: a.Pair(name).Leaf.SerialNumber, RevocationTime: time.Unix(0, 0)}},
	}, issuer, a.issuer.Key)
	a.must(err)
	a.must(os.WriteFile(a.File("ca.pem"), append(text, pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der})...), 0o600))
}

// File returns the path of a file, such as "ca.pem".
func (a *Authority) File(name string) string { return filepath.Join(a.dir, name) }

// Pair returns the certificate called name.
func (a *Authority) Pair(name string) tls.Certificate {
	a.t.Helper()
	pair, err := tls.LoadX509KeyPair(a.File(name+".pem"), a.File(name+".key"))
	a.must(err)
	return pair
}

func (a *Authority) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}
