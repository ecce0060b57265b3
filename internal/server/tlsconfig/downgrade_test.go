package tlsconfig_test

import (
	"crypto"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/testing/nsqtest"
)

// A revokingSite has a Reloader whose CA file revokes the certificate "lost".
type revokingSite struct {
	t        *testing.T
	ca       *nsqtest.Authority
	reloader *tlsconfig.Reloader
	root     []byte // the CA file without its revocation list
}

func newRevokingSite(t *testing.T) *revokingSite {
	s := &revokingSite{t: t, ca: nsqtest.NewAuthority(t)}
	s.ca.Leaf("own")
	s.ca.Leaf("lost")
	s.root = s.read(s.ca.File("ca.pem"))
	s.ca.Revoke("lost")
	var err error
	s.reloader, err = tlsconfig.NewReloader(tlsconfig.RaftOptions(s.ca.File("own.pem"), s.ca.File("own.key"), s.ca.File("ca.pem")))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *revokingSite) read(file string) []byte {
	text, err := os.ReadFile(file)
	if err != nil {
		s.t.Fatal(err)
	}
	return text
}

// replace writes the named file and reloads it. It returns why that failed, or "".
func (s *revokingSite) replace(name string, text []byte) cluster.UnappliedReason {
	s.t.Helper()
	if err := os.WriteFile(s.ca.File(name), text, 0o600); err != nil {
		s.t.Fatal(err)
	}
	err := s.reloader.Reload()
	if err == nil {
		return ""
	}
	e, ok := errors.AsType[*reload.Error](err)
	if !ok || e.File != s.ca.File(name) {
		s.t.Fatalf("the error is not attributed to %s: %v", name, err)
	}
	return e.Reason
}

func TestNoTruncatedCAFileUndoesARevocation(t *testing.T) {
	s := newRevokingSite(t)
	text := s.read(s.ca.File("ca.pem"))
	lost := tls.ConnectionState{PeerCertificates: []*x509.Certificate{s.ca.Pair("lost").Leaf}}
	for size := range len(text) - 1 { // only the last newline is optional
		if s.replace("ca.pem", text[:size]) == "" || s.reloader.Current().Trust.Verify(lost) == nil {
			t.Fatalf("the first %d of %d bytes were applied", size, len(text))
		}
	}
	if got := s.replace("ca.pem", s.root); got != cluster.FileUnsafe {
		t.Errorf("the file without its list has reason %q, want unsafe", got)
	}
}

func TestRevocationEndsWithANewerListOrWithItsCA(t *testing.T) {
	s := newRevokingSite(t)
	issuer := s.ca.Pair("ca")
	empty, err := x509.CreateRevocationList(rand.Reader, &x509.RevocationList{Number: big.NewInt(2), ThisUpdate: time.Unix(1, 0), NextUpdate: time.Unix(2, 0)}, issuer.Leaf, issuer.PrivateKey.(crypto.Signer))
	if err != nil {
		t.Fatal(err)
	}
	if got := s.replace("ca.pem", slices.Concat(s.root, pem.EncodeToMemory(&pem.Block{Type: tlsconfig.RevocationBlock, Bytes: empty}))); got != "" {
		t.Errorf("a newer list is refused as %s", got)
	}

	s = newRevokingSite(t)
	next := s.read(nsqtest.NewAuthority(t).File("ca.pem")) // with the same subject
	for _, text := range [][]byte{slices.Concat(s.read(s.ca.File("ca.pem")), next), next} {
		if got := s.replace("ca.pem", text); got != "" {
			t.Errorf("a step of a CA rotation is refused as %s", got)
		}
	}
}

func TestReloadRefusesTruncatedChainsAndKeys(t *testing.T) {
	for _, name := range []string{"own.pem", "ca.pem"} {
		s := newRevokingSite(t)
		if got := s.replace(name, slices.Concat(s.read(s.ca.File(name)), s.root[:100])); got != cluster.FileInvalid {
			t.Errorf("%s with half a certificate has reason %q, want invalid", name, got)
		}
	}
	if got := newRevokingSite(t).replace("own.key", nil); got != cluster.FileInvalid {
		t.Errorf("an empty key has reason %q, want invalid", got)
	}
}
