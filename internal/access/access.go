// Package access reads the file that says who may do what, --auth-file. The daemons have the
// same form and roles of their own. It is TOML:
//
//	anonymous = "viewer"         # role of those who show no credentials; left out: they are refused
//
//	[users.alice]
//	role = "admin"
//	password = "$2y$10$..."      # bcrypt, as "htpasswd -nB alice" prints it
//
//	[users.ci]
//	role = "operator"
//	token_sha256 = "9f86d0..."   # what "printf %s TOKEN | sha256sum" prints
//
//	[users.queue1]
//	role = "nsqd"
//	certificate = "queue1.example.com"  # a name in the certificate that the client shows
//
// A password is for HTTP basic authentication, a token for "Authorization: Bearer TOKEN"; a
// user may have several. A token must be long and random: its hash is fast. Not every daemon
// takes each of them.
package access

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"golang.org/x/crypto/bcrypt"

	"nsqraft/internal/typed"
)

const (
	// maxBcryptCost bounds what one login may take: a step doubles it, and 14 is
	// a second on a slow machine.
	maxBcryptCost = 14
	// maxFile bounds the file.
	maxFile = 1 << 20
)

// Users are what a file says. R is the daemon's type of roles; it takes their names by
// UnmarshalText.
type Users[R any] struct {
	Anonymous *R                  `toml:"anonymous"` // nil: those are refused
	Users     map[string]*User[R] `toml:"users"`

	tokens       map[[sha256.Size]byte]string // of a token to its user's name
	certificates map[string]string            // of a name in a certificate to its user's name
}

// A User has a role, and one of the other fields at least.
type User[R any] struct {
	Role        *R     `toml:"role"`
	Password    string `toml:"password"`
	Token       string `toml:"token_sha256"`
	Certificate string `toml:"certificate"`
}

// Load reads a file.
func Load[R any](file string) (*Users[R], error) {
	info, err := os.Stat(file)
	if err != nil {
		return nil, fmt.Errorf("read --auth-file: %w", err)
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("--auth-file %s is larger than %d bytes", file, maxFile)
	}
	u := &Users[R]{tokens: make(map[[sha256.Size]byte]string), certificates: make(map[string]string)}
	text, err := typed.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read --auth-file: %w", err)
	}
	meta, err := toml.Decode(string(text), u)
	if err != nil {
		hint := ""
		if strings.Contains(err.Error(), "table name") {
			hint = `; a name with characters other than letters, digits, - and _ needs quotes: [users."a@b"]`
		}
		return nil, fmt.Errorf("read --auth-file %s: %w%s", file, err, hint)
	}
	if keys := meta.Undecoded(); len(keys) > 0 {
		return nil, fmt.Errorf("read --auth-file %s: unknown key %s%s", file, keys[0], unquoted(meta, keys[0]))
	}
	for _, name := range slices.Sorted(maps.Keys(u.Users)) {
		if err := u.add(name, u.Users[name]); err != nil {
			return nil, fmt.Errorf("read --auth-file %s: user %s %w", file, name, err)
		}
	}
	return u, nil
}

// unquoted explains an unknown key that is one of a user with a dot in the name: without
// quotes TOML takes that for a table in a table.
func unquoted(meta toml.MetaData, key toml.Key) string {
	if len(key) < 3 || key[0] != "users" || meta.Type(key...) != "Hash" {
		return ""
	}
	return fmt.Sprintf("; a name with a dot needs quotes: [users.%q]", strings.Join(key[1:], "."))
}

// add checks a user and makes token and certificate known.
func (u *Users[R]) add(name string, entry *User[R]) error {
	if entry.Role == nil {
		return errors.New("has no role")
	}
	if entry.Password == "" && entry.Token == "" && entry.Certificate == "" {
		return errors.New("has no credentials; set password, token_sha256 or certificate")
	}
	if entry.Password != "" {
		cost, err := bcrypt.Cost([]byte(entry.Password))
		if err != nil {
			return fmt.Errorf("has a password that is not a bcrypt hash: %w", err)
		}
		if cost > maxBcryptCost {
			return fmt.Errorf("has a password with bcrypt cost %d; the maximum is %d", cost, maxBcryptCost)
		}
	}
	if entry.Token != "" {
		sum, err := hex.DecodeString(entry.Token)
		if err != nil || len(sum) != sha256.Size {
			return errors.New("has a token_sha256 that is not 64 hexadecimal digits")
		}
		key := [sha256.Size]byte(sum)
		if other, ok := u.tokens[key]; ok {
			return fmt.Errorf("has the same token as user %s", other)
		}
		u.tokens[key] = name
	}
	if entry.Certificate != "" {
		if other, ok := u.certificates[entry.Certificate]; ok {
			return fmt.Errorf("has the same certificate name as user %s", other)
		}
		u.certificates[entry.Certificate] = name
	}
	return nil
}

// ByToken returns the user with that token; ok is false if there is none.
func (u *Users[R]) ByToken(token string) (name string, role R, ok bool) {
	if name, ok = u.tokens[sha256.Sum256([]byte(token))]; ok {
		role = *u.Users[name].Role
	}
	return name, role, ok
}

// ByCertificate returns the user whose name, or one of whose names, a certificate has; ok is
// false if there is none. It was verified before.
func (u *Users[R]) ByCertificate(c *x509.Certificate) (name string, role R, ok bool) {
	for _, shown := range append(slices.Clone(c.DNSNames), c.Subject.CommonName) {
		if name, ok = u.certificates[shown]; ok {
			return name, *u.Users[name].Role, true
		}
	}
	return "", role, false
}
