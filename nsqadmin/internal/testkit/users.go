package testkit

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/crypto/bcrypt"
)

// AsUser sets the header in which a proxy passes the user name.
func AsUser(user string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("X-Forwarded-User", user) }
}

// WithPassword sets the credentials of basic authentication.
func WithPassword(user, password string) func(*http.Request) {
	return func(r *http.Request) { r.SetBasicAuth(user, password) }
}

// WithToken sets a bearer token.
func WithToken(token string) func(*http.Request) {
	return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+token) }
}

// AsBrowser sets the headers with which a browser requests a page or submits a form.
func AsBrowser(r *http.Request) {
	r.Header.Set("Accept", "text/html,application/xhtml+xml,*/*;q=0.8")
	if r.Method == "POST" {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
}

// UsersFile writes a users file in which a (admin) has the password "secret" and b
// (operator) the token "token".
func UsersFile(t *testing.T, more string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256([]byte("token"))
	file := filepath.Join(t.TempDir(), "users.toml")
	text := more + "\n[users.a]\nrole = \"admin\"\npassword = \"" + string(hash) + "\"\n" +
		"[users.b]\nrole = \"operator\"\ntoken_sha256 = \"" + hex.EncodeToString(sum[:]) + "\"\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
