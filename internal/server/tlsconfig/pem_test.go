package tlsconfig

import (
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// pair returns a certificate and its key as PEM texts.
func pair(t *testing.T) (certificate, key string) {
	t.Helper()
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	private, err := x509.MarshalPKCS8PrivateKey(s.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return text("CERTIFICATE", s.Certificate().Raw), text("PRIVATE KEY", private)
}

func TestPEMFilesWithTextEncodings(t *testing.T) {
	certificate, key := pair(t)
	for name, saved := range map[string]func(string) string{
		"clean":                                func(s string) string { return s },
		"byte-order mark":                      func(s string) string { return "\ufeff" + s },
		"Windows":                              func(s string) string { return "\ufeff" + strings.ReplaceAll(s, "\n", "\r\n") },
		"no final newline":                     strings.TrimSpace,
		"concatenated without a final newline": func(s string) string { return strings.TrimSpace(s) + s },
		"concatenated from Windows": func(s string) string {
			return strings.Repeat("\ufeff"+strings.ReplaceAll(strings.TrimSpace(s), "\n", "\r\n"), 2)
		},
		"text in front":     func(s string) string { return "subject=x\n" + s },
		"marks in between":  func(s string) string { return "\ufeff" + s + "\ufeff" + s },
		"UTF-16 with marks": func(s string) string { return "\xff\xfe" + strings.Join(strings.Split(s, ""), "\x00") + "\x00" },
	} {
		if _, err := KeyPair(write(t, saved(certificate)), write(t, saved(key))); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		trust, err := Authorities(write(t, saved(certificate)))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		want := x509.NewCertPool()
		want.AppendCertsFromPEM([]byte(certificate))
		if !trust.Pool.Equal(want) {
			t.Errorf("%s: the pool does not contain exactly the certificate", name)
		}
	}
}

func TestErrorsNameTheInvalidFile(t *testing.T) {
	certificate, key := pair(t)
	cert, private, empty := write(t, certificate), write(t, key), write(t, "")
	for _, tt := range [][2]string{{cert, empty}, {empty, private}, {private, cert}, {cert, "/none"}} {
		if _, err := KeyPair(tt[0], tt[1]); err == nil || !strings.Contains(err.Error(), tt[1]) {
			t.Errorf("KeyPair(%q) = %v, want an error that names the key file", tt, err)
		}
	}
	for _, name := range []string{empty, private, "/none"} {
		if _, err := Authorities(name); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("Authorities(%s) = %v, want an error that names the file", name, err)
		}
	}
}

func TestErrorForAnEncryptedKeyGivesTheCommand(t *testing.T) {
	certificate, key := pair(t)
	name := filepath.Join(t.TempDir(), "my key.pem")
	if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte(key)}), 0o600); err != nil {
		t.Fatal(err)
	}
	want := "has a passphrase, which is not supported; write an unencrypted copy with: openssl pkey -in '" + name + "'"
	if _, err := KeyPair(write(t, certificate), name); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("KeyPair returned %v, want %q", err, want)
	}
}

func TestBundleSkipsAllButRevocationLists(t *testing.T) {
	certificate, key := pair(t)
	for extra, skipped := range map[string]bool{
		key:                              true,
		certificate[:100]:                true,
		"-----BEGIN X509 CRL-----\nAAAA": false,
		"  -----BEGIN X509 CRL-----\n  AAAA\n  -----END X509 CRL-----\n": false,
		"-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n":       false,
	} {
		name := write(t, certificate+extra)
		if trust, err := Bundle(name); (err == nil) != skipped || (skipped && len(trust.Skipped) != 1) {
			t.Errorf("Bundle with %.30q = %+v, %v; want skipped = %v", extra, trust, err, skipped)
		}
		if _, err := Authorities(name); err == nil {
			t.Errorf("Authorities accepts %.30q", extra)
		}
	}
}

// write stores text in a new file and returns its path.
func write(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestCAFileWithoutACertificateIsExplained(t *testing.T) {
	certificate, key := pair(t)
	block, _ := pem.Decode([]byte(certificate))
	for _, text := range []string{string(block.Bytes), "$ANSIBLE_VAULT;1.1;AES256\n6231\n", key} {
		name := write(t, text)
		want := name + " contains no valid certificate in PEM format"
		if _, err := Bundle(name); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
