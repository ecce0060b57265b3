// Package access decides what a client may do. Load reads --auth-file, which assigns roles to
// users. A Guard enforces those roles for nsqd and nsqlookupd, according to each daemon's Table.
// nsqadmin uses the same TOML format with its own role type:
//
//	anonymous = "viewer"         # role of clients without credentials; if omitted, they are rejected
//
//	[users.alice]
//	role = "admin"
//	password = "$2y$10$..."      # bcrypt hash, from "htpasswd -nB alice"
//
//	[users.ci]
//	role = "operator"
//	token_sha256 = "9f86d0..."   # from "printf %s TOKEN | sha256sum"
//
//	[users.queue1]
//	role = "nsqd"
//	certificate = "queue1.example.com"  # a name in the client certificate
//
// A password is used for HTTP basic authentication, and a token for "Authorization: Bearer
// TOKEN". A user may have several kinds of credentials, but not every daemon accepts every
// kind. A token must be long and random, because its hash is fast to compute.
//
// If the file sets EnforceKey, nsqd limits each user with the role publisher to the topics in its
// lists "publish" and "subscribe". Lower roles then have no topics, and higher roles have all.
package access

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	"golang.org/x/crypto/bcrypt"

	"nsqraft/internal/cli/mask"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/reload"
)

const (
	// maxBcryptCost limits the CPU time of one login. Each step doubles that time, and cost 14
	// takes a second on a slow machine.
	maxBcryptCost = 14
	// maxFile is the maximum file size in bytes.
	maxFile = 1 << 20
)

// Users is the content of an --auth-file. R is the daemon's role type, which must parse role
// names with UnmarshalText.
type Users[R any] struct {
	Anonymous *R                  `toml:"anonymous"` // nil: anonymous clients are rejected
	Users     map[string]*User[R] `toml:"users"`

	EnforceTopics bool `toml:"enforce_topic_permissions"` // see EnforceKey

	blank        bool                         // the file has no keys: only white space or comments
	topicsStated bool                         // the file sets EnforceKey, to either value
	tokens       map[[sha256.Size]byte]string // user names by token hash
	certificates map[string]string            // user names by certificate name
	canonical    map[string]string            // the same by canonicalName; "" if several users share one
}

// A User has a role and at least one kind of credentials.
type User[R any] struct {
	Role        *R     `toml:"role"`
	Password    string `toml:"password"`
	Token       string `toml:"token_sha256"`
	Certificate string `toml:"certificate"`
	Topics
}

// Load reads and validates an --auth-file. Unknown keys are an error.
func Load[R any](file string) (*Users[R], error) {
	info, err := os.Stat(file)
	if err != nil {
		return nil, fmt.Errorf("read --auth-file: %w", err)
	}
	if info.Size() > maxFile {
		return nil, fmt.Errorf("--auth-file %s is larger than %d bytes", file, maxFile)
	}
	u := &Users[R]{tokens: make(map[[sha256.Size]byte]string), certificates: make(map[string]string), canonical: make(map[string]string)}
	text, err := typed.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read --auth-file: %w", err)
	}
	meta, err := toml.Decode(string(text), u)
	if err != nil {
		if wrong, ok := errors.AsType[toml.ParseError](err); ok && mask.Secret(wrong.LastKey[strings.LastIndex(wrong.LastKey, ".")+1:]) {
			wrong.Message = "a password or token must be a quoted string, and its key must appear only once" // the message may repeat it
			err = wrong
		}
		hint := ""
		if strings.Contains(err.Error(), "table name") {
			hint = `; a name with characters other than letters, digits, - and _ needs quotes: [users."a@b"]`
		}
		err = fmt.Errorf("read --auth-file %s: %w%s", file, err, hint)
		if syntax, ok := errors.AsType[toml.ParseError](toml.Unmarshal(text, new(struct{}))); ok {
			err = reload.InvalidTOML(syntax.Position.Line, err)
		}
		return nil, err
	}
	u.blank, u.topicsStated = len(meta.Keys()) == 0, meta.IsDefined(EnforceKey)
	if keys := meta.Undecoded(); len(keys) > 0 {
		return nil, fmt.Errorf("read --auth-file %s: unknown key %s%s", file, keys[0], unknownKeyHint(meta, keys[0]))
	}
	for _, name := range slices.Sorted(maps.Keys(u.Users)) {
		if err := u.add(name, u.Users[name]); err != nil {
			return nil, fmt.Errorf("read --auth-file %s: user %s %w", file, name, err)
		}
	}
	return u, nil
}

// unknownKeyHint returns a hint if TOML has read the key as part of an unintended table: it was
// appended to the file, or comes from an unquoted user name with a dot. Otherwise it returns "".
func unknownKeyHint(meta toml.MetaData, key toml.Key) string {
	if key[len(key)-1] == EnforceKey {
		return "; move " + EnforceKey + " to the first line of the file"
	}
	if len(key) < 3 || key[0] != "users" || meta.Type(key...) != "Hash" {
		return ""
	}
	return fmt.Sprintf("; a name with a dot needs quotes: [users.%q]", strings.Join(key[1:], "."))
}

// add validates a user and indexes the user's token and certificate name.
func (u *Users[R]) add(name string, entry *User[R]) error {
	if entry.Role == nil {
		return errors.New("has no role")
	}
	entry.Certificate = strings.TrimSpace(entry.Certificate)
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
		if key == sha256.Sum256(nil) || key == sha256.Sum256([]byte("\n")) {
			return errors.New("has the token_sha256 of an empty token; was the variable with the token unset?")
		}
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
		canonical := canonicalName(entry.Certificate)
		if _, ambiguous := u.canonical[canonical]; ambiguous {
			name = ""
		}
		u.canonical[canonical] = name
	}
	return nil
}

// ByToken returns the user with that token; ok is false if there is none.
func (u *Users[R]) ByToken(token string) (name string, role R, ok bool) {
	if token == "" {
		return "", role, false
	}
	buffer := make([]byte, 0, 256) // on the stack; a conversion allocates above 32 bytes
	name, ok = u.tokens[sha256.Sum256(append(buffer, token...))]
	if ok {
		role = *u.Users[name].Role
	}
	return name, role, ok
}

// ByCertificate returns the user that matches a DNS name, the common name or an IP address of c;
// ok is false if there is none. An exact match takes precedence over one that differs in case.
// The caller must have verified c.
func (u *Users[R]) ByCertificate(c *x509.Certificate) (name string, role R, ok bool) {
	presented := make([]string, 0, 8) // on the stack, because every HTTPS request is identified
	presented = append(append(presented, c.DNSNames...), c.Subject.CommonName)
	for _, subject := range presented {
		name, ok = u.certificates[subject]
		if ok {
			return name, *u.Users[name].Role, true
		}
	}
	for _, ip := range c.IPAddresses {
		presented = append(presented, ip.String())
	}
	for _, subject := range presented {
		name = u.canonical[canonicalName(subject)]
		if name != "" {
			return name, *u.Users[name].Role, true
		}
	}
	return "", role, false
}

// canonicalName returns the spelling under which host names and IP addresses are compared.
func canonicalName(name string) string {
	if ip, err := netip.ParseAddr(name); err == nil {
		return ip.Unmap().String()
	}
	return strings.ToLower(strings.TrimSuffix(name, "."))
}
