package nsqd

import (
	"net"
	"net/http"
	"strconv"

	"nsqraft/internal/access"
	"nsqraft/internal/tlsconfig"
)

// routeRoles declares the role that each HTTP route requires with --auth-file. Public routes are
// also served without TLS. PUT /config and /messages require an address in
// --allow-config-from-cidr as well.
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

	"GET /copies/taken": access.NSQD,

	"POST /channel/create":  access.Operator,
	"POST /channel/delete":  access.Operator,
	"POST /channel/empty":   access.Operator,
	"POST /channel/pause":   access.Operator,
	"POST /channel/unpause": access.Operator,
	"POST /topic/create":    access.Operator,
	"POST /topic/delete":    access.Operator,
	"POST /topic/empty":     access.Operator,
	"POST /topic/pause":     access.Operator,
	"POST /topic/unpause":   access.Operator,
	"GET /messages":         access.Operator,
	"POST /messages/hurry":  access.Operator,

	"POST /messages/delete":         access.Admin,
	"POST /messages/move":           access.Admin,
	"POST /messages/redrive":        access.Admin,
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

// commandRoles declares the role that each TCP command requires with --auth-file. A TCP client is
// identified by its certificate. Upstream's commands require no role: as in upstream NSQ, they are
// restricted by --tls-client-auth-policy and the auth servers.
var commandRoles = access.Table{
	"AUTH":     access.Public,
	"CLS":      access.Public,
	"DPUB":     access.Public,
	"FIN":      access.Public,
	"IDENTIFY": access.Public,
	"MPUB":     access.Public,
	"NOP":      access.Public,
	"PUB":      access.Public,
	"RDY":      access.Public,
	"REQ":      access.Public,
	"SUB":      access.Public,
	"TOUCH":    access.Public,

	"KEEP":      access.NSQD,
	"LINEAGE":   access.NSQD,
	"LOAD":      access.NSQD,
	"REPLICATE": access.NSQD,
	"TAKE":      access.NSQD,
	"TAKEN":     access.NSQD,
}

// checkRole returns an error unless the client has the role that command requires. It is called for
// every command, so a reloaded --auth-file applies to open connections.
func (c *client) checkRole(command []byte) error {
	if c.srv.guard == nil {
		return nil
	}
	required, declared := commandRoles[string(command)]
	if !declared {
		return invalid("invalid command %s", command)
	}
	if err := c.srv.guard.Check(access.Credentials{Certificate: tlsconfig.Peer(c.info.tls)}, required); err != nil {
		return protocolError("E_UNAUTHORIZED", "%s failed: %v", command, err)
	}
	return nil
}

// admit returns a 401 or 403 error unless the client of r has the role that route requires.
func (a *httpAPI) admit(r *http.Request, route string) error {
	denial := a.guard.CheckRequest(r, tlsconfig.Peer(r.TLS), routeRoles.Required(route))
	if denial == nil {
		return nil
	}
	if port := portOf(a.listeners.secureAddr()); denial.Status == http.StatusUnauthorized && r.TLS == nil && port > 0 {
		denial.Header.Set(access.HTTPSPortHeader, strconv.Itoa(port))
	}
	return denial
}

// accessReport handles GET /access.
func (a *httpAPI) accessReport(*http.Request) (any, error) {
	o := a.opts
	text := func(addr net.Addr) string {
		if addr == nil {
			return ""
		}
		return addr.String()
	}
	return access.Report{Ports: access.NSQDListeners{
		TCP: text(a.tcp.addr), HTTP: text(a.listeners.plainAddr()), HTTPS: text(a.listeners.secureAddr()),
		HasCertificate: o.TLSCert != "",
		TCPRequiresTLS: o.TLSRequired != tlsNotRequired, HTTPRequiresTLS: o.TLSRequired == tlsRequired,
		VerifiesClients: o.TLSClientAuthPolicy == "require-verify",
		HasAuthServer:   len(o.AuthHTTPAddresses) > 0,
	}.Ports(a.guard)}, nil
}
