package ca

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"os"
	"slices"
	"time"

	"nsqraft/internal/fsutil"
	"nsqraft/internal/server/tlsconfig"
)

// Revoke adds the certificate in file to the revocation list in ca.pem and returns its common
// name. Revoking a certificate twice is not an error.
func (a *Authority) Revoke(file string) (string, error) {
	chain, err := ReadChain(file)
	if err != nil {
		return "", err
	}
	c := chain[0]
	if c.IsCA || c.CheckSignatureFrom(a.issuer.Cert) != nil {
		return "", &Error{OtherIssuer, fmt.Errorf("the CA %s did not issue %s", a.Path("ca.pem"), file)}
	}

	text, err := tlsconfig.ReadPEM(a.Path("ca.pem"))
	if err != nil {
		return "", err
	}
	if tlsconfig.CountMalformed(text) > 0 { // the rewritten file would lack that block, which may be a revocation list
		return "", fmt.Errorf("%s contains a malformed PEM block; repair or remove the block", a.Path("ca.pem"))
	}
	now := time.Now()
	list := &x509.RevocationList{Number: big.NewInt(now.UnixNano()), ThisUpdate: now, NextUpdate: a.issuer.Cert.NotAfter}
	var kept []byte
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		old, err := x509.ParseRevocationList(block.Bytes)
		if err == nil && block.Type == tlsconfig.RevocationBlock && old.CheckSignatureFrom(a.issuer.Cert) == nil {
			list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, old.RevokedCertificateEntries...)
			continue
		}
		kept = append(kept, pem.EncodeToMemory(block)...)
	}

	isRevoked := func(e x509.RevocationListEntry) bool { return e.SerialNumber.Cmp(c.SerialNumber) == 0 }
	if !slices.ContainsFunc(list.RevokedCertificateEntries, isRevoked) {
		entry := x509.RevocationListEntry{SerialNumber: c.SerialNumber, RevocationTime: now}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}

	der, err := x509.CreateRevocationList(rand.Reader, list, a.issuer.Cert, a.issuer.Key)
	if err != nil {
		return "", fmt.Errorf("sign the certificate revocation list: %w", err)
	}
	kept = append(kept, pem.EncodeToMemory(&pem.Block{Type: tlsconfig.RevocationBlock, Bytes: der})...)
	if err := fsutil.WriteFile(a.Path("ca.pem"), kept); err != nil {
		return "", err
	}
	return c.Subject.CommonName, os.Chmod(a.Path("ca.pem"), 0o644)
}
