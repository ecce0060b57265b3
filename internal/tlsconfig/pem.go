package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"slices"

	"nsqraft/internal/typed"
)

// KeyPair reads a certificate, including any intermediates, and its private key. Errors name
// the files involved.
func KeyPair(certificate, key string) (tls.Certificate, error) {
	certificates, err := ReadPEM(certificate)
	if err != nil {
		return tls.Certificate{}, err
	}
	private, err := ReadPEM(key)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := tls.X509KeyPair(certificates, private)
	if err != nil && bytes.Contains(private, []byte("ENCRYPTED")) {
		return pair, fmt.Errorf("the private key in %s has a passphrase, which is not supported; write an unencrypted copy with: openssl pkey -in %s -out FILE", key, key)
	}
	if err != nil {
		return pair, fmt.Errorf("certificate %s with key %s: %w", certificate, key, err)
	}
	return pair, nil
}

// Expiry returns the earliest expiry of the certificates in Unix seconds, or 0 if there are
// none.
func Expiry(pairs ...tls.Certificate) (first int64) {
	for _, pair := range pairs {
		if pair.Leaf == nil {
			continue
		}
		if at := pair.Leaf.NotAfter.Unix(); first == 0 || at < first {
			first = at
		}
	}
	return first
}

// Trust holds the trusted CAs and their revoked certificates.
type Trust struct {
	Pool    *x509.CertPool // CA certificates
	Skipped typed.Warnings // PEM blocks that are not valid certificates
	revoked map[string]bool
}

// Verify returns an error if the peer presented a revoked certificate. Use it as
// tls.Config.VerifyConnection.
func (t *Trust) Verify(state tls.ConnectionState) error {
	for _, c := range state.PeerCertificates {
		if t.revoked[revocation(c.RawIssuer, c.SerialNumber)] {
			return fmt.Errorf("the certificate of %s was revoked", c.Subject.CommonName)
		}
	}
	return nil
}

func revocation(issuer []byte, serial *big.Int) string { return string(issuer) + serial.String() }

// Authorities is like Bundle, but returns an error instead of skipping an invalid block.
func Authorities(name string) (*Trust, error) {
	trust, err := Bundle(name)
	if err == nil && len(trust.Skipped) > 0 {
		return nil, errors.New(trust.Skipped[0])
	}
	return trust, err
}

// Bundle reads CA certificates and their revocation lists, which nsqctl tls revoke appends to
// the same file. A list applies regardless of its age, and an invalid list is an error. Like
// upstream NSQ, Bundle skips other blocks, provided that one certificate is valid.
func Bundle(name string) (*Trust, error) {
	text, err := ReadPEM(name)
	if err != nil {
		return nil, err
	}
	trust, found := &Trust{Pool: x509.NewCertPool(), revoked: make(map[string]bool)}, 0
	var authorities []*x509.Certificate
	var lists []*x509.RevocationList
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		found++
		if block.Type == RevocationBlock {
			list, err := x509.ParseRevocationList(block.Bytes)
			if err != nil {
				return nil, fmt.Errorf("%s: PEM block %d is not a valid certificate revocation list: %w", name, found, err)
			}
			lists = append(lists, list)
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			trust.Skipped.Addf("%s: PEM block %d is not a valid certificate: %v", name, found, err)
			continue
		}
		authorities = append(authorities, certificate)
		trust.Pool.AddCert(certificate)
	}
	if len(authorities) == 0 {
		return nil, fmt.Errorf("%s contains no valid certificate", name)
	}
	// pem.Decode skips malformed blocks silently.
	if len(lists) < bytes.Count(text, []byte("-----BEGIN "+RevocationBlock)) {
		return nil, fmt.Errorf("%s contains a malformed certificate revocation list", name)
	}
	if begun := bytes.Count(text, []byte("-----BEGIN")); found < begun {
		trust.Skipped.Addf("%s: %d of %d PEM blocks are malformed", name, begun-found, begun)
	}
	for _, list := range lists {
		if !slices.ContainsFunc(authorities, func(a *x509.Certificate) bool { return list.CheckSignatureFrom(a) == nil }) {
			return nil, fmt.Errorf("%s: the certificate revocation list is not signed by any CA in this file", name)
		}
		for _, entry := range list.RevokedCertificateEntries {
			trust.revoked[revocation(list.RawIssuer, entry.SerialNumber)] = true
		}
	}
	return trust, nil
}

// RevocationBlock is the PEM block type of a certificate revocation list.
const RevocationBlock = "X509 CRL"

// ReadPEM reads a PEM file and repairs the damage that editing or concatenating files can
// cause. It removes byte-order marks and surrounding spaces, and adds missing newlines before
// blocks. pem.Decode would otherwise skip those blocks.
func ReadPEM(name string) ([]byte, error) {
	text, err := typed.ReadFile(name)
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("-----BEGIN"), []byte("\n-----BEGIN"))
	lines := bytes.Split(text, []byte("\n"))
	for i, line := range lines {
		lines[i] = []byte(typed.Trim(string(line)))
	}
	lines = slices.DeleteFunc(lines, func(line []byte) bool { return len(line) == 0 })
	return append(bytes.Join(lines, []byte("\n")), '\n'), nil
}
