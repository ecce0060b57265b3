package nsqadmin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
	"sync"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/chi/v5/middleware"
	"github.com/hashicorp/go-hclog"
	"github.com/klauspost/compress/gzhttp"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/reload"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/web"
)

// contentPolicy lets a page load only nsqadmin's own assets. Even a name that evaded the
// escaping could not run as a script.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// maxLoginForm limits the body of POST /login, in bytes.
const maxLoginForm = 16 << 10

// gzipFrom is the minimum size, in bytes, of a compressed response.
const gzipFrom = 4096

var errPanic = httpapi.NewError(http.StatusInternalServerError, "INTERNAL_ERROR")

// A router is the HTTP front end. It applies the middleware and dispatches each request.
type router struct {
	reloads        *reload.Status
	base           string // the base path without a trailing slash
	address        string // --http-address
	trustedOrigins []string
	auth           *auth.Authenticator
	hosts          *access.Hosts
	api            *httpapi.Router // everything other than pages and assets
	pages          *web.Pages
	errors         errorWriter
	log            hclog.Logger

	refusedOrigin sync.Once // logs the first rejected cross-origin request
}

// handler returns the root handler. It rejects cross-origin requests that could change state,
// authenticates the client, and dispatches to the API or the pages.
func (rt *router) handler() (http.Handler, error) {
	gzip, err := gzhttp.NewWrapper(gzhttp.MinSize(gzipFrom), gzhttp.EnableZstd(false))
	if err != nil {
		return nil, err
	}

	foreign := http.NewCrossOriginProtection()
	for _, origin := range rt.trustedOrigins {
		if err := foreign.AddTrustedOrigin(origin); err != nil {
			return nil, fmt.Errorf("--trusted-origin: %w", err)
		}
	}
	foreign.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		rt.refusedOrigin.Do(func() {
			rt.log.Warn("cross-origin request rejected; if a proxy changes the Host header, set --trusted-origin",
				"origin", r.Header.Get("Origin"), "host", r.Host, "remote", r.RemoteAddr)
		})
		rt.errors.write(w, r, backend.ErrCrossOrigin)
	}))

	rt.api.V1(http.MethodGet, rt.base+"/api/access", rt.accessReport)
	plain := foreign.Handler(rt.authenticated(rt.dispatch()))
	zipped := gzip(plain)

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if host, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Host"), ","); host != "" && rt.auth.IsTrustedProxy(r.RemoteAddr) {
			r = r.WithContext(r.Context())
			r.Host = strings.TrimSpace(host)
		}

		if r.URL.Path == rt.base+"/api/events" { // compression would buffer the events
			plain.ServeHTTP(w, r)
			return
		}
		zipped.ServeHTTP(w, r)
	}), nil
}

// dispatch routes each request to the upstream-compatible API or to the pages.
func (rt *router) dispatch() http.Handler {
	pages := rt.pagesHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, ok := strings.CutPrefix(r.URL.Path, rt.base)
		first, _, deeper := strings.Cut(strings.TrimPrefix(path, "/"), "/")
		switch first {
		case "api", "ping", "livez", "readyz", "metrics", "render":
		case "config":
			ok = ok && deeper
		default:
			ok = false
		}

		if ok {
			if rt.authorize(w, r, rt.api.RouteOf(r)) {
				rt.api.ServeHTTP(w, r)
			}
			return
		}

		if rt.base != "" && r.URL.Path == rt.base+"/" {
			// A proxy may redirect /nsq to /nsq/, so redirecting back would loop.
			r = r.WithContext(r.Context())
			r.URL = &url.URL{Path: rt.base, RawQuery: r.URL.RawQuery}
		}
		pages.ServeHTTP(w, r)
	})
}

// pagesHandler returns the routes of pages and assets.
func (rt *router) pagesHandler() http.Handler {
	mux := chi.NewMux()
	mux.Use(rt.secureAndRecover, middleware.RedirectSlashes, middleware.GetHead)
	mux.NotFound(func(w http.ResponseWriter, r *http.Request) {
		rt.errors.write(w, r, httpapi.NewError(http.StatusNotFound, "NOT_FOUND"))
	})
	mux.Route(cmp.Or(rt.base, "/"), rt.pageRoutes)
	return mux
}

// pageRoutes adds the pages to mux, each behind its role check.
func (rt *router) pageRoutes(mux chi.Router) {
	rt.pages.Routes(mux.With(rt.authorizePage))
}

// secureAndRecover is middleware that sets the security headers of pages and recovers from panics.
func (rt *router) secureAndRecover(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			v := recover()
			if v == nil {
				return
			}
			if v == http.ErrAbortHandler { //nolint:errorlint // net/http compares the panic value in the same way
				panic(v)
			}
			rt.log.Error("panic in request", "method", r.Method, "path", r.URL.Path, "remote", r.RemoteAddr,
				"panic", v, "stack", string(debug.Stack()))
			rt.errors.write(w, r, errPanic)
		}()

		header := w.Header()
		header.Set("Content-Security-Policy", contentPolicy)
		header.Set("Referrer-Policy", "same-origin")

		if r.URL.RawPath != "" {
			// chi would match the encoded path, and hand out encoded parameters.
			decoded := *r.URL
			decoded.RawPath = ""
			r = r.WithContext(r.Context())
			r.URL = &decoded
		}

		next.ServeHTTP(w, r)
	})
}

// publicPaths lists the paths that need no authentication: the probes, so that a users file does
// not break health checks, and the assets of the error page for rejected requests.
var publicPaths = []string{"/ping", "/livez", "/readyz", "/static/app.css", "/static/icon.svg"}

// authenticated is middleware that adds the identity to a request's context, or rejects the
// request. It also serves /login and /logout.
func (rt *router) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path, ok := strings.CutPrefix(r.URL.Path, rt.base); ok && slices.Contains(publicPaths, path) {
			next.ServeHTTP(w, r)
			return
		}
		if r.URL.Path == rt.base+"/logout" {
			rt.errors.write(w, r, auth.ErrLoggedOut)
			return
		}
		id, err := rt.auth.Identify(r)
		if err != nil {
			rt.errors.write(w, r, err)
			return
		}
		if r.URL.Path == rt.base+"/login" {
			rt.login(w, r, id)
			return
		}
		next.ServeHTTP(w, auth.WithIdentity(rt.withHostCheck(r), id))
	})
}

// login makes a browser prompt for a name and password. Browsers prompt only after a 401, which
// no other page returns when anonymous access is allowed. Once the user is known, login
// redirects to the original page.
func (rt *router) login(w http.ResponseWriter, r *http.Request, id auth.Identity) {
	w.Header().Set("Cache-Control", "no-store")
	r.Body = http.MaxBytesReader(w, r.Body, maxLoginForm)
	if id.User == "" && rt.auth.HasUsers() {
		rt.errors.write(w, r, auth.ErrUnauthorized)
		return
	}
	http.Redirect(w, r, web.LocalRedirect(rt.base, r.FormValue("back")), http.StatusSeeOther)
}
