package lookupd

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/access"
	"nsqraft/internal/httpapi"
)

// A role is a level of access. Each role includes the permissions of those before it.
type role int

const (
	viewer   role = iota // reads the registry
	producer             // also registers topics, channels and replica assignments, as an nsqd does
	operator             // also creates and deletes topics and channels, sets tombstones, writes the audit log
	admin                // also changes the cluster and reads /debug
)

var roleNames = []string{"viewer", "nsqd", "operator", "admin"}

func (r role) String() string { return roleNames[r] }

// UnmarshalText parses a role name.
func (r *role) UnmarshalText(text []byte) error {
	i := slices.Index(roleNames, string(text))
	if i < 0 {
		return fmt.Errorf("unknown role %q; valid roles are %s", text, strings.Join(roleNames, ", "))
	}
	*r = role(i)
	return nil
}

// accessRules enforces --auth-file. Without that file all requests are allowed, as in upstream NSQ.
type accessRules struct {
	file  string // "": none
	log   hclog.Logger
	users atomic.Pointer[access.Users[role]]
}

func newAccessRules(file string, log hclog.Logger) (*accessRules, error) {
	r := &accessRules{file: file, log: log}
	return r, r.reload()
}

// reload reads the file again. After an error, the previous rules remain in effect.
func (r *accessRules) reload() error {
	if r.file == "" {
		return nil
	}
	users, err := access.Load[role](r.file)
	if err != nil {
		return err
	}
	for name, u := range users.Users {
		if u.Password != "" {
			return fmt.Errorf("read --auth-file %s: user %s has a password, but nsqlookupd does not support passwords; set token_sha256 or certificate instead", r.file, name)
		}
	}
	r.users.Store(users)
	return nil
}

// refusal returns the reason why a client lacks the role wanted, or "" if it has it. The client
// is identified by token or, if that is empty, by the verified certificate c, which may be nil.
func (r *accessRules) refusal(c *x509.Certificate, token string, wanted role) string {
	users := r.users.Load()
	if users == nil {
		return ""
	}
	name, has, known := "", viewer, false
	if token != "" {
		if name, has, known = users.ByToken(token); !known {
			return "the token is unknown"
		}
	} else if c != nil {
		if name, has, known = users.ByCertificate(c); !known && users.Anonymous == nil {
			return fmt.Sprintf("no user in --auth-file matches the certificate of %s", nameOf(c))
		}
	}
	if !known {
		if users.Anonymous == nil {
			return "a token or a client certificate is required"
		}
		name, has = "an anonymous client", *users.Anonymous
	}
	if has < wanted {
		return fmt.Sprintf("role %s is required, but %s has role %s", wanted, name, has)
	}
	return ""
}

// connKey is the context key of a request's connection.
type connKey struct{}

// withConn is an http.Server.ConnContext that stores conn under connKey.
func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// requiredRole returns the role that a request requires. ok is false for health probes, which require
// none.
func requiredRole(r *http.Request) (wanted role, ok bool) {
	path := strings.ToLower(r.URL.Path)
	switch {
	case slices.Contains([]string{"/ping", "/livez", "/readyz"}, path):
		return 0, false
	case strings.HasPrefix(path, "/debug"), strings.HasPrefix(path, "/cluster/"):
		return admin, true
	case r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions:
		return viewer, true
	case strings.HasPrefix(path, "/copies/"), path == "/replication":
		return producer, true
	}
	return operator, true
}

// admit is the httpapi.Router's Admit hook. If the client lacks the required role, it logs the
// denial and returns a 401 or 403 error.
func (r *accessRules) admit(req *http.Request) error {
	wanted, asks := requiredRole(req)
	if !asks || r.users.Load() == nil {
		return nil
	}
	conn, _ := req.Context().Value(connKey{}).(net.Conn)
	shown := certificateOf(conn)
	token, _ := strings.CutPrefix(req.Header.Get("Authorization"), "Bearer ")
	token = strings.TrimSpace(token)
	why := r.refusal(shown, token, wanted)
	if why == "" {
		return nil
	}
	r.log.Warn("access denied", "method", req.Method, "path", req.URL.Path, "remote", req.RemoteAddr, "why", why)
	if token == "" && shown == nil {
		return &httpapi.Error{Status: http.StatusUnauthorized, Text: "UNAUTHORIZED: " + why, Header: http.Header{"Www-Authenticate": {`Bearer realm="nsqlookupd"`}}}
	}
	return httpapi.NewError(http.StatusForbidden, "FORBIDDEN: "+why)
}

// rejectAdminRoutes rejects requests that require the admin role, with an error that names the
// address that serves them.
func rejectAdminRoutes(next http.Handler, address string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if wanted, asks := requiredRole(r); asks && wanted == admin {
			forbid(w, fmt.Sprintf(`{"message":%q}`, "OPERATORS_ELSEWHERE: admin endpoints are served only at "+address))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// forbid writes a 403 response without going through the router.
func forbid(w http.ResponseWriter, body string) {
	w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(http.StatusForbidden)
	io.WriteString(w, body)
}

// certificateOf returns the client's verified certificate, or nil.
func certificateOf(conn net.Conn) *x509.Certificate {
	if c, ok := conn.(*securedConn); ok {
		return c.certificate()
	}
	return nil
}
