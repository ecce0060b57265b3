package auth

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/crypto/bcrypt"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/reload"
)

// A Role is a permission level. Each role includes the permissions of the preceding ones.
type Role int

// The roles, in ascending order of permissions.
const (
	Viewer   Role = iota // read-only
	Operator             // publishes, creates, pauses
	Admin                // empties, deletes, tombstones, changes the cluster
)

var roleNames = []string{"viewer", "operator", "admin"}

// String returns the name of the role, as in the users file.
func (r Role) String() string { return roleNames[r] }

// UnmarshalText parses the name of a role.
func (r *Role) UnmarshalText(text []byte) error {
	i := slices.Index(roleNames, string(text))
	if i < 0 {
		return fmt.Errorf("unknown role %q: use viewer, operator or admin", text)
	}
	*r = Role(i)
	return nil
}

const (
	// A verified password is accepted without bcrypt for loginLifetime. Password guessing,
	// which keeps bcrypt busy, therefore does not delay users who are logged in.
	loginLifetime = 5 * time.Minute
	maxLogins     = 1024

	// At most bcryptSlots passwords are checked concurrently. Up to bcryptQueue requests are
	// admitted, and each waits at most bcryptWait. This limits the CPU and memory that password
	// guessing can consume.
	bcryptSlots = 2
	bcryptQueue = 64
	bcryptWait  = 2 * time.Second
)

// users is the content of --auth-file.
type users = access.Users[Role]

// loadUsers reads a users file.
func loadUsers(file string) (*users, error) {
	u, err := access.Load[Role](file)
	if err != nil {
		return nil, err
	}
	if u.EnforceTopics {
		return nil, fmt.Errorf("read --auth-file %s: nsqadmin does not support %s; set it in nsqd's --auth-file", file, access.EnforceKey)
	}
	for name, entry := range u.Users {
		if entry.Listed() {
			return nil, fmt.Errorf("read --auth-file %s: user %s has topic permissions, but nsqadmin's roles apply to all topics; "+
				"remove publish and subscribe", file, name)
		}
		if entry.Certificate != "" {
			return nil, fmt.Errorf("read --auth-file %s: user %s has a certificate, but nsqadmin does not support client certificates; "+
				"set password or token_sha256 instead", file, name)
		}
	}
	return u, nil
}

// An Identity is the user and role of a request.
type Identity struct {
	User string // "" if it is not known
	Role Role
}

// An Authenticator determines the identity of a request. It tries three methods in order.
//
// First, it checks credentials against the users file.
//
// Second, it accepts the user in the --acl-http-header of a trusted proxy. An --admin-user is
// an admin, a user in the users file has the role given there, and all others are viewers.
// Without a users file, localhost is trusted by default, because upstream nsqadmin is usually
// run behind a local proxy. With a users file, localhost is trusted only if it is configured,
// because a proxy that merely forwards headers would let any client impersonate any user.
//
// Otherwise, the request is anonymous.
type Authenticator struct {
	// Read-only after NewAuthenticator.
	log     hclog.Logger
	header  string
	admins  []string
	proxies []netip.Prefix
	file    string // "" for none
	slots   chan struct{}
	queue   chan struct{}

	users         atomic.Pointer[users] // nil without a file
	warnUntrusted sync.Once             // logs the first untrusted user header

	mu     sync.Mutex
	logins map[[sha256.Size]byte]time.Time // expiry of each verified name and password
}

// Config configures an Authenticator.
type Config struct {
	ACLHTTPHeader     string   // header in which a trusted proxy passes the user name; "": none
	AdminUsers        []string // users from that header who have the admin role
	TrustedProxyCIDRs []string // empty: localhost, unless AuthFile is set
	AuthFile          string   // the users file; "": none
}

// NewAuthenticator returns an Authenticator for o. It reads the users file, if there is one.
func NewAuthenticator(o Config, log hclog.Logger) (*Authenticator, error) {
	a := &Authenticator{
		log:    log,
		header: o.ACLHTTPHeader,
		admins: o.AdminUsers,
		file:   o.AuthFile,
		slots:  make(chan struct{}, bcryptSlots),
		queue:  make(chan struct{}, bcryptQueue),
		logins: make(map[[sha256.Size]byte]time.Time),
	}
	cidrs := o.TrustedProxyCIDRs
	if len(cidrs) == 0 && o.AuthFile == "" {
		cidrs = []string{"127.0.0.0/8", "::1/128"}
	}
	for _, cidr := range cidrs {
		prefix, err := netip.ParsePrefix(cidr)
		if err != nil {
			return nil, fmt.Errorf("--acl-trusted-proxy-cidr: %w", err)
		}
		a.proxies = append(a.proxies, prefix)
	}
	return a, a.Reload()
}

// Reload reloads the users file, unless access.CheckReload refuses it. The error is a *reload.Error,
// after which the previous users remain in effect. Calls must not overlap.
func (a *Authenticator) Reload() error {
	if a.file == "" {
		return nil
	}
	u, err := loadUsers(a.file)
	if before := a.users.Load(); err == nil && before != nil {
		err = access.CheckReload(a.file, before, u)
	}
	if err != nil {
		return reload.Failed(a.file, err)
	}
	a.users.Store(u)
	a.mu.Lock()
	defer a.mu.Unlock()
	clear(a.logins)
	return nil
}

var (
	// ErrUnauthorized is the response to credentials that are wrong, or required and missing.
	ErrUnauthorized = &httpapi.Error{
		Status: http.StatusUnauthorized,
		Text:   "UNAUTHORIZED",
		Header: http.Header{"Www-Authenticate": {`Basic realm="nsqadmin", charset="UTF-8"`}},
	}
	// ErrLoggedOut is a 401, which is the only way to make a browser forget its password.
	ErrLoggedOut = &httpapi.Error{Status: http.StatusUnauthorized, Text: "LOGGED_OUT", Header: ErrUnauthorized.Header}
	errBusy      = &httpapi.Error{
		Status: http.StatusServiceUnavailable,
		Text:   "TOO_MANY_LOGINS",
		Header: http.Header{"Retry-After": {"2"}},
	}
)

// HasUsers reports whether a users file is configured.
func (a *Authenticator) HasUsers() bool { return a.users.Load() != nil }

// AssignsRoles reports whether --auth-file or --admin-user is set. Otherwise, every client is an admin.
func (a *Authenticator) AssignsRoles() bool { return a.HasUsers() || len(a.admins) > 0 }

// Identify returns the identity of r. The error is an *httpapi.Error: 401 if credentials are
// wrong, or required and missing, and 503 if too many passwords are being checked.
func (a *Authenticator) Identify(r *http.Request) (Identity, error) {
	u := a.users.Load()
	if u != nil {
		switch scheme, value, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.ToLower(scheme) {
		case "bearer":
			name, role, ok := u.ByToken(strings.TrimSpace(value))
			if !ok {
				a.log.Warn("authentication failed: the token is unknown", "remote", r.RemoteAddr)
				return Identity{}, ErrUnauthorized
			}
			return Identity{name, role}, nil
		case "basic":
			id, err := a.byPassword(r.Context(), u, value)
			if errors.Is(err, ErrUnauthorized) {
				name, _, _ := r.BasicAuth()
				if u.Users[name] == nil {
					name = "(unknown)" // it may be a password that was typed into the wrong field
				}
				a.log.Warn("authentication failed: wrong user name or password", "user", name, "remote", r.RemoteAddr)
			}
			return id, err
		}
	}

	if name := a.fromProxy(r); name != "" {
		return a.proxyIdentity(u, name), nil
	}

	switch {
	case u == nil && len(a.admins) == 0:
		return Identity{a.forwardedUser(r), Admin}, nil // as in upstream, every user is an admin
	case u == nil:
		return Identity{User: a.forwardedUser(r)}, nil
	case u.Anonymous != nil:
		return Identity{Role: *u.Anonymous}, nil
	}
	return Identity{}, ErrUnauthorized
}

// byPassword verifies the base64-encoded credentials of basic authentication.
func (a *Authenticator) byPassword(ctx context.Context, u *users, encoded string) (Identity, error) {
	pair, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
	name, password, ok := strings.Cut(string(pair), ":")
	if err != nil || !ok {
		return Identity{}, ErrUnauthorized
	}
	entry, known := u.Users[name]
	if !known || entry.Password == "" {
		// Make an unknown name take as long as a known one.
		entry = &access.User[Role]{Password: dummyHash}
	}
	login := sha256.Sum256([]byte(entry.Password + "\x00" + string(pair)))
	if !a.isLoginCached(login) {
		right, err := a.compare(ctx, entry.Password, password)
		if err != nil {
			return Identity{}, err
		}
		if !right || entry.Role == nil {
			return Identity{}, ErrUnauthorized
		}
		a.cacheLogin(login)
	}
	return Identity{name, *entry.Role}, nil
}

// dummyHash is a dummy hash, with bcrypt's default cost, for the passwords of unknown users. Even
// a match grants no role.
const dummyHash = "$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy"

// compare reports whether password matches the bcrypt hash. It returns errBusy if the limits on
// concurrent checks are exceeded.
func (a *Authenticator) compare(ctx context.Context, hash, password string) (bool, error) {
	select {
	case a.queue <- struct{}{}:
		defer func() { <-a.queue }()
	default:
		return false, errBusy
	}
	ctx, cancel := context.WithTimeout(ctx, bcryptWait)
	defer cancel()
	select {
	case a.slots <- struct{}{}:
		defer func() { <-a.slots }()
	case <-ctx.Done():
		return false, errBusy
	}
	return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil, nil
}

func (a *Authenticator) isLoginCached(login [sha256.Size]byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Now().Before(a.logins[login])
}

func (a *Authenticator) cacheLogin(login [sha256.Size]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.logins) >= maxLogins {
		clear(a.logins) // more than any realistic users file; users are just verified again
	}
	a.logins[login] = time.Now().Add(loginLifetime)
}

// fromProxy returns the user name from a trusted proxy's header, or "" if there is none.
func (a *Authenticator) fromProxy(r *http.Request) string {
	name := ""
	if a.header != "" {
		name = r.Header.Get(a.header)
	}
	if !a.IsTrustedProxy(r.RemoteAddr) {
		if name != "" {
			a.warnUntrusted.Do(func() {
				a.log.Warn("ignoring the user header: the client address is outside --acl-trusted-proxy-cidr",
					"header", a.header, "remote", r.RemoteAddr)
			})
		}
		return ""
	}
	return name
}

// forwardedUser returns the basic authentication user name that a trusted proxy forwarded.
// Upstream's notifications include this name. It grants no permissions.
func (a *Authenticator) forwardedUser(r *http.Request) string {
	if !a.IsTrustedProxy(r.RemoteAddr) {
		return ""
	}
	name, _, _ := r.BasicAuth()
	return name
}

// proxyIdentity returns the identity of a user that a trusted proxy has authenticated.
func (a *Authenticator) proxyIdentity(u *users, name string) Identity {
	switch {
	case slices.Contains(a.admins, name):
		return Identity{name, Admin}
	case u != nil && u.Users[name] != nil:
		return Identity{name, *u.Users[name].Role}
	case u == nil && len(a.admins) == 0:
		return Identity{name, Admin}
	}
	return Identity{User: name}
}

// IsTrustedProxy reports whether remote, an http.Request's RemoteAddr, belongs to a trusted proxy.
func (a *Authenticator) IsTrustedProxy(remote string) bool {
	addr, err := netip.ParseAddrPort(remote)
	if err != nil {
		return false
	}
	ip := addr.Addr().Unmap().WithZone("")
	return slices.ContainsFunc(a.proxies, func(p netip.Prefix) bool { return p.Contains(ip) })
}

type identityKey struct{}

// WithIdentity returns a shallow copy of r that carries id.
func WithIdentity(r *http.Request, id Identity) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), identityKey{}, id))
}

// UserOf returns the user and role of the request. user is "" if it is not known.
func UserOf(r *http.Request) (user string, role Role) {
	id, _ := r.Context().Value(identityKey{}).(Identity)
	return id.User, id.Role
}

type hostCheckKey struct{}

// WithHostCheck returns a shallow copy of r for which HostDenial calls check, at most once.
func WithHostCheck(r *http.Request, check func() *access.HostDenial) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), hostCheckKey{}, sync.OnceValue(check)))
}

// HostDenial returns why the client of r is limited to what upstream nsqadmin offers, or nil if its role
// alone decides. It can wait for DNS.
func HostDenial(r *http.Request) *access.HostDenial {
	if check, ok := r.Context().Value(hostCheckKey{}).(func() *access.HostDenial); ok {
		return check()
	}
	return nil
}
