package tlsconfig

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"
)

// An issued is a certificate with its PEM texts. It can sign others if it is a CA.
type issued struct {
	Issuer
	cert, key string
}

func issue(t *testing.T, parent *issued, name string, isCA bool, expires time.Time) *issued {
	t.Helper()
	var issuer Issuer
	if parent != nil {
		issuer = parent.Issuer
	}
	cert, key, err := issuer.Sign(&x509.Certificate{
		SerialNumber: big.NewInt(7), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, NotAfter: expires,
		IsCA: isCA, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	})
	if err != nil {
		t.Fatal(err)
	}
	i := &issued{cert: string(pem.EncodeToMemory(cert)), key: string(pem.EncodeToMemory(key))}
	pair, err := tls.X509KeyPair([]byte(i.cert), []byte(i.key))
	if err != nil {
		t.Fatal(err)
	}
	i.Cert, i.Key = pair.Leaf, pair.PrivateKey.(crypto.Signer)
	return i
}

func TestExpiryCoversTheChain(t *testing.T) {
	past, future := time.Now().Add(-time.Hour).Truncate(time.Second), time.Now().Add(time.Hour)
	for _, expired := range []string{"root", "intermediate", "leaf"} {
		expiry := func(name string) time.Time {
			if name == expired {
				return past
			}
			return future
		}
		root := issue(t, nil, "root", true, expiry("root"))
		intermediate := issue(t, root, "intermediate", true, expiry("intermediate"))
		leaf := issue(t, intermediate, "leaf", false, expiry("leaf"))
		unrelated := issue(t, nil, "root", true, past.Add(-time.Hour))
		for where, files := range map[string][2]string{
			"certificate file": {leaf.cert + intermediate.cert, unrelated.cert + root.cert},
			"CA file":          {leaf.cert, root.cert + intermediate.cert + unrelated.cert},
		} {
			r, err := NewReloader(Options{Cert: write(t, files[0]), Key: write(t, leaf.key), CA: write(t, files[1])})
			if err != nil {
				t.Fatal(err)
			}
			var warnings []string
			r.Warn(func(_ string, attributes ...any) { warnings = append(warnings, fmt.Sprint(attributes...)) }, "", true)
			c := r.Current()
			if got := Expiry(c.Certificates...); got != past.Unix() || len(warnings) != 1 || (expired != "leaf" && !strings.Contains(warnings[0], "the issuer "+expired)) {
				t.Errorf("expired %s, intermediate in the %s: expiry %d, want %d; warnings %q", expired, where, got, past.Unix(), warnings)
			}
			if got, want := len(c.Server.Certificates[0].Certificate), strings.Count(files[0], "BEGIN"); got != want {
				t.Errorf("%d certificates are presented, want %d", got, want)
			}
		}
	}
}

func TestCAFilesFromOtherTools(t *testing.T) {
	future := time.Now().Add(time.Hour)
	root := issue(t, nil, "root", true, future)
	intermediate := issue(t, root, "intermediate", true, future)
	leaf := issue(t, intermediate, "leaf", false, future)
	list := func(issuer *issued, version1 bool) string {
		der, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{
			Number: big.NewInt(1), RevokedCertificateEntries: []x509.RevocationListEntry{{SerialNumber: big.NewInt(7), RevocationTime: future}},
			ThisUpdate: future, NextUpdate: future,
		}, issuer.Cert, issuer.Key)
		if err == nil && version1 { // has no version field and no extensions
			var parsed revocationList
			asn1.Unmarshal(der, &parsed)
			parsed.Content.Version, parsed.Content.Extensions = 0, nil
			der, err = asn1.Marshal(parsed)
		}
		if err != nil {
			t.Fatal(err)
		}
		return string(pem.EncodeToMemory(&pem.Block{Type: RevocationBlock, Bytes: der}))
	}
	for name, tt := range map[string]struct{ extra, revoked string }{
		"the root's key":         {root.key, ""},
		"a version 1 list":       {list(root, true), "intermediate"},
		"an intermediate's list": {list(intermediate, false), "leaf"},
	} {
		c, err := Load(Options{CA: write(t, root.cert+tt.extra), CAError: "%w"})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		err = c.Client.VerifyConnection(tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf.Cert, intermediate.Cert}})
		if (err != nil) != (tt.revoked != "") || (err != nil && !strings.Contains(err.Error(), tt.revoked+" was revoked")) {
			t.Errorf("%s: %v, want %q revoked", name, err, tt.revoked)
		}
	}
	for content, want := range map[string]string{" \n": "the file is empty", string(root.Cert.Raw): "in PEM format", strings.Repeat(" ", 17<<20): "larger than 16 MiB"} {
		if _, err := Bundle(write(t, content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
