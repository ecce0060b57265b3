package auth

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/crypto/bcrypt"

	"nsqraft/internal/server/httpapi"
)

// usersFile writes a users file in which a (admin) has the password "secret" and b
// (operator) the token "token".
func usersFile(t *testing.T, more string) string {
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

func TestIdentifyReturnsTheUserAndRole(t *testing.T) {
	const near, far = "127.0.0.1:5000", "192.0.2.1:5000"
	header := func(user string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set("X-Forwarded-User", user) }
	}
	basic := func(user, password string) func(*http.Request) {
		return func(r *http.Request) { r.SetBasicAuth(user, password) }
	}
	bearer := func(token string) func(*http.Request) {
		return func(r *http.Request) { r.Header.Set("Authorization", "Bearer "+token) }
	}
	nothing := func(*http.Request) {}
	users, open := usersFile(t, ""), usersFile(t, `anonymous = "viewer"`)
	tests := []struct {
		name    string
		admins  []string
		file    string
		proxies []string
		remote  string
		request func(*http.Request)
		user    string
		role    Role
		refused int // status
	}{
		{name: "by default every client is an admin", remote: far, request: nothing, role: Admin},
		{name: "the name comes from the proxy", remote: near, request: header("x"), user: "x", role: Admin},
		{name: "the name comes from basic authentication", remote: near, request: basic("x", ""), user: "x", role: Admin},
		{name: "a name from an untrusted address is ignored", remote: far, request: basic("x", ""), role: Admin},

		{name: "an admin user", admins: []string{"x"}, remote: near, request: header("x"), user: "x", role: Admin},
		{name: "over IPv6", admins: []string{"x"}, remote: "[::1]:5", request: header("x"), user: "x", role: Admin},
		{name: "another user", admins: []string{"x"}, remote: near, request: header("y"), user: "y"},
		{name: "no user", admins: []string{"x"}, remote: near, request: nothing},
		{name: "a header from an untrusted address", admins: []string{"x"}, remote: far, request: header("x")},
		{name: "a proxy that is trusted", admins: []string{"x"}, proxies: []string{"192.0.2.0/24"}, remote: far, request: header("x"), user: "x", role: Admin},
		{name: "basic authentication gives no rights", admins: []string{"x"}, remote: near, request: basic("x", "p"), user: "x"},
		{name: "an invalid remote address", admins: []string{"x"}, remote: "@", request: header("x")},

		{name: "a password", file: users, remote: far, request: basic("a", "secret"), user: "a", role: Admin},
		{name: "a wrong password", file: users, remote: far, request: basic("a", "Secret"), refused: 401},
		{name: "no such user", file: users, remote: far, request: basic("z", "secret"), refused: 401},
		{name: "a user without a password", file: users, remote: far, request: basic("b", ""), refused: 401},
		{name: "a token", file: users, remote: far, request: bearer("token"), user: "b", role: Operator},
		{name: "a wrong token", file: users, remote: far, request: bearer("a"), refused: 401},
		{name: "invalid base64", file: users, remote: far, request: func(r *http.Request) { r.Header.Set("Authorization", "Basic !") }, refused: 401},
		{name: "no credentials", file: users, remote: far, request: nothing, refused: 401},
		{name: "anonymous", file: open, remote: far, request: nothing},
		{name: "wrong credentials are not anonymous", file: open, remote: far, request: bearer("a"), refused: 401},
		{name: "loopback is no trusted proxy with a users file", file: users, remote: near, request: header("a"), refused: 401},
		{name: "loopback as an explicit proxy", file: users, proxies: []string{"127.0.0.1/32"}, remote: near, request: header("b"), user: "b", role: Operator},
		{name: "an admin user in addition to the file", file: users, admins: []string{"x"}, proxies: []string{"127.0.0.1/32"}, remote: near, request: header("x"), user: "x", role: Admin},
	}
	for _, tt := range tests {
		o := Config{ACLHTTPHeader: "X-Forwarded-User"}
		o.AdminUsers, o.AuthFile, o.TrustedProxyCIDRs = tt.admins, tt.file, tt.proxies
		a, err := NewAuthenticator(o, hclog.NewNullLogger())
		if err != nil {
			t.Fatalf("%s: %v", tt.name, err)
		}
		r := httptest.NewRequest("GET", "/", nil)
		r.RemoteAddr = tt.remote
		tt.request(r)
		id, err := a.Identify(r)
		e, _ := errors.AsType[*httpapi.Error](err)
		switch {
		case tt.refused != 0 && (e == nil || e.Status != tt.refused):
			t.Errorf("%s: %+v, %v, want %d", tt.name, id, err, tt.refused)
		case tt.refused == 0 && (err != nil || id != Identity{tt.user, tt.role}):
			t.Errorf("%s: %+v, %v, want %q as %s", tt.name, id, err, tt.user, tt.role)
		}
	}
}

// An invalid file is ignored, and a removed user loses access.
func TestUsersFileIsReloaded(t *testing.T) {
	o := Config{ACLHTTPHeader: "X-Forwarded-User"}
	o.AuthFile = usersFile(t, "")
	a, err := NewAuthenticator(o, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	login := func() error {
		r := httptest.NewRequest("GET", "/", nil)
		r.SetBasicAuth("a", "secret")
		_, err := a.Identify(r)
		return err
	}
	if err := login(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(o.AuthFile, []byte("["), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := a.Reload(); err == nil {
		t.Error("Reload accepted an invalid file")
	}
	if err := login(); err != nil {
		t.Errorf("after a failed reload: %v, want the previous users", err)
	}
	for _, refused := range []string{"", "# users\n", `anonymous = "viewer"`, `anonymous = "admin"`} {
		if err := os.WriteFile(o.AuthFile, []byte(refused), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := a.Reload(); err == nil || login() != nil {
			t.Errorf("Reload applied the file %q", refused)
		}
	}
	if err := os.WriteFile(o.AuthFile, []byte("[users]"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := a.Reload(); err != nil {
		t.Fatal(err)
	}
	if err := login(); err == nil {
		t.Error("a user who was removed from the file is still authenticated")
	}
}

// Concurrent password checks are limited, and the limit does not affect users who are already
// authenticated.
func TestConcurrentPasswordChecksAreLimited(t *testing.T) {
	o := Config{ACLHTTPHeader: "X-Forwarded-User"}
	o.AuthFile = usersFile(t, "")
	a, err := NewAuthenticator(o, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	login := func(password string) error {
		r := httptest.NewRequest("GET", "/", nil)
		r.SetBasicAuth("a", password)
		_, err := a.Identify(r)
		return err
	}
	if err := login("secret"); err != nil {
		t.Fatal(err)
	}
	for range bcryptSlots {
		a.slots <- struct{}{} // occupy all slots
	}
	for range bcryptQueue {
		a.queue <- struct{}{}
	}
	var wg sync.WaitGroup
	for range 2 * bcryptQueue {
		wg.Go(func() {
			e, _ := errors.AsType[*httpapi.Error](login("wrong"))
			if e == nil || e.Status != http.StatusServiceUnavailable {
				t.Errorf("a check beyond the limit returns %v, want 503", e)
			}
		})
	}
	wg.Wait()
	if err := login("secret"); err != nil {
		t.Errorf("an authenticated user gets %v, want no error", err)
	}
}

func TestFailuresAreLoggedWithoutSecrets(t *testing.T) {
	var log strings.Builder
	a, err := NewAuthenticator(Config{AuthFile: usersFile(t, "")}, hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil {
		t.Fatal(err)
	}
	for _, set := range []func(*http.Request){
		func(r *http.Request) { r.SetBasicAuth("a", "hunter") },
		func(r *http.Request) { r.SetBasicAuth("hunter", "") },
		func(r *http.Request) { r.Header.Set("Authorization", "Bearer hunter") },
		func(*http.Request) {}, // a browser's first request has no credentials and is not logged
	} {
		r := httptest.NewRequest("GET", "/", nil)
		set(r)
		if _, err := a.Identify(r); err != ErrUnauthorized {
			t.Errorf("got %v, want an authentication error", err)
		}
	}
	if got := log.String(); strings.Count(got, "authentication failed") != 3 || !strings.Contains(got, "user=a remote=") || strings.Contains(got, "hunter") {
		t.Errorf("the log must have the failures and no secrets:\n%s", got)
	}
}
