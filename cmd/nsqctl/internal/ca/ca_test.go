package ca

import (
	"crypto/x509"
	"errors"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

const year = 365 * 24 * time.Hour

// create returns a new CA that is valid for a year and has issued host.pem.
func create(t *testing.T) *Authority {
	t.Helper()
	dir := t.TempDir()
	if _, err := Create(dir, year); err != nil {
		t.Fatal(err)
	}
	a, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := a.Issue("host", []string{"host", "10.0.0.1", "host"}, 2*year); err != nil {
		t.Fatal(err)
	}
	return a
}

func TestIssueCheckRevoke(t *testing.T) {
	a, now := create(t), time.Now()
	chain, err := ReadChain(a.Path("host.pem"))
	if err != nil {
		t.Fatal(err)
	}
	if got := Names(chain[0]); !slices.Equal(got, []string{"host", "10.0.0.1"}) {
		t.Errorf("names %v, want host and 10.0.0.1", got)
	}
	if !chain[0].NotAfter.Equal(a.Expiry()) {
		t.Errorf("expiry %v, want that of the CA, %v", chain[0].NotAfter, a.Expiry())
	}
	check := func(what string, issuer *Authority, at time.Time, want int) {
		t.Helper()
		if problems := Check(chain, issuer.Path("ca.pem"), at); len(problems) != want {
			t.Errorf("%s: problems %v, want %d", what, problems, want)
		}
	}
	check("valid", a, now, 0)
	check("not yet valid", a, now.Add(-year), 1)
	check("expires soon", a, a.Expiry().Add(-time.Hour), 1)
	check("expired", a, now.Add(2*year), 1)
	check("another CA", create(t), now, 1)
	for range 2 {
		if name, err := a.Revoke(a.Path("host.pem")); name != "host" || err != nil {
			t.Fatalf("Revoke = %q, %v", name, err)
		}
		check("revoked", a, now, 1)
	}
}

// Revoke rewrites the CA file, so it would drop a revocation list that it cannot decode.
func TestRevokeRefusesACAFileWithAMalformedBlock(t *testing.T) {
	a := create(t)
	text, err := os.ReadFile(a.Path("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	text = append(text, "  -----BEGIN X509 CRL-----\n  AAAA\n  -----END X509 CRL-----\n"...)
	if err := os.WriteFile(a.Path("ca.pem"), text, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Revoke(a.Path("host.pem")); err == nil || !strings.Contains(err.Error(), "malformed PEM block") {
		t.Errorf("Revoke returned %v, want an error about the malformed block", err)
	}
	if after, err := os.ReadFile(a.Path("ca.pem")); err != nil || !slices.Equal(after, text) {
		t.Errorf("the CA file is %q, %v; want it unchanged", after, err)
	}
}

func TestErrorsHaveReasons(t *testing.T) {
	a := create(t)
	issue := func(name, host string, lifetime time.Duration) error {
		_, err := a.Issue(name, []string{host}, lifetime)
		return err
	}
	_, missing := Open(t.TempDir())
	_, twice := Create(a.dir, year)
	_, foreign := create(t).Revoke(a.Path("host.pem"))
	for name, tt := range map[string]struct {
		err  error
		want Reason
	}{
		"no CA":               {missing, NoAuthority},
		"second CA":           {twice, FileExists},
		"second certificate":  {issue("host", "host", year), FileExists},
		"foreign certificate": {foreign, OtherIssuer},
		"host with a port":    {issue("new", "new:4150", year), InvalidHost},
		"reserved name":       {issue("ca", "new", year), InvalidArgument},
		"name with a slash":   {issue("a/b", "new", year), InvalidArgument},
		"no lifetime":         {issue("new", "new", 0), InvalidArgument},
	} {
		if e, ok := errors.AsType[*Error](tt.err); !ok || e.Reason != tt.want {
			t.Errorf("%s: %v, want reason %d", name, tt.err, tt.want)
		}
	}
}

func TestCheckCoversTheIssuers(t *testing.T) {
	a, now := create(t), time.Now()
	for want, leaf := range map[string]*x509.Certificate{
		"":                              {NotBefore: now.Add(-year), NotAfter: now.Add(year / 2)}, // starts before its CA
		"the certificate of the issuer": {NotBefore: now, NotAfter: now.Add(3 * year)},
	} {
		leaf.SerialNumber, leaf.DNSNames = big.NewInt(1), []string{"host"}
		block, _, err := a.issuer.Sign(leaf)
		if err == nil {
			leaf, err = x509.ParseCertificate(block.Bytes)
		}
		if err != nil {
			t.Fatal(err)
		}
		problems := Check([]*x509.Certificate{leaf}, a.Path("ca.pem"), leaf.NotAfter.Add(-year/4))
		if (want == "" && len(problems) > 0) || (want != "" && (len(problems) != 1 || !strings.HasPrefix(problems[0].Error(), want))) {
			t.Errorf("problems %v, want %q", problems, want)
		}
	}
}
