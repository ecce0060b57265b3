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

// A role is what somebody may do; each includes those before it.
type role int

const (
	viewer   role = iota // looks
	producer             // registers topics and channels and says who has copies, as an nsqd does
	operator             // also creates and deletes them, sets tombstones, writes the journal
	admin                // also changes the cluster, and looks into the process
)

var roleNames = []string{"viewer", "nsqd", "operator", "admin"}

func (r role) String() string { return roleNames[r] }

// UnmarshalText takes the names of roles.
func (r *role) UnmarshalText(text []byte) error {
	i := slices.Index(roleNames, string(text))
	if i < 0 {
		return fmt.Errorf("unknown role %q; valid roles are %s", text, strings.Join(roleNames, ", "))
	}
	*r = role(i)
	return nil
}

// rules say who may do what. Without --auth-file everybody may do everything, as with stock's.
type rules struct {
	file  string // "": none
	log   hclog.Logger
	users atomic.Pointer[access.Users[role]]
}

func newRules(file string, log hclog.Logger) (*rules, error) {
	r := &rules{file: file, log: log}
	return r, r.reload()
}

// reload reads the file anew. After an error what was read before holds.
func (r *rules) reload() error {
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

// refusal says why somebody may not do something; "" if they may. Who they are a verified
// certificate says, which may be nil, or a token, which may be empty.
func (r *rules) refusal(c *x509.Certificate, token string, wanted role) string {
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

// connKey is that of the connection in a request's context.
type connKey struct{}

// withConn lets requests know their connection: it is http.Server.ConnContext.
func withConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// needed returns the role that a request takes. Probes take none: ok is false.
func needed(r *http.Request) (wanted role, ok bool) {
	path := strings.ToLower(r.URL.Path)
	switch {
	case slices.Contains([]string{"/ping", "/livez", "/readyz"}, path):
		return 0, false
	case strings.HasPrefix(path, "/debug"), strings.HasPrefix(path, "/cluster/"):
		return admin, true
	case r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions:
		return viewer, true
	case strings.HasPrefix(path, "/copies/"):
		return producer, true
	}
	return operator, true
}

// admit returns a 401 or 403 for a request of somebody who may not do what they want, and has
// the log say who that was. It is a httpapi.Router's.
func (r *rules) admit(req *http.Request) error {
	wanted, asks := needed(req)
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

// operatorsElsewhere refuses what takes an admin, and says where that is answered.
func operatorsElsewhere(next http.Handler, address string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if wanted, asks := needed(r); asks && wanted == admin {
			forbid(w, fmt.Sprintf(`{"message":%q}`, "OPERATORS_ELSEWHERE: admin endpoints are served only at "+address))
			return
		}
		next.ServeHTTP(w, r)
	})
}

// forbid answers 403 before any route is looked for.
func forbid(w http.ResponseWriter, body string) {
	w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.WriteHeader(http.StatusForbidden)
	io.WriteString(w, body)
}

// certificateOf returns the verified certificate that a client has shown, nil if there is none.
func certificateOf(conn net.Conn) *x509.Certificate {
	if c, ok := conn.(*securedConn); ok {
		return c.certificate()
	}
	return nil
}
