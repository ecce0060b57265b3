package nsqadmin

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/server/access"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// routeRoles declares the least role that each route requires, without the base path. A route that
// runs several actions also requires the role in the backend's actions table. publicPaths need no
// credentials.
var routeRoles = map[string]auth.Role{
	"GET /ping":                         auth.Viewer,
	"GET /livez":                        auth.Viewer,
	"GET /readyz":                       auth.Viewer,
	"GET /metrics":                      auth.Viewer,
	"GET /render":                       auth.Viewer,
	"GET /config/{opt}":                 auth.Viewer,
	"GET /api/access":                   auth.Viewer,
	"GET /api/activity":                 auth.Viewer,
	"GET /api/cluster":                  auth.Viewer,
	"GET /api/counter":                  auth.Viewer,
	"GET /api/events":                   auth.Viewer,
	"GET /api/graphite":                 auth.Viewer,
	"GET /api/history":                  auth.Viewer,
	"GET /api/nodes":                    auth.Viewer,
	"GET /api/nodes/{node}":             auth.Viewer,
	"GET /api/overview":                 auth.Viewer,
	"GET /api/policies":                 auth.Viewer,
	"GET /api/topics":                   auth.Viewer,
	"GET /api/topics/{topic}":           auth.Viewer,
	"GET /api/topics/{topic}/{channel}": auth.Viewer,

	"GET /api/topics/{topic}/peek":       auth.Operator,
	"POST /api/topics":                   auth.Operator,
	"POST /api/topics/{topic}":           auth.Operator,
	"POST /api/topics/{topic}/{channel}": auth.Operator,

	"DELETE /api/nodes/{node}":             auth.Admin,
	"DELETE /api/topics/{topic}":           auth.Admin,
	"DELETE /api/topics/{topic}/{channel}": auth.Admin,
	"POST /api/cluster":                    auth.Admin,
	"POST /api/nodes/{node}":               auth.Admin,
	putConfigRoute:                         auth.Admin,

	"GET /":                         auth.Viewer,
	"GET /activity":                 auth.Viewer,
	"GET /channels":                 auth.Viewer,
	"GET /cluster":                  auth.Viewer,
	"GET /counter":                  auth.Viewer,
	"GET /favicon.ico":              auth.Viewer,
	"GET /find":                     auth.Viewer,
	"GET /lookup":                   auth.Viewer,
	"GET /nodes":                    auth.Viewer,
	"GET /nodes/{node}":             auth.Viewer,
	"GET /policies":                 auth.Viewer,
	"GET /static/{file}":            auth.Viewer,
	"GET /topics":                   auth.Viewer,
	"GET /topics/{topic}":           auth.Viewer,
	"GET /topics/{topic}/{channel}": auth.Viewer,
	"POST /theme":                   auth.Viewer,

	"GET /config":                    auth.Operator,
	"GET /known":                     auth.Operator,
	"GET /dead-letters":              auth.Operator,
	"GET /waiting":                   auth.Operator,
	"POST /known":                    auth.Operator,
	"POST /lookup":                   auth.Operator,
	"POST /topics":                   auth.Operator,
	"POST /topics/{topic}":           auth.Operator,
	"POST /topics/{topic}/{channel}": auth.Operator,
	"POST /waiting":                  auth.Operator,

	"POST /cluster":      auth.Admin,
	"POST /dead-letters": auth.Admin,
	"POST /nodes/{node}": auth.Admin,
	"POST /policies":     auth.Admin,
}

// putConfigRoute requires its role only with --auth-file. Upstream nsqadmin restricts it by address
// alone, even with --admin-user.
const putConfigRoute = "PUT /config/{opt}"

// upstreamActions lists the routes above the role viewer that run upstream nsqadmin's actions. Without users,
// all other such routes are restricted to --allow-config-from-cidr. The backend refuses publishing, which
// shares a route with upstream's actions.
var upstreamActions = []string{
	"POST /api/topics", "POST /api/topics/{topic}", "POST /api/topics/{topic}/{channel}",
	"DELETE /api/topics/{topic}", "DELETE /api/topics/{topic}/{channel}", "DELETE /api/nodes/{node}",
	"POST /lookup", "POST /topics", "POST /topics/{topic}", "POST /topics/{topic}/{channel}",
}

// check returns a 403 error unless the client of r may use route, which includes the base path and
// is empty if no route matches. An undeclared route requires the admin role and a trusted host.
func (rt *router) check(r *http.Request, route string) error {
	method, pattern, _ := strings.Cut(route, " ")
	route = method + " " + cmp.Or(strings.TrimPrefix(pattern, rt.base), "/")
	if method == "" || (route == putConfigRoute && !rt.auth.HasUsers()) {
		return nil
	}
	required, declared := routeRoles[route]
	if !declared {
		required = auth.Admin
	}
	if _, role := auth.UserOf(r); role < required {
		return backend.ErrForbidden
	}
	if required == auth.Viewer || slices.Contains(upstreamActions, route) {
		return nil
	}
	return backend.Authorize(r, required)
}

// withHostCheck returns r with the check of --allow-config-from-cidr, unless roles decide.
func (rt *router) withHostCheck(r *http.Request) *http.Request {
	if rt.auth.AssignsRoles() {
		return r
	}
	return auth.WithHostCheck(r, func() *access.HostDenial {
		checked := r
		if slices.Contains(rt.trustedOrigins, r.Header.Get("Origin")) {
			checked = r.Clone(r.Context())
			checked.Header.Del("Origin")
		}
		return rt.hosts.CheckRequest(checked)
	})
}

// newHosts returns the hosts that may use what upstream nsqadmin lacks: this host and those that the flag lists.
func newHosts(o *Options) (*access.Hosts, error) {
	hosts, err := access.ParseHosts(o.AllowConfigFromCIDR)
	if err != nil {
		return nil, err
	}
	hosts.Daemon = "nsqadmin"
	hosts.Cluster = func() []string { return nil }
	hosts.Aliases = []string{advertisedHost(o.HTTPAddress)}
	for _, origin := range o.TrustedOrigins {
		if u, err := url.Parse(origin); err == nil {
			hosts.Aliases = append(hosts.Aliases, u.Hostname())
		}
	}
	return hosts, nil
}

// authorize reports whether r may use the API's route, and otherwise responds with 403.
func (rt *router) authorize(w http.ResponseWriter, r *http.Request, route string) bool {
	err := rt.check(r, route)
	if err != nil {
		rt.errors.write(w, r, err)
	}
	return err == nil
}

// authorizePage is middleware for matched page routes. It renders a denial as a page.
func (rt *router) authorizePage(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		matched := chi.RouteContext(r.Context())
		route := ""
		if pattern := matched.RoutePattern(); !strings.HasSuffix(pattern, "*") && pattern != "" {
			route = strings.Replace(r.Method, http.MethodHead, http.MethodGet, 1) + " " + pattern
		}
		if err := rt.check(r, route); err != nil {
			rt.pages.WriteError(w, r, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// accessReport handles GET /api/access.
func (rt *router) accessReport(r *http.Request) (any, error) {
	port := access.Port{Name: "http", Address: rt.address, TLS: access.ModeOf(false, r.TLS != nil), Authentication: access.ByRole}
	switch anonymous, err := rt.auth.Identify(&http.Request{}); {
	case err != nil: // anonymous clients are rejected
	case anonymous.Role == auth.Admin && !rt.auth.HasUsers():
		port.Authentication = access.Unauthenticated
	default:
		port.Anonymous = anonymous.Role.String()
	}
	return access.Report{Ports: []access.Port{port}, UnappliedFiles: rt.reloads.Unapplied()}, nil
}

// requireTLS rejects plaintext requests other than health probes, whose senders have no
// certificates. base is the base path.
func requireTLS(next http.Handler, base string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS == nil && !slices.Contains([]string{base + "/ping", base + "/livez", base + "/readyz"}, r.URL.Path) {
			w.Header().Set("Connection", "close")
			http.Error(w, "Client sent an HTTP request to an HTTPS server.", http.StatusBadRequest) // as net/http does
			return
		}
		next.ServeHTTP(w, r)
	})
}
