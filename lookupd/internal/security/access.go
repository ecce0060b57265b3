package security

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/clientwatch"
	"nsqraft/internal/server/httpapi"
)

// routeRoles declares the role that each HTTP route requires with --auth-file. Public routes are
// also served without TLS, and Admin routes move to --operator-http-address.
var routeRoles = access.Table{
	"GET /ping":   access.Public,
	"GET /livez":  access.Public,
	"GET /readyz": access.Public,

	"GET /access":                  access.Viewer,
	"GET /channels":                access.Viewer,
	"GET /cluster":                 access.Viewer,
	"GET /info":                    access.Viewer,
	"GET /journal":                 access.Viewer,
	"GET /lookup":                  access.Viewer,
	"GET /metrics":                 access.Viewer,
	"GET /nodes":                   access.Viewer,
	"GET /notices":                 access.Viewer,
	"GET /policies":                access.Viewer,
	"GET /replication":             access.Viewer,
	"GET /replication/nodes":       access.Viewer,
	"GET /topics":                  access.Viewer,
	"GET /unregistered":            access.Viewer,
	"GET " + wire.SubscriptionPath: access.Viewer,

	"POST /replication": access.NSQD,
	"POST /policy/idle": access.NSQD,

	"POST /channel/create":   access.Operator,
	"POST /channel/delete":   access.Operator,
	"POST /channel/pause":    access.Operator,
	"POST /channel/unpause":  access.Operator,
	"POST /journal":          access.Operator,
	"POST /notices":          access.Operator,
	"POST /notices/withdraw": access.Operator,
	"POST /policy/delete":    access.Operator,
	"POST /policy/set":       access.Operator,
	"POST /topic/create":     access.Operator,
	"POST /topic/delete":     access.Operator,
	"POST /topic/pause":      access.Operator,
	"POST /topic/tombstone":  access.Operator,
	"POST /topic/unpause":    access.Operator,

	"GET /cluster/backup":           access.Admin,
	"GET /cluster/dependents":       access.Admin,
	"POST /cluster/add":             access.Admin,
	"POST /cluster/recover":         access.Admin,
	"POST /cluster/remove":          access.Admin,
	"POST /cluster/restore":         access.Admin,
	"POST /cluster/snapshot":        access.Admin,
	"POST /cluster/transfer":        access.Admin,
	"GET /debug":                    access.Admin,
	"GET /debug/pprof":              access.Admin,
	"GET /debug/pprof/block":        access.Admin,
	"GET /debug/pprof/cmdline":      access.Admin,
	"GET /debug/pprof/goroutine":    access.Admin,
	"GET /debug/pprof/heap":         access.Admin,
	"GET /debug/pprof/profile":      access.Admin,
	"GET /debug/pprof/symbol":       access.Admin,
	"GET /debug/pprof/threadcreate": access.Admin,
	"POST /debug/pprof/symbol":      access.Admin,
}

// commandRoles declares the role that each TCP command requires with --auth-file. The token
// arrives in IDENTIFY, so the role is checked there and again after each reload. The other commands
// with a role fail before IDENTIFY.
var commandRoles = access.Table{
	"PING":       access.Public,
	"IDENTIFY":   access.NSQD,
	"REGISTER":   access.NSQD,
	"UNREGISTER": access.NSQD,
	"BYE":        access.NSQD,
	"FALLBACK":   access.Public, // it only confirms the IDs that the client names
	"DETACH":     access.NSQD,
}

// Rules enforces --auth-file, or else restricts the routes that upstream NSQ lacks to trusted hosts. The zero
// value allows all requests.
type Rules struct {
	guard  *access.Guard   // nil without the file
	hosts  *TrustedHosts   // nil with the file
	router *httpapi.Router // set by Protect

	raftOpen bool
	reloads  reloads
}

// NewRules returns the rules of guard, which is nil without --auth-file. raftOpen states that any host
// that reaches the Raft port can change the registry.
func NewRules(guard *access.Guard, raftOpen bool) *Rules {
	return &Rules{guard: guard, raftOpen: raftOpen}
}

// RestrictTo applies hosts unless there is an --auth-file. It must be called before any request is served.
func (r *Rules) RestrictTo(hosts *TrustedHosts) {
	if r.guard == nil {
		r.hosts = hosts
	}
}

// Hosts returns the trusted hosts, or nil if roles decide.
func (r *Rules) Hosts() *TrustedHosts { return r.hosts }

// Protect makes router check each request with Admit. It must be called before any request is served.
func (r *Rules) Protect(router *httpapi.Router) {
	r.router = router
	router.Admit = r.Admit
}

// Reload reads --auth-file again and closes the channel of NextReload. After an error, the previous
// roles remain in effect.
func (r *Rules) Reload() error {
	defer r.reloads.announce()
	return r.guard.Reload()
}

// NextReload returns a channel that the next Reload closes.
func (r *Rules) NextReload() <-chan struct{} { return r.reloads.wait() }

// producer is the role that a session requires.
var producer = commandRoles.Required("IDENTIFY")

// CheckNSQD returns an error unless token or the client certificate of conn has the nsqd role.
func (r *Rules) CheckNSQD(conn net.Conn, token string) error {
	r.hosts.noteLocalAddress(conn)
	return r.guard.Check(access.Credentials{Token: token, Certificate: certificateOf(conn)}, producer)
}

// connKey is the context key of a request's connection.
type connKey struct{}

// WithConn is the http.Server.ConnContext that Rules needs to find the certificate of a request.
func WithConn(ctx context.Context, conn net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, conn)
}

// requiredRole returns the role that req requires.
func (r *Rules) requiredRole(req *http.Request) access.Role {
	return routeRoles.Required(r.router.RouteOf(req))
}

// Admit returns an HTTP error, and logs the denial, if the client lacks the role that req requires, or is
// not a trusted host.
func (r *Rules) Admit(req *http.Request) error {
	if r.guard == nil {
		if r.hosts == nil || req.URL.Path == "/lookup" { // lookups are frequent, and skip the search for their route
			return nil
		}
		return r.hosts.admit(req, r.router.RouteOf(req))
	}
	conn, _ := req.Context().Value(connKey{}).(net.Conn)
	if denial := r.guard.CheckRequest(req, certificateOf(conn), r.requiredRole(req)); denial != nil {
		return denial
	}
	return nil
}

// HasUsers reports whether there is an --auth-file.
func (r *Rules) HasUsers() bool { return r.guard != nil }

// UserOf returns the name in --auth-file of the client of req, or "" if it is anonymous.
func (r *Rules) UserOf(req *http.Request) string {
	conn, _ := req.Context().Value(connKey{}).(net.Conn)
	return r.guard.UserOf(req, certificateOf(conn))
}

// RejectAdminRoutes rejects requests that require the admin role, with an error that names the
// address that serves them.
func (r *Rules) RejectAdminRoutes(next http.Handler, address string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if r.requiredRole(req) >= access.Admin {
			forbid(w, fmt.Sprintf(`{"message":%q}`, "OPERATORS_ELSEWHERE: admin endpoints are served only at "+address))
			return
		}
		next.ServeHTTP(w, req)
	})
}

// RequireTLS rejects plaintext requests with TLS_REQUIRED and the HTTPS port, as nsqd does with
// --tls-required. Health probes are exempt, because their senders have no certificates.
//
// It records a refused discovery request, because client libraries may not report the error. It omits other
// requests, with which nsqctl and nsqadmin learn that they must use TLS.
func (r *Rules) RequireTLS(next http.Handler, port int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		conn, _ := req.Context().Value(connKey{}).(*securedConn)
		if conn == nil || conn.tls.Load() != nil || r.requiredRole(req) == access.Public {
			next.ServeHTTP(w, req)
			return
		}
		if route := r.router.RouteOf(req); route == "GET /lookup" || route == "GET /nodes" {
			conn.certificates.Clients.Refuse(clientwatch.Refusal{
				Reason:  cluster.TLSRequired,
				Address: req.RemoteAddr,
				Topic:   req.URL.Query().Get("topic"),
			})
		}
		forbid(w, fmt.Sprintf(`{"message": "TLS_REQUIRED", "https_port": %d}`, port))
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
