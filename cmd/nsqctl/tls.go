package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/internal/typed"
)

const day = 24 * time.Hour

func newTLSCommand(p *program) *cobra.Command {
	dir, days, years := "", 0, 0
	begin := &cobra.Command{
		Use: "init", Short: "Create a certificate authority (CA): ca.pem and its private key ca.key",
		Example: examples("nsqctl tls init --dir=./tls"),
		Args:    exactly(),
		RunE: func(*cobra.Command, []string) error {
			a, err := newAuthority(dir, time.Duration(years)*365*day)
			if err != nil {
				return err
			}
			p.note("created %s, valid until %s; do not copy %s to the cluster's hosts", a.path("ca.pem"), a.cert.NotAfter.Format(time.DateOnly), a.path("ca.key"))
			return nil
		},
	}
	begin.Flags().IntVar(&years, "years", 10, "validity period in `years`")
	issue := &cobra.Command{
		Use: "issue NAME [ADDRESS...]", Short: "Issue a host certificate: NAME.pem and NAME.key",
		Example: examples("nsqctl tls issue lookup1 lookup1.example.com 10.0.0.1 --dir=./tls"),
		Long: "Issues a certificate for the host NAME and for each additional host name or IP\n" +
			"address. The certificate is valid for both server and client authentication.",
		Args: oneOrMore("NAME", "ADDRESS"),
		RunE: func(_ *cobra.Command, args []string) error {
			a, err := openAuthority(dir)
			if err != nil {
				return err
			}
			cert, err := a.issue(args[0], args, time.Duration(days)*day)
			if err != nil {
				return err
			}
			p.note("issued %s for %s, valid until %s", a.path(args[0]+".pem"), strings.Join(args, ", "), cert.NotAfter.Format(time.DateOnly))
			return nil
		},
	}
	issue.Flags().IntVar(&days, "days", 365, "validity period in `days`, limited by the CA's expiry")
	revoke := &cobra.Command{
		Use: "revoke FILE...", Short: "Revoke certificates by adding them to the revocation list in ca.pem",
		Example: examples("nsqctl tls revoke ./tls/queue1.pem --dir=./tls"),
		Long: "Revokes certificates that this CA issued. The revocation list is stored in\n" +
			"ca.pem: copy that file to the hosts and reload the daemons. nsqlookupd then\n" +
			"closes connections that use a revoked certificate. Existing connections to nsqd\n" +
			"stay open.",
		Args: oneOrMore("FILE", "FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			a, err := openAuthority(dir)
			if err != nil {
				return err
			}
			for _, file := range args {
				name, err := a.revoke(file)
				if err != nil {
					return err
				}
				p.note("revoked the certificate of %s; copy %s to the hosts and reload the daemons", name, a.path("ca.pem"))
			}
			return nil
		},
	}
	for _, cmd := range []*cobra.Command{begin, issue, revoke} {
		cmd.Flags().StringVar(&dir, "dir", ".", "`directory` of the CA")
	}
	authority := ""
	show := &cobra.Command{
		Use: "show FILE", Short: "Show a certificate and check it for problems",
		Example: examples("nsqctl tls show ./tls/lookup1.pem", "nsqctl tls show lookup1.pem --ca=./tls/ca.pem"),
		Args:    exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.show(cmd.Context(), func(context.Context) (*page, error) { return certificatePage(args[0], authority, time.Now()) })
		},
	}
	show.Flags().StringVar(&authority, "ca", "", "`file` with the CA certificates to verify against (default: ca.pem in the directory of FILE, if it exists)")
	return group("tls", "Create, inspect and revoke TLS certificates for the daemons", begin, issue, revoke, show)
}

// A shownCertificate is the output of tls show.
type shownCertificate struct {
	File      string    `json:"file"`
	Subject   string    `json:"subject"`
	Names     []string  `json:"names"` // DNS names and IP addresses
	Issuer    string    `json:"issuer"`
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
	Authority bool      `json:"authority"`
	Problems  []string  `json:"problems"`
}

func certificatePage(file, authority string, now time.Time) (*page, error) {
	chain, err := readChain(file)
	if err != nil {
		return nil, &failure{exitFailed, err, ""}
	}
	if beside := filepath.Join(filepath.Dir(file), "ca.pem"); authority == "" && filepath.Base(file) != "ca.pem" {
		if _, err := os.Stat(beside); err == nil {
			authority = beside
		}
	}
	c := chain[0]
	s := shownCertificate{File: file, Subject: c.Subject.CommonName, Names: namesOf(c), Issuer: cmp.Or(c.Issuer.CommonName, c.Issuer.String()),
		NotBefore: c.NotBefore, NotAfter: c.NotAfter, Authority: c.IsCA, Problems: []string{}}
	for _, wrong := range certificateProblems(chain, authority, now) {
		s.Problems = append(s.Problems, wrong.Error())
	}
	pg := &page{value: s, rows: []shownCertificate{s}, text: func(t *text) {
		t.line(plain, "%s, signed by %s", s.Subject, s.Issuer)
		t.line(plain, "names  %s", dash(strings.Join(s.Names, ", ")))
		t.line(plain, "valid  %s to %s", s.NotBefore.Format(time.DateOnly), s.NotAfter.Format(time.DateOnly))
		for _, wrong := range s.Problems {
			t.line(bad, "problem: %s", wrong)
		}
	}}
	if len(s.Problems) > 0 {
		pg.err = &failure{code: exitFailed}
	}
	return pg, nil
}

func namesOf(c *x509.Certificate) []string {
	names := append([]string{}, c.DNSNames...)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// certificateProblems returns the reasons why peers reject the first certificate of chain, or
// soon will. authority is the CA file to verify against; "" skips that verification.
func certificateProblems(chain []*x509.Certificate, authority string, now time.Time) (wrong []error) {
	c := chain[0]
	switch left := c.NotAfter.Sub(now); {
	case now.Before(c.NotBefore):
		wrong = append(wrong, fmt.Errorf("the certificate is not valid before %s; check the clock", c.NotBefore.Format(time.DateTime+" MST")))
	case left <= 0:
		wrong = append(wrong, fmt.Errorf("the certificate expired %s ago", span(-left)))
	case left < expiresSoon:
		wrong = append(wrong, fmt.Errorf("the certificate expires in %s", span(left)))
	}
	if c.IsCA {
		return wrong
	}
	if len(c.DNSNames)+len(c.IPAddresses) == 0 {
		wrong = append(wrong, errors.New("the certificate is not valid for any host: it has no subjectAltName, and the common name is ignored"))
	}
	for usage, side := range map[x509.ExtKeyUsage]string{x509.ExtKeyUsageServerAuth: "servers", x509.ExtKeyUsageClientAuth: "clients"} {
		if !mayServe(c, usage) {
			wrong = append(wrong, fmt.Errorf("the certificate is not valid for %s: members and nsqds act as both servers and clients", side))
		}
	}
	if authority == "" {
		return wrong
	}
	trust, err := typed.Authorities(authority)
	if err != nil {
		return append(wrong, err)
	}
	if err := trust.Verify(tls.ConnectionState{PeerCertificates: chain[:1]}); err != nil {
		wrong = append(wrong, err)
	}
	between := x509.NewCertPool()
	for _, other := range chain[1:] {
		between.AddCert(other)
	}
	if _, err := c.Verify(x509.VerifyOptions{Roots: trust.Pool, Intermediates: between, CurrentTime: c.NotBefore.Add(time.Second), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}); err != nil {
		wrong = append(wrong, fmt.Errorf("the certificate is not signed by a CA in %s", authority))
	}
	return wrong
}

// expiresSoon is how long before its expiry a certificate is reported as a problem.
const expiresSoon = 30 * day

func mayServe(c *x509.Certificate, usage x509.ExtKeyUsage) bool {
	if len(c.ExtKeyUsage) == 0 && len(c.UnknownExtKeyUsage) == 0 {
		return true // no restriction
	}
	for _, u := range c.ExtKeyUsage {
		if u == usage || u == x509.ExtKeyUsageAny {
			return true
		}
	}
	return false
}
