package ca

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/tlsconfig"
)

// Existing returns the certificate in name.pem, or nil if that file does not exist. It fails unless the
// certificate is from this CA, is valid now for all hosts, and is not revoked.
func (a *Authority) Existing(name string, hosts []string) (*x509.Certificate, error) {
	file := a.Path(name + ".pem")
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	chain, err := ReadChain(file)
	if err != nil {
		return nil, &Error{FileExists, err}
	}
	trust, err := tlsconfig.Bundle(a.Path("ca.pem"))
	if err != nil {
		return nil, err
	}

	cert := chain[0]
	_, err = cert.Verify(x509.VerifyOptions{Roots: trust.Pool})
	if err == nil {
		err = trust.Verify(tls.ConnectionState{PeerCertificates: chain})
	}
	if err != nil {
		return nil, &Error{FileExists, fmt.Errorf("%s already exists, but is not valid: %w", file, err)}
	}

	for _, host := range hosts {
		host, err := typed.Host(host)
		if err != nil {
			return nil, &Error{InvalidHost, err}
		}
		if !slices.Contains(cert.DNSNames, host) && cert.VerifyHostname(host) != nil {
			return nil, &Error{FileExists, fmt.Errorf("%s already exists, but is not valid for %s", file, host)}
		}
	}
	return cert, nil
}
