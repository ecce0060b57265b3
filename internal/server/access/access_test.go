package access

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A role is the role type of a test daemon.
type role string

func (r *role) UnmarshalText(text []byte) error {
	*r = role(text)
	if *r != "reader" && *r != "writer" {
		return errors.New("unknown role " + string(text))
	}
	return nil
}

const (
	hash  = "$2y$04$3r3r3r3r3r3r3r3r3r3r3uq0K7l3cUoYxYkq0c8s0m0n0o0p0q0r0"
	token = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b" // of "secret"
)

func load(t *testing.T, text string) (*Users[role], error) {
	file := filepath.Join(t.TempDir(), "users.toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return Load[role](file)
}

func TestUsersAreFoundByTokenAndCertificate(t *testing.T) {
	u, err := load(t, "\ufeffanonymous = \"reader\"\r\n[users.ci]\r\nrole = \"writer\"\r\ntoken_sha256 = \""+strings.ToUpper(token)+"\"\r\n"+
		"[users.\"queue1.example.com\"]\r\nrole = \"reader\"\r\ncertificate = \"queue1.example.com\"\r\n")
	if err != nil {
		t.Fatal(err)
	}
	if u.Anonymous == nil || *u.Anonymous != "reader" {
		t.Errorf("Anonymous = %v, want reader", u.Anonymous)
	}
	if name, role, ok := u.ByToken("secret"); name != "ci" || role != "writer" || !ok {
		t.Errorf("ByToken = %q, %q, %v; want ci, writer, true", name, role, ok)
	}
	if name, _, ok := u.ByToken("other"); ok {
		t.Errorf("an unknown token matches user %q", name)
	}
	for _, c := range []*x509.Certificate{
		{DNSNames: []string{"other", "queue1.example.com"}},
		{Subject: pkix.Name{CommonName: "queue1.example.com"}},
	} {
		if name, role, ok := u.ByCertificate(c); name != "queue1.example.com" || role != "reader" || !ok {
			t.Errorf("ByCertificate = %q, %q, %v; want queue1.example.com, reader, true", name, role, ok)
		}
	}
	if name, _, ok := u.ByCertificate(&x509.Certificate{DNSNames: []string{"example.com"}}); ok {
		t.Errorf("an unknown certificate matches user %q", name)
	}
}

func TestLoadRejectsInvalidFiles(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"[users.a]\npassword = \"" + hash + "\"", "user a has no role"},
		{"[users.a]\nrole = \"reader\"", "user a has no credentials; set password, token_sha256 or certificate"},
		{"[users.a]\nrole = \"god\"\ncertificate = \"a\"", "unknown role god"},
		{"[users.a]\nrole = \"reader\"\npassword = \"secret\"", "user a has a password that is not a bcrypt hash"},
		{"[users.a]\nrole = \"reader\"\npassword = \"" + strings.Replace(hash, "$04$", "$15$", 1) + "\"", "bcrypt cost 15; the maximum is 14"},
		{"[users.a]\nrole = \"reader\"\ntoken_sha256 = \"secret\"", "user a has a token_sha256 that is not 64 hexadecimal digits"},
		{"[users.a]\nrole = \"reader\"\ntoken_sha256 = \"" + token + "\"\n[users.b]\nrole = \"reader\"\ntoken_sha256 = \"" + token + "\"", "user b has the same token as user a"},
		{"[users.a]\nrole = \"reader\"\ncertificate = \"x\"\n[users.b]\nrole = \"reader\"\ncertificate = \"x\"", "user b has the same certificate name as user a"},
		{"[users.a]\nrole = \"reader\"\ncertificate = \"x\"\nadmin = true", "unknown key users.a.admin"},
		{"[users.a.b]\nrole = \"reader\"\ncertificate = \"x\"", `a name with a dot needs quotes: [users."a.b"]`},
		{"[users.a@b]\nrole = \"reader\"", `needs quotes: [users."a@b"]`},
		{"[users.a]\nrole = \"reader\"\ntoken_sha256 = \"e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855\"", "the token_sha256 of an empty token"},
		{"anonymus = \"reader\"", "unknown key anonymus"},
		{"x:y", "read --auth-file"},
		{strings.Repeat("#", maxFile+1), "is larger than 1048576 bytes"},
	} {
		if _, err := load(t, tt.text); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.80q: %v, want %q", tt.text, err, tt.want)
		}
	}
	if _, err := Load[role](filepath.Join(t.TempDir(), "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Load of a missing file = %v, want os.ErrNotExist", err)
	}
}

func TestCertificateNamesAreNormalized(t *testing.T) {
	var text string
	for user, name := range map[string]string{"a": "Operator", "b": " queue1.example.com. ", "c": "2001:DB8:0::1", "d": "Twin", "e": "twin"} {
		text += "[users." + user + "]\nrole = \"reader\"\ncertificate = \"" + name + "\"\n"
	}
	u, err := load(t, text)
	if err != nil {
		t.Fatal(err)
	}
	for want, c := range map[string]*x509.Certificate{
		"a": {Subject: pkix.Name{CommonName: "operator"}},
		"b": {DNSNames: []string{"queue1.example.com"}},
		"c": {IPAddresses: []net.IP{net.ParseIP("2001:db8::1")}},
		"d": {DNSNames: []string{"Twin"}},
		"":  {DNSNames: []string{"TWIN"}},
	} {
		if got, _, _ := u.ByCertificate(c); got != want {
			t.Errorf("got user %q, want %q", got, want)
		}
	}
}

func TestErrorsDoNotRepeatSecrets(t *testing.T) {
	for _, key := range []string{"password", "token_sha256"} {
		if _, err := load(t, "[users.a]\n"+key+" = hunter\n"); err == nil || strings.Contains(err.Error(), "hunter") || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%s: error %v, want the line number without the secret", key, err)
		}
	}
}

func TestMembersNeedCertificates(t *testing.T) {
	for text, want := range map[string]string{
		`anonymous = "member"`: "anonymous clients cannot have role member",
		`anonymous = "public"`: `unknown role "public"`,
		"[users.a]\nrole = \"member\"\ntoken_sha256 = \"" + token + "\"": "requires a certificate",
	} {
		file := filepath.Join(t.TempDir(), "users.toml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := NewGuard(GuardConfig{File: file}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
