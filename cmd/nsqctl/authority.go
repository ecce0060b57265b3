package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/typed"
)

// An authority is a certificate authority (CA), stored as ca.pem and ca.key in dir.
type authority struct {
	dir  string
	cert *x509.Certificate
	key  crypto.Signer
}

func (a *authority) path(name string) string { return filepath.Join(a.dir, name) }

// newAuthority creates a CA in dir. It fails if dir already has one.
func newAuthority(dir string, lifetime time.Duration) (*authority, error) {
	a := &authority{dir: dir}
	host, _ := os.Hostname()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "NSQ authority of " + host}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return a, a.write("ca", template, lifetime)
}

// openAuthority loads the CA in dir.
func openAuthority(dir string) (*authority, error) {
	a := &authority{dir: dir}
	if _, err := os.Stat(a.path("ca.key")); errors.Is(err, fs.ErrNotExist) {
		return nil, &failure{exitFailed, fmt.Errorf("no CA found in %s", dir), "create a CA with nsqctl tls init, or specify its directory with --dir"}
	}
	pair, err := typed.KeyPair(a.path("ca.pem"), a.path("ca.key"))
	if err != nil {
		return nil, err
	}
	a.cert, a.key = pair.Leaf, pair.PrivateKey.(crypto.Signer) // guaranteed by tls.X509KeyPair
	if !a.cert.IsCA {
		return nil, fmt.Errorf("%s is a host certificate, not a CA certificate", a.path("ca.pem"))
	}
	return a, nil
}

// issue signs a certificate for hosts, which are DNS names or IP addresses, and writes it to
// name.pem and its key to name.key.
func (a *authority) issue(name string, hosts []string, lifetime time.Duration) (*x509.Certificate, error) {
	if name == "ca" || strings.ContainsAny(name, `/\`) {
		return nil, usageError("", "invalid certificate name %q: it must not be \"ca\" or contain a slash or backslash", name)
	}
	cert := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		host, err := typed.Host(host)
		if err != nil {
			return nil, usageError("specify host names and IP addresses without a port", "%v", err)
		}
		if ip := net.ParseIP(host); ip != nil {
			cert.IPAddresses = append(cert.IPAddresses, ip)
		} else if !slices.Contains(cert.DNSNames, host) {
			cert.DNSNames = append(cert.DNSNames, host)
		}
	}
	return cert, a.write(name, cert, lifetime)
}

// write generates a key, signs cert and writes name.pem and name.key, which must not exist. If
// a has no certificate yet, cert is self-signed and becomes the CA certificate.
func (a *authority) write(name string, cert *x509.Certificate, lifetime time.Duration) error {
	if lifetime <= 0 {
		return usageError("", "the validity period must be at least one day")
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	cert.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return err
	}
	cert.NotBefore = time.Now().Add(-time.Hour) // allow for clock skew
	cert.NotAfter = time.Now().Add(lifetime)
	if a.cert == nil {
		a.cert, a.key = cert, key
	} else if cert.NotAfter.After(a.cert.NotAfter) {
		cert.NotAfter = a.cert.NotAfter
	}
	der, err := x509.CreateCertificate(rand.Reader, cert, a.cert, &key.PublicKey, a.key)
	if err != nil {
		return fmt.Errorf("sign %s: %w", name, err)
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := writeNew(a.path(name+".key"), 0o600, &pem.Block{Type: "PRIVATE KEY", Bytes: private}); err != nil {
		return err
	}
	return writeNew(a.path(name+".pem"), 0o644, &pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func writeNew(path string, mode os.FileMode, block *pem.Block) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) {
		return &failure{exitFailed, fmt.Errorf("%s already exists", path), "move or delete the file to create a new one"}
	}
	if err != nil {
		return err
	}
	return errors.Join(pem.Encode(f, block), f.Close())
}

// readChain returns the certificates in a PEM file. It fails if there are none.
func readChain(file string) (chain []*x509.Certificate, err error) {
	text, err := typed.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		chain = append(chain, c)
	}
	if len(chain) == 0 {
		return nil, fmt.Errorf("there is no certificate in %s", file)
	}
	return chain, nil
}
