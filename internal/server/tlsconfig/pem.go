package tlsconfig

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/fsutil"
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
		return pair, countMalformed(certificates), nil
	}
	if bytes.Contains(private, []byte("ENCRYPTED")) {
		return pair, 0, reload.Failed(key, fmt.Errorf("the private key in %s has a passphrase, which is not supported; "+
			"write an unencrypted copy with: openssl pkey -in %s -out FILE", key, fsutil.QuotePath(key)))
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
	trust.malformed = countMalformed(text)
	if trust.malformed > 0 {
		trust.Skipped.Addf("%s: %d of %d PEM blocks are malformed", name, trust.malformed, found+trust.malformed)
	}
	return trust, nil
}

// countMalformed returns the number of blocks in text that pem.Decode skips.
func countMalformed(text []byte) int {
	n := bytes.Count(text, []byte("-----BEGIN"))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		n--
	}
	return n
}

// NoCertificateError returns the error for the file name, whose content text, as returned by
// ReadPEM, has no valid certificate.
func NoCertificateError(name string, text []byte) error {
	const sequence = 0x30 // the first byte of DER
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return fmt.Errorf("%s contains no valid certificate: the file is empty", name)
	case text[0] == sequence && !utf8.Valid(text):
		return fmt.Errorf("%s contains no valid certificate: it looks like DER; "+
			"convert it to PEM with: openssl x509 -inform DER -in %s -out FILE", name, fsutil.QuotePath(name))
	}
	return fmt.Errorf("%s contains no valid certificate", name)
}

// ReadPEM reads a PEM file and repairs the damage that editing or concatenating files can
// cause. It removes byte-order marks and surrounding spaces, and adds missing newlines before
// blocks. pem.Decode would otherwise skip those blocks. A file in the format of Ansible Vault is an error.
func ReadPEM(name string) ([]byte, error) {
	text, err := typed.ReadFile(name)
	if err != nil {
		return nil, err
	}
	if bytes.HasPrefix(text, []byte("$ANSIBLE_VAULT;")) {
		return nil, fmt.Errorf("%s is encrypted with Ansible Vault, which is not supported; "+
			"decrypt it with: ansible-vault decrypt %s", name, fsutil.QuotePath(name))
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
