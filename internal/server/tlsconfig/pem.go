package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/escape"
	"nsqraft/internal/server/reload"
)

// KeyPair reads a certificate, including any intermediates, and its private key. Errors name
// the files involved.
func KeyPair(certificate, key string) (tls.Certificate, error) {
	pair, _, err := keyPair(certificate, key)
	return pair, err
}

// keyPair is KeyPair, and also counts the malformed blocks of the certificate file. Its error is a
// *reload.Error.
func keyPair(certificate, key string) (pair tls.Certificate, malformed int, err error) {
	certificates, err := ReadPEM(certificate)
	if err != nil {
		return pair, 0, reload.Failed(certificate, err)
	}
	private, err := ReadPEM(key)
	if err != nil {
		return pair, 0, reload.Failed(key, err)
	}
	pair, err = tls.X509KeyPair(certificates, private)
	if err == nil {
		return pair, CountMalformed(certificates), nil
	}
	if bytes.Contains(private, []byte("ENCRYPTED")) {
		return pair, 0, reload.Failed(key, fmt.Errorf("the private key in %s has a passphrase, which is not supported; "+
			"write an unencrypted copy with: openssl pkey -in %s -out FILE", key, escape.ShellWord(key)))
	}
	faulty := certificate
	if block, _ := pem.Decode(private); block == nil {
		faulty = key
	}
	return pair, 0, reload.Failed(faulty, fmt.Errorf("certificate %s with key %s: %w", certificate, key, err))
}

// Trust holds the trusted CAs and their revoked certificates.
type Trust struct {
	Pool    *x509.CertPool // CA certificates
	Skipped typed.Warnings // PEM blocks that are not valid certificates

	authorities []*x509.Certificate
	revoked     map[revocation]bool
	listedAt    map[string]time.Time // the time of each issuer's newest revocation list
	malformed   int                  // blocks that cannot be decoded
}

// Verify returns an error if a certificate in the peer's chain was revoked. Use it as
// tls.Config.VerifyConnection, or to check an established connection. A nil Trust revokes nothing.
func (t *Trust) Verify(state tls.ConnectionState) error {
	if t == nil {
		return nil
	}
	for _, c := range slices.Concat(state.PeerCertificates, slices.Concat(state.VerifiedChains...)) {
		if t.revoked[revocation{string(c.RawIssuer), c.SerialNumber.String()}] {
			return &RevokedError{NameOf(c), state.PeerCertificates}
		}
	}
	return nil
}

// Reverify is like Verify, but it also returns an error if a chain that was verified in the
// handshake has expired or no longer leads to a trusted CA.
func (t *Trust) Reverify(state tls.ConnectionState) error {
	if t == nil || len(state.VerifiedChains) == 0 {
		return t.Verify(state)
	}
	leaf := state.PeerCertificates[0]
	intermediates := x509.NewCertPool()
	for _, c := range state.PeerCertificates[1:] {
		intermediates.AddCert(c)
	}
	var err error
	state.VerifiedChains, err = leaf.Verify(x509.VerifyOptions{
		Roots:         t.Pool,
		Intermediates: intermediates,
		KeyUsages:     []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	if err != nil {
		return fmt.Errorf("the certificate of %s: %w", NameOf(leaf), err)
	}
	return t.Verify(state)
}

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
	trust := &Trust{Pool: x509.NewCertPool(), revoked: make(map[revocation]bool), listedAt: make(map[string]time.Time)}
	found := 0
	lists := 0
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		found++
		if block.Type == RevocationBlock {
			if err := trust.addRevocations(block.Bytes); err != nil {
				return nil, fmt.Errorf("%s: PEM block %d is not a valid certificate revocation list: %w", name, found, err)
			}
			lists++
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			trust.Skipped.Addf("%s: PEM block %d is not a valid certificate: %v", name, found, err)
			continue
		}
		trust.authorities = append(trust.authorities, certificate)
		trust.Pool.AddCert(certificate)
	}
	if len(trust.authorities) == 0 {
		return nil, NoCertificateError(name, text)
	}
	// pem.Decode skips malformed blocks silently.
	if lists < bytes.Count(text, []byte("-----BEGIN "+RevocationBlock)) {
		return nil, fmt.Errorf("%s contains a malformed certificate revocation list", name)
	}
	trust.malformed = CountMalformed(text)
	if trust.malformed > 0 {
		trust.Skipped.Addf("%s: %d of %d PEM blocks are malformed", name, trust.malformed, found+trust.malformed)
	}
	return trust, nil
}

// CountMalformed returns the number of blocks in text that pem.Decode skips.
func CountMalformed(text []byte) int {
	n := bytes.Count(text, []byte("-----BEGIN"))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		n--
	}
	return n
}

// NoCertificateError returns the error for the file name, whose content text has no valid certificate.
func NoCertificateError(name string, text []byte) error {
	if len(bytes.TrimSpace(text)) == 0 {
		return fmt.Errorf("%s contains no valid certificate: the file is empty", name)
	}
	return fmt.Errorf("%s contains no valid certificate in PEM format", name)
}

// blockSeparator puts each block on a line of its own in a concatenation of files that begin with a
// byte-order mark or lack a final newline. pem.Decode skips a block that begins within a line.
var blockSeparator = strings.NewReplacer("\ufeff", "\n", "-----BEGIN", "\n-----BEGIN")

// ReadPEM returns the content of a PEM file, or of a concatenation of PEM files, for pem.Decode.
func ReadPEM(name string) ([]byte, error) {
	text, err := typed.ReadFile(name)
	return []byte(blockSeparator.Replace(string(text))), err
}
