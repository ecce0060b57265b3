package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"time"
)

// A certificate holds the settings of both ends of a TLS connection to an nsqd.
type certificate struct {
	flags  []string // of nsqd
	client *tls.Config
}

// newCertificate writes a self-signed certificate for 127.0.0.1 and its key to this run's directory.
func (b *bench) newCertificate() (certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return certificate{}, err
	}
	template := &x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: time.Now().Add(24 * time.Hour)}
	certDER, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return certificate{}, err
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return certificate{}, err
	}
	certPEM := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER})
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certPEM)
	certPath, keyPath := b.path("cert.pem"), b.path("key.pem")
	return certificate{[]string{"--tls-cert=" + certPath, "--tls-key=" + keyPath, "--tls-required=tcp-https"}, &tls.Config{RootCAs: roots}}, errors.Join(
		os.WriteFile(certPath, certPEM, 0o600),
		os.WriteFile(keyPath, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600))
}
