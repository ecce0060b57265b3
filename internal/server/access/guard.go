package access

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
)

// A Guard enforces the --auth-file of nsqd or nsqlookupd. It is safe for concurrent use. A nil
// Guard allows everything, as upstream NSQ does.
type Guard struct {
	// Read-only.
	config GuardConfig

	reloading sync.Mutex // orders reloads; checks never wait for it
	users     atomic.Pointer[Users[Role]]
}

// GuardConfig configures a Guard.
type GuardConfig struct {
	File   string // the --auth-file
	Daemon string // the program's name, for messages
	Log    hclog.Logger

	// ServesTopics states that the daemon checks topic permissions, so a reload must not disable them.
	ServesTopics bool
	// HasAuthServer states that an auth server authenticates the daemon's TCP clients.
	HasAuthServer bool

	// RaftCertificate, if not nil, returns the daemon's own certificate for the Raft port. A file
	// that lists members without it is rejected, because it would partition the cluster.
	RaftCertificate func() *x509.Certificate
}

// NewGuard reads config.File. It returns nil if that is empty.
func NewGuard(config GuardConfig) (*Guard, error) {
	if config.File == "" {
		return nil, nil
	}
	g := &Guard{config: config}
	if err := g.Reload(); err != nil {
		return nil, err
	}
	return g, nil
}

// Reload reads the file again. It refuses a file that would open a secured port; see CheckReload. The
// error is a *reload.Error, after which the previous users remain in effect.
func (g *Guard) Reload() error {
	if g == nil {
		return nil
	}
	g.reloading.Lock()
	defer g.reloading.Unlock()
	users, err := Load[Role](g.config.File)
	if err != nil {
		return reload.Failed(g.config.File, err)
	}
	if err := g.validate(users); err != nil {
		return reload.Failed(g.config.File, fmt.Errorf("read --auth-file %s: %w", g.config.File, err))
	}
	if before := g.users.Load(); before != nil {
		if err := g.checkReload(before, users); err != nil {
			return err
		}
	}
	g.users.Store(users)
	return nil
}

func (g *Guard) validate(users *Users[Role]) error {
	if users.Anonymous != nil && *users.Anonymous == Member {
		return errors.New("anonymous clients cannot have role member")
	}
	for name, u := range users.Users {
		switch {
		case u.Password != "":
			return fmt.Errorf("user %s has a password, but %s does not support passwords; set token_sha256 or certificate instead",
				name, g.config.Daemon)
		case *u.Role == Member && u.Certificate == "":
			return fmt.Errorf("user %s has role member, which requires a certificate", name)
		}
	}
	if err := validateTopics(users); err != nil {
		return err
	}
	if g.config.RaftCertificate == nil {
		return nil
	}
	if err := checkMember(users, g.config.RaftCertificate()); err != nil {
		return fmt.Errorf("the file lists members, but not this member's --raft-tls-cert: %w", err)
	}
	return nil
}

// Credentials are what a client has presented.
type Credentials struct {
	Token       string            // "": none
	Certificate *x509.Certificate // must have been verified; nil: none
}

// identify returns the user that the credentials belong to.
func (c Credentials) identify(users *Users[Role]) (name string, role Role, known bool) {
	name, role, known = users.ByToken(c.Token)
	if !known && c.Certificate != nil {
		return users.ByCertificate(c.Certificate)
	}
	return name, role, known
}

func credentialsOf(r *http.Request, c *x509.Certificate) Credentials {
	token, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	return Credentials{strings.TrimSpace(token), c}
}

// UserOf returns the name of the user who sent r and presented the verified certificate c, which may
// be nil. It returns "" for an anonymous client.
func (g *Guard) UserOf(r *http.Request, c *x509.Certificate) string {
	if g == nil {
		return ""
	}
	if name, _, known := credentialsOf(r, c).identify(g.users.Load()); known {
		return name
	}
	return ""
}

// Check returns an error that explains why the client lacks the required role, or nil. A known
// token takes precedence over the certificate. A client whose credentials are all unknown is
// anonymous, because go-nsq sends nsqlookupd the secret that is meant for nsqd's auth server.
func (g *Guard) Check(c Credentials, required Role) error {
	if g == nil || required == Public {
		return nil
	}
	return checkRole(g.users.Load(), c, required)
}

func checkRole(users *Users[Role], c Credentials, required Role) error {
	name, role, known := c.identify(users)
	if !known && users.Anonymous != nil {
		name, role = "an anonymous client", *users.Anonymous
	}
	switch {
	case role >= required:
		return nil
	case !known && c.Token != "":
		return errors.New("the token is unknown")
	case !known && c.Certificate != nil:
		return errUnknownCertificate(c.Certificate)
	case role == Public:
		return errors.New("a token or a client certificate is required")
	}

	err := fmt.Errorf("role %s is required, but %s has role %s", required, name, role)
	if _, _, ok := users.ByToken(c.Token); !ok && c.Token != "" { // the certificate may be a proxy's
		return fmt.Errorf("%w, and the token is unknown", err)
	}
	return err
}

func errUnknownCertificate(c *x509.Certificate) error {
	return fmt.Errorf("no user in --auth-file matches the certificate of %s", tlsconfig.NameOf(c))
}

// CheckRequest is Check for an HTTP request whose client presented the verified certificate c,
// which may be nil. It logs a denial, and returns it as 401 if the client presented no
// credentials and as 403 otherwise.
func (g *Guard) CheckRequest(r *http.Request, c *x509.Certificate, required Role) *httpapi.Error {
	presented := credentialsOf(r, c)
	err := g.Check(presented, required)
	if err == nil {
		return nil
	}
	g.config.Log.Warn("access denied", "method", r.Method, "path", r.URL.Path, "remote", r.RemoteAddr, "reason", err.Error())
	if presented == (Credentials{}) {
		challenge := http.Header{"Www-Authenticate": {fmt.Sprintf("Bearer realm=%q", g.config.Daemon)}}
		return &httpapi.Error{Status: http.StatusUnauthorized, Text: "UNAUTHORIZED: " + err.Error(), Header: challenge}
	}
	return httpapi.NewError(http.StatusForbidden, "FORBIDDEN: "+err.Error())
}

// CheckMember returns an error unless the verified certificate c may use the Raft port. While the
// file lists no members, every certificate may, so that a cluster from before the role existed
// keeps running.
func (g *Guard) CheckMember(c *x509.Certificate) error {
	if g == nil {
		return nil
	}
	return checkMember(g.users.Load(), c)
}

func checkMember(users *Users[Role], c *x509.Certificate) error {
	if !listsMembers(users) {
		return nil
	}
	switch name, role, known := users.ByCertificate(c); {
	case !known:
		return errUnknownCertificate(c)
	case role != Member:
		return fmt.Errorf("role member is required, but %s has role %s", name, role)
	}
	return nil
}

// ListsMembers reports whether any user has the role Member.
func (g *Guard) ListsMembers() bool { return g != nil && listsMembers(g.users.Load()) }

func listsMembers(users *Users[Role]) bool {
	for _, u := range users.Users {
		if *u.Role == Member {
			return true
		}
	}
	return false
}

// Describe returns p with the authentication that g enforces. A nil Guard leaves p unchanged.
func (g *Guard) Describe(p Port) Port {
	if g == nil {
		return p
	}
	p.Authentication = ByRole
	if role := g.users.Load().Anonymous; role != nil {
		p.Anonymous = role.String()
	}
	return p
}
