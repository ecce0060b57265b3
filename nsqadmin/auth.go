package nsqadmin

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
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

	"nsqraft/internal/access"
	"nsqraft/internal/httpapi"
)

// A role is what somebody may do; each includes those before it.
type role int

const (
	viewer   role = iota // looks
	operator             // publishes, creates, pauses
	admin                // empties, deletes, tombstones, changes the cluster
)

var roleNames = []string{"viewer", "operator", "admin"}

func (r role) String() string { return roleNames[r] }

// UnmarshalText takes the names of roles.
func (r *role) UnmarshalText(text []byte) error {
	i := slices.Index(roleNames, string(text))
	if i < 0 {
		return fmt.Errorf("unknown role %q: use viewer, operator or admin", text)
	}
	*r = role(i)
	return nil
}

const (
	// A password that was right is accepted without bcrypt for loginLifetime. So
	// guessers, who keep bcrypt busy, do not hold up users who are logged in.
	loginLifetime = 5 * time.Minute
	maxLogins     = 1024

	// At most bcryptPlaces passwords are checked at one time. bcryptQueue more wait for a
	// place, for bcryptWait at most. So guessing takes only a part of the processors and
	// the memory.
	bcryptPlaces = 2
	bcryptQueue  = 64
	bcryptWait   = 2 * time.Second
)

// users are what --auth-file says.
type users = access.Users[role]

// loadUsers reads a users file.
func loadUsers(file string) (*users, error) {
	u, err := access.Load[role](file)
	if err != nil {
		return nil, err
	}
	for name, entry := range u.Users {
		if entry.Certificate != "" {
			return nil, fmt.Errorf("read --auth-file %s: user %s has a certificate, but nsqadmin does not support client certificates; set password or token_sha256 instead", file, name)
		}
	}
	return u, nil
}

// An identity is who sent a request, and what they may do.
type identity struct {
	user string // "" if it is not known
	role role
}

// An authenticator tells identities. There are three ways, and a request may use each:
//
//   - credentials of the users file;
//   - the --acl-http-header of a trusted proxy: an --admin-user is admin, a user of
//     the users file has that role, all others view. Without a users file the own
//     host is trusted, as it is what stock is run behind. With one it is not, unless
//     it is named: a proxy that only forwards would let anybody be anyone;
//   - nothing: anonymous.
type authenticator struct {
	// Read-only after newAuthenticator.
	log     hclog.Logger
	header  string
	admins  []string
	proxies []netip.Prefix
	file    string // "" for none
	places  chan struct{}
	queue   chan struct{}

	users   atomic.Pointer[users] // nil without a file
	ignored sync.Once             // the log line about a header that is not believed

	mu     sync.Mutex
	logins map[[sha256.Size]byte]time.Time // until when a pair of name and password is believed
}

func newAuthenticator(o *Options, log hclog.Logger) (*authenticator, error) {
	a := &authenticator{
		log:    log,
		header: o.ACLHTTPHeader,
		admins: o.AdminUsers,
		file:   o.AuthFile,
		places: make(chan struct{}, bcryptPlaces),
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
	return a, a.reload()
}

// reload reads the users file anew. On error what was read before stays.
func (a *authenticator) reload() error {
	if a.file == "" {
		return nil
	}
	u, err := loadUsers(a.file)
	if err != nil {
		return err
	}
	a.users.Store(u)
	a.mu.Lock()
	defer a.mu.Unlock()
	clear(a.logins)
	return nil
}

var (
	errUnauthorized = &httpapi.Error{
		Status: http.StatusUnauthorized,
		Text:   "UNAUTHORIZED",
		Header: http.Header{"Www-Authenticate": {`Basic realm="nsqadmin", charset="UTF-8"`}},
	}
	// errLoggedOut makes a browser forget the password that it has sent: there is no other way.
	errLoggedOut = &httpapi.Error{Status: http.StatusUnauthorized, Text: "LOGGED_OUT", Header: errUnauthorized.Header}
	errBusy      = &httpapi.Error{
		Status: http.StatusServiceUnavailable,
		Text:   "TOO_MANY_LOGINS",
		Header: http.Header{"Retry-After": {"2"}},
	}
)

// identify returns who sent r. The error is an *httpapi.Error: 401 for credentials
// that are wrong, or missing where they are needed; 503 if too many are checked.
func (a *authenticator) identify(r *http.Request) (identity, error) {
	u := a.users.Load()
	if u != nil {
		switch scheme, value, _ := strings.Cut(r.Header.Get("Authorization"), " "); strings.ToLower(scheme) {
		case "bearer":
			name, role, ok := u.ByToken(strings.TrimSpace(value))
			if !ok {
				return identity{}, errUnauthorized
			}
			return identity{name, role}, nil
		case "basic":
			return a.byPassword(r.Context(), u, value)
		}
	}
	if name := a.fromProxy(r); name != "" {
		return a.named(u, name), nil
	}
	switch {
	case u == nil && len(a.admins) == 0:
		return identity{a.passedOn(r), admin}, nil // stock's: everybody is
	case u == nil:
		return identity{user: a.passedOn(r)}, nil
	case u.Anonymous != nil:
		return identity{role: *u.Anonymous}, nil
	}
	return identity{}, errUnauthorized
}

// byPassword checks what basic authentication shows.
func (a *authenticator) byPassword(ctx context.Context, u *users, encoded string) (identity, error) {
	pair, err := base64.StdEncoding.DecodeString(strings.TrimSpace(encoded))
	name, password, ok := strings.Cut(string(pair), ":")
	if err != nil || !ok {
		return identity{}, errUnauthorized
	}
	entry, known := u.Users[name]
	if !known || entry.Password == "" {
		// A name that does not exist takes as long as one that does.
		entry = &access.User[role]{Password: nobody}
	}
	login := sha256.Sum256([]byte(entry.Password + "\x00" + string(pair)))
	if !a.believed(login) {
		right, err := a.compare(ctx, entry.Password, password)
		if err != nil {
			return identity{}, err
		}
		if !right || entry.Role == nil {
			return identity{}, errUnauthorized
		}
		a.believe(login)
	}
	return identity{name, *entry.Role}, nil
}

// nobody is what the passwords of users who do not exist are compared with, at
// bcrypt's usual cost. Whatever comes of it, they have no role.
const nobody = "$2a$10$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy"

// compare says whether hash is that of password, within the bounds on guessing.
func (a *authenticator) compare(ctx context.Context, hash, password string) (bool, error) {
	select {
	case a.queue <- struct{}{}:
		defer func() { <-a.queue }()
	default:
		return false, errBusy
	}
	ctx, cancel := context.WithTimeout(ctx, bcryptWait)
	defer cancel()
	select {
	case a.places <- struct{}{}:
		defer func() { <-a.places }()
	case <-ctx.Done():
		return false, errBusy
	}
	return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil, nil
}

func (a *authenticator) believed(login [sha256.Size]byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Now().Before(a.logins[login])
}

func (a *authenticator) believe(login [sha256.Size]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.logins) >= maxLogins {
		clear(a.logins) // more than any file of people has: they check once more
	}
	a.logins[login] = time.Now().Add(loginLifetime)
}

// fromProxy returns the user whom a trusted proxy names, "" if there is none.
func (a *authenticator) fromProxy(r *http.Request) string {
	name := ""
	if a.header != "" {
		name = r.Header.Get(a.header)
	}
	if !a.trusted(r.RemoteAddr) {
		if name != "" {
			a.ignored.Do(func() {
				a.log.Warn("ignoring the user header: the client address is outside --acl-trusted-proxy-cidr",
					"header", a.header, "remote", r.RemoteAddr)
			})
		}
		return ""
	}
	return name
}

// passedOn returns the name in the basic authentication that a trusted proxy let
// through, as stock's notifications have it. It gives no rights.
func (a *authenticator) passedOn(r *http.Request) string {
	if !a.trusted(r.RemoteAddr) {
		return ""
	}
	name, _, _ := r.BasicAuth()
	return name
}

// named returns the identity of a user whom a trusted proxy vouches for.
func (a *authenticator) named(u *users, name string) identity {
	switch {
	case slices.Contains(a.admins, name):
		return identity{name, admin}
	case u != nil && u.Users[name] != nil:
		return identity{name, *u.Users[name].Role}
	case u == nil && len(a.admins) == 0:
		return identity{name, admin}
	}
	return identity{user: name}
}

// trusted says whether remote, an http.Request's RemoteAddr, is a trusted proxy's.
func (a *authenticator) trusted(remote string) bool {
	addr, err := netip.ParseAddrPort(remote)
	if err != nil {
		return false
	}
	ip := addr.Addr().Unmap().WithZone("")
	return slices.ContainsFunc(a.proxies, func(p netip.Prefix) bool { return p.Contains(ip) })
}

type identityKey struct{}

// open are answered to anybody: probes, so that a users file does not end health checks, and
// what the page looks like that says why somebody is refused.
var open = []string{"/ping", "/livez", "/readyz", "/static/app.css", "/static/icon.svg"}

// authenticated lets requests through to next with their identity, and answers those
// that are refused.
func (s *Server) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path, ok := strings.CutPrefix(r.URL.Path, s.base); ok && slices.Contains(open, path) {
			next.ServeHTTP(w, r)
			return
		}
		if r.URL.Path == s.base+"/logout" {
			s.refuse(w, r, errLoggedOut)
			return
		}
		id, err := s.auth.identify(r)
		if err != nil {
			s.refuse(w, r, err)
			return
		}
		if r.URL.Path == s.base+"/login" {
			s.login(w, r, id)
			return
		}
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), identityKey{}, id)))
	})
}

// login is where a browser is sent to ask for a name and a password. Browsers ask only
// after a 401, and with anonymous set no other page answers that. Once the user is known,
// login sends the browser back to where it came from.
func (s *Server) login(w http.ResponseWriter, r *http.Request, id identity) {
	w.Header().Set("Cache-Control", "no-store")
	if id.user == "" && s.auth.users.Load() != nil {
		s.refuse(w, r, errUnauthorized)
		return
	}
	http.Redirect(w, r, ownPath(s.base, r.FormValue("back")), http.StatusSeeOther)
}

// ownPath returns the path that a request wants to be sent to. It is always one of ours,
// whatever the request says.
func ownPath(base, wanted string) string {
	return base + "/" + strings.TrimLeft(strings.TrimPrefix(wanted, base), "/\\")
}

// who returns who sent the request ("" if it is not known) and what they may do.
func (s *Server) who(r *http.Request) (user string, role role) {
	id, _ := r.Context().Value(identityKey{}).(identity)
	return id.user, id.role
}
