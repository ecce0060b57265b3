package ca

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/server/tlsconfig"
)

// ReadChain returns the certificates in a PEM file. It fails if there are none.
func ReadChain(file string) (chain []*x509.Certificate, err error) {
	text, err := tlsconfig.ReadPEM(file)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		chain = append(chain, c)
	}
	if len(chain) == 0 {
		return nil, tlsconfig.NoCertificateError(file, text)
	}
	return chain, nil
}

// Names returns the DNS names and IP addresses that c is valid for. The result is never nil.
func Names(c *x509.Certificate) []string {
	names := append([]string{}, c.DNSNames...)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// Check returns the reasons why peers reject the first certificate of chain, or
// soon will. authority is the CA file to verify against; "" skips that verification.
func Check(chain []*x509.Certificate, authority string, now time.Time) (wrong []error) {
	c := chain[0]
	complete := chain
	var trust *tlsconfig.Trust
	if authority != "" && !c.IsCA {
		var err error
		if trust, err = tlsconfig.Bundle(authority); err != nil {
			wrong = append(wrong, err)
		} else {
			complete = slices.Concat(chain, trust.Issuers(chain[len(chain)-1]))
		}
	}

	// The chain is valid from the latest start to the earliest expiry.
	begins := slices.MaxFunc(complete, func(a, b *x509.Certificate) int { return a.NotBefore.Compare(b.NotBefore) })
	expires := slices.MinFunc(complete, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	subject := func(link *x509.Certificate) string {
		if link == c {
			return "the certificate"
		}
		return "the certificate of the issuer " + tlsconfig.NameOf(link)
	}

	switch left := expires.NotAfter.Sub(now); {
	case now.Before(begins.NotBefore):
		wrong = append(wrong, fmt.Errorf("%s is not valid before %s; check the clock",
			subject(begins), begins.NotBefore.Format(time.DateTime+" MST")))
	case left <= 0:
		wrong = append(wrong, fmt.Errorf("%s expired %s ago", subject(expires), format.CompactDuration(-left)))
	case left < expiresSoon:
		wrong = append(wrong, fmt.Errorf("%s expires in %s", subject(expires), format.CompactDuration(left)))
	}

	if c.IsCA {
		return wrong
	}
	if len(c.DNSNames)+len(c.IPAddresses) == 0 {
		wrong = append(wrong,
			errors.New("the certificate is not valid for any host: it has no subjectAltName, and the common name is ignored"))
	}
	for usage, side := range map[x509.ExtKeyUsage]string{x509.ExtKeyUsageServerAuth: "servers", x509.ExtKeyUsageClientAuth: "clients"} {
		if !tlsconfig.AllowsUsage(c, usage) {
			wrong = append(wrong,
				fmt.Errorf("the certificate is not valid for %s: members and nsqds act as both servers and clients", side))
		}
	}

	if trust == nil {
		return wrong
	}
	if err := trust.Verify(tls.ConnectionState{PeerCertificates: chain}); err != nil {
		wrong = append(wrong, err)
	}

	between := x509.NewCertPool()
	for _, other := range chain[1:] {
		between.AddCert(other)
	}
	_, err := c.Verify(x509.VerifyOptions{
		Roots: trust.Pool, Intermediates: between, CurrentTime: begins.NotBefore,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	// An expiry was reported above.
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); err != nil && (!ok || invalid.Reason != x509.Expired) {
		wrong = append(wrong, fmt.Errorf("the certificate is not signed by a CA in %s", authority))
	}
	return wrong
}

// expiresSoon is how long before its expiry a certificate is reported as a problem.
const expiresSoon = 30 * 24 * time.Hour
