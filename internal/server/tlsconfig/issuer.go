package tlsconfig

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
)

// An Issuer holds the certificate and the private key of a CA.
type Issuer struct {
	Cert *x509.Certificate
	Key  crypto.Signer
}

// Sign generates a P-256 key and signs template for it. If i has no certificate yet, template is
// self-signed and becomes the CA certificate.
func (i *Issuer) Sign(template *x509.Certificate) (cert, key *pem.Block, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	if i.Cert == nil {
		i.Cert, i.Key = template, private
	}
	certDER, err := x509.CreateCertificate(rand.Reader, template, i.Cert, &private.PublicKey, i.Key)
	if err != nil {
		return nil, nil, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		return nil, nil, err
	}
	return &pem.Block{Type: "CERTIFICATE", Bytes: certDER}, &pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}, nil
}
