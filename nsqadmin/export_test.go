package nsqadmin

import (
	"crypto/x509"
	"net/http"
	"strings"

	"github.com/go-chi/chi/v5"

	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

const (
	ContentPolicy = contentPolicy
	MaxLoginForm  = maxLoginForm
)

var RouteRoles = routeRoles

func (s *Server) Backend() *backend.Backend          { return s.backend }
func (s *Server) Authenticator() *auth.Authenticator { return s.auth }
func (s *Server) Certificate() *x509.Certificate     { return s.serverCert.presented().Leaf }
func (s *Server) Handler() http.Handler              { return s.http.Handler }

// Permits reports whether the user of r has the role for a route, given without the base path.
func (s *Server) Permits(r *http.Request, method, path string) bool {
	return (&router{base: s.base, auth: s.auth}).check(r, method+" "+s.base+path) == nil
}

// Routes returns the routes of the API and the pages, without the base path.
func (s *Server) Routes() (routes []string, err error) {
	rt := s.newRouter()
	if _, err := rt.handler(); err != nil {
		return nil, err
	}
	for _, route := range rt.api.Routes() {
		routes = append(routes, strings.Replace(route, " "+s.base, " ", 1))
	}
	pages := chi.NewMux()
	rt.pageRoutes(pages)
	err = chi.Walk(pages, func(method, route string, _ http.Handler, _ ...func(http.Handler) http.Handler) error {
		routes = append(routes, method+" "+route)
		return nil
	})
	return routes, err
}
