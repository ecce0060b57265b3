package httpapi

import (
	"net"
	"net/http"
	"strconv"
	"strings"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/options"
)

// routeRoles declares the role that each HTTP route requires with --auth-file. Public routes are
// also served without TLS. Some routes are also wrapped by API.restricted.
var routeRoles = access.Table{
	"GET /ping":   access.Public,
	"GET /livez":  access.Public,
	"GET /readyz": access.Public,

	"GET /access":       access.Viewer,
	"GET /config/{opt}": access.Viewer,
	"GET /copies":       access.Viewer,
	"GET /info":         access.Viewer,
	"GET /metrics":      access.Viewer,
	"GET /policies":     access.Viewer,
	"GET /stats":        access.Viewer,

	"POST /pub":  access.Publisher,
	"POST /mpub": access.Publisher,

	"POST /channel/create":  access.Operator,
	"POST /channel/delete":  access.Operator,
	"POST /channel/empty":   access.Operator,
	"POST /channel/pause":   access.Operator,
	"POST /channel/unpause": access.Operator,
	"POST /copies/delete":   access.Operator,
	"POST /copies/empty":    access.Operator,
	"POST /topic/create":    access.Operator,
	"POST /topic/delete":    access.Operator,
	"POST /topic/empty":     access.Operator,
	"POST /topic/pause":     access.Operator,
	"POST /topic/unpause":   access.Operator,
	"GET /messages":         access.Operator,
	"POST /messages/hurry":  access.Operator,

	"GET /dead-letters":          access.Operator,
	"GET /dead-letters/counts":   access.Operator,
	"POST /dead-letters/delete":  access.Admin,
	"POST /dead-letters/redrive": access.Admin,

	"POST /messages/delete":         access.Admin,
	"POST /messages/move":           access.Admin,
	"POST /messages/redrive":        access.Admin,
	"POST /copies/remove":           access.Admin,
	"POST /copies/take":             access.Admin,
	"PUT /config/{opt}":             access.Admin,
	"POST /debug/freememory":        access.Admin,
	"PUT /debug/setblockrate":       access.Admin,
	"GET /debug/pprof/":             access.Admin,
	"GET /debug/pprof/allocs":       access.Admin,
	"GET /debug/pprof/block":        access.Admin,
	"GET /debug/pprof/cmdline":      access.Admin,
	"GET /debug/pprof/goroutine":    access.Admin,
	"GET /debug/pprof/heap":         access.Admin,
	"GET /debug/pprof/mutex":        access.Admin,
	"GET /debug/pprof/profile":      access.Admin,
	"GET /debug/pprof/symbol":       access.Admin,
	"GET /debug/pprof/threadcreate": access.Admin,
	"GET /debug/pprof/trace":        access.Admin,
	"POST /debug/pprof/symbol":      access.Admin,
}

// admit returns a 401 or 403 error unless the client of r has the role that route requires.
func (a *API) admit(r *http.Request, route string) error {
	denial := a.guard.CheckRequest(r, tlsconfig.Peer(r.TLS), routeRoles.Required(route))
	if denial == nil {
		return nil
	}
	if routeRoles.Required(route) == access.Publisher {
		a.clients.Refuse(a.guard.RoleRefusal(r, tlsconfig.Peer(r.TLS)))
	}
	if port := listen.Port(a.listeners.HTTPSAddr()); denial.Status == http.StatusUnauthorized && r.TLS == nil && port > 0 {
		denial.Header.Set(access.HTTPSPortHeader, strconv.Itoa(port))
	}
	return denial
}

// restricted returns h for the clients in --allow-config-from-cidr. With --auth-file, roles keep out proxies and
// web pages, so only the source address is checked.
func (a *API) restricted(h httpapi.Handler) httpapi.Handler {
	check := a.hosts.CheckRequest
	if a.guard != nil {
		check = a.hosts.CheckAddress
	}
	return func(r *http.Request) (any, error) {
		if denial := check(r); denial != nil {
			a.log.Warn("request denied: "+denial.Error(), "method", r.Method, "path", r.URL.Path, "allowed", a.opts.AllowConfigFromCIDR)
			if strings.HasPrefix(r.URL.Path, "/config/") { // upstream has the route, and its clients compare the whole message
				return nil, denial.Response(http.StatusForbidden, "FORBIDDEN")
			}
			// The tools of 0.12.0 take the prefix "FORBIDDEN: " for the denial of a role.
			return nil, denial.Response(http.StatusForbidden, "FORBIDDEN - "+denial.Error())
		}
		return h(r)
	}
}

// restrictedWithoutRoles is restricted for a route that requires only its role if there is an --auth-file.
func (a *API) restrictedWithoutRoles(h httpapi.Handler) httpapi.Handler {
	if a.guard != nil {
		return h
	}
	return a.restricted(h)
}

// accessReport handles GET /access.
func (a *API) accessReport(*http.Request) (any, error) {
	o := a.opts
	text := func(addr net.Addr) string {
		if addr == nil {
			return ""
		}
		return addr.String()
	}
	return access.Report{Ports: access.NSQDListeners{
		TCP: text(a.tcp.Addr()), HTTP: text(a.listeners.HTTPAddr()), HTTPS: text(a.listeners.HTTPSAddr()),
		HasCertificate: o.TLSCert != "",
		TCPRequiresTLS: o.TLSRequired != options.TLSOptional, HTTPRequiresTLS: o.TLSRequired == options.TLSRequiredForAll,
		VerifiesClients: o.TLSClientAuthPolicy == "require-verify",
		HasAuthServer:   len(o.AuthHTTPAddresses) > 0,
	}.Ports(a.guard), ClientTrust: a.tls().ClientTrust()}, nil
}
