// Package ca implements the certificate authority (CA) of nsqctl tls and nsqctl dev --secure.
//
// An Authority issues and revokes certificates, which it stores as PEM files in one directory.
// Check reports why peers would reject a certificate.
package ca

import (
	"crypto"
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

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/tlsconfig"
)

// An Authority is a certificate authority (CA), stored as ca.pem and ca.key in dir.
type Authority struct {
	dir    string
	issuer tlsconfig.Issuer
}

// Expiry returns the time at which the CA certificate expires.
func (a *Authority) Expiry() time.Time { return a.issuer.Cert.NotAfter }

// Path returns the path of the file name in the CA's directory.
func (a *Authority) Path(name string) string { return filepath.Join(a.dir, name) }

// Create creates a CA in dir. It fails if dir already has one.
func Create(dir string, lifetime time.Duration) (*Authority, error) {
	a := &Authority{dir: dir}
	host, _ := os.Hostname()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "NSQ authority of " + host},
		IsCA:    true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	return a, a.write("ca", template, lifetime)
}

// Open loads the CA in dir.
func Open(dir string) (*Authority, error) {
	a := &Authority{dir: dir}
	if _, err := os.Stat(a.Path("ca.key")); errors.Is(err, fs.ErrNotExist) {
		return nil, &Error{NoAuthority, fmt.Errorf("no CA found in %s", dir)}
	}
	pair, err := tlsconfig.KeyPair(a.Path("ca.pem"), a.Path("ca.key"))
	if err != nil {
		return nil, err
	}
	a.issuer.Cert, a.issuer.Key = pair.Leaf, pair.PrivateKey.(crypto.Signer) // guaranteed by tls.X509KeyPair
	if !a.issuer.Cert.IsCA {
		return nil, fmt.Errorf("%s is a host certificate, not a CA certificate", a.Path("ca.pem"))
	}
	return a, nil
}

// Issue signs a certificate for hosts, which are DNS names or IP addresses, and writes it to
// name.pem and its key to name.key.
func (a *Authority) Issue(name string, hosts []string, lifetime time.Duration) (*x509.Certificate, error) {
	if name == "ca" || strings.ContainsAny(name, `/\`) {
		return nil, &Error{InvalidArgument,
			fmt.Errorf("invalid certificate name %q: it must not be \"ca\" or contain a slash or backslash", name)}
	}
	cert := &x509.Certificate{
		Subject:     pkix.Name{CommonName: name},
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	for _, host := range hosts {
		host, err := typed.Host(host)
		if err != nil {
			return nil, &Error{InvalidHost, err}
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
func (a *Authority) write(name string, cert *x509.Certificate, lifetime time.Duration) error {
	if lifetime <= 0 {
		return &Error{InvalidArgument, errors.New("the validity period must be at least one day")}
	}
	var err error
	cert.SerialNumber, err = rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return err
	}
	cert.NotBefore = time.Now().Add(-time.Hour) // allow for clock skew
	cert.NotAfter = time.Now().Add(lifetime)
	if a.issuer.Cert != nil && cert.NotAfter.After(a.issuer.Cert.NotAfter) {
		cert.NotAfter = a.issuer.Cert.NotAfter
	}
	signed, key, err := a.issuer.Sign(cert)
	if err != nil {
		return fmt.Errorf("sign %s: %w", name, err)
	}
	if err := writeNew(a.Path(name+".key"), 0o600, key); err != nil {
		return err
	}
	return writeNew(a.Path(name+".pem"), 0o644, signed)
}

func writeNew(path string, mode os.FileMode, block *pem.Block) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) {
		return &Error{FileExists, fmt.Errorf("%s already exists", path)}
	}
	if err != nil {
		return err
	}
	return errors.Join(pem.Encode(f, block), f.Close())
}
