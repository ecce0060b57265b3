package tlsconfig

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"math/big"
	"time"
)

// RevocationBlock is the PEM block type of a certificate revocation list.
const RevocationBlock = "X509 CRL"

// A revocationList is the CertificateList of RFC 5280. Package x509 rejects version 1, which
// "openssl ca -gencrl" writes by default.
type revocationList struct {
	Content struct {
		Version    int `asn1:"optional,default:0"`
		Algorithm  pkix.AlgorithmIdentifier
		Issuer     asn1.RawValue
		ThisUpdate time.Time
		NextUpdate time.Time `asn1:"optional"`
		Revoked    []struct {
			Serial     *big.Int
			Time       time.Time
			Extensions []pkix.Extension `asn1:"optional"`
		} `asn1:"optional"`
		Extensions []pkix.Extension `asn1:"tag:0,optional,explicit"`
	}
	Algorithm pkix.AlgorithmIdentifier
	Signature asn1.BitString
}

// addRevocations adds the entries of a DER-encoded revocation list. The signature is not checked:
// the list comes from the file that defines what is trusted, and its issuer may be an intermediate
// CA that only the peers present.
func (t *Trust) addRevocations(der []byte) error {
	var list revocationList
	if _, err := asn1.Unmarshal(der, &list); err != nil {
		return err
	}
	issuer := string(list.Content.Issuer.FullBytes)
	if at := list.Content.ThisUpdate; at.After(t.listedAt[issuer]) {
		t.listedAt[issuer] = at
	}
	for _, entry := range list.Content.Revoked {
		t.revoked[revocation{issuer, entry.Serial.String()}] = true
	}
	return nil
}

// A revocation identifies a certificate by its DER-encoded issuer and its decimal serial number.
type revocation struct{ issuer, serial string }

// A RevokedError reports that the certificate with the subject Name, as NameOf returns it, was
// revoked.
type RevokedError struct {
	Name string

	presented []*x509.Certificate // the peer's chain
}

func (e *RevokedError) Error() string { return "the certificate of " + e.Name + " was revoked" }
