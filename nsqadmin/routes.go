package nsqadmin

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"runtime/debug"
	"strings"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/chi/v5/middleware"
	"github.com/klauspost/compress/gzhttp"

	"nsqraft/internal/httpapi"
)

// contentPolicy lets a page load only nsqadmin's own assets. Even a name that evaded the
// escaping could not run as a script.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; " +
	"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// gzipFrom is the minimum size, in bytes, of a compressed response.
const gzipFrom = 4096

var (
	errCrossOrigin = httpapi.NewError(http.StatusForbidden, "CROSS_ORIGIN")
	errPanic       = httpapi.NewError(http.StatusInternalServerError, "INTERNAL_ERROR")
)

// handler returns the root handler. It rejects cross-origin requests that could change state,
// authenticates the client, and dispatches to the API or the pages.
func (s *Server) handler() (http.Handler, error) {
	gzip, err := gzhttp.NewWrapper(gzhttp.MinSize(gzipFrom), gzhttp.EnableZstd(false))
	if err != nil {
		return nil, err
	}
	foreign := http.NewCrossOriginProtection()
	for _, origin := range s.opts.TrustedOrigins {
		if err := foreign.AddTrustedOrigin(origin); err != nil {
			return nil, fmt.Errorf("--trusted-origin: %w", err)
		}
	}
	foreign.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.refusedOrigin.Do(func() {
			s.log.Warn("cross-origin request rejected; if a proxy changes the Host header, set --trusted-origin",
				"origin", r.Header.Get("Origin"), "host", r.Host, "remote", r.RemoteAddr)
		})
		s.refuse(w, r, errCrossOrigin)
	}))
	plain := foreign.Handler(s.authenticated(s.dispatch()))
	zipped := gzip(plain)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if host, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Host"), ","); host != "" && s.auth.trusted(r.RemoteAddr) {
			r = r.WithContext(r.Context())
			r.Host = strings.TrimSpace(host)
		}
		if r.URL.Path == s.base+"/api/events" { // compression would buffer the events
			plain.ServeHTTP(w, r)
			return
		}
		zipped.ServeHTTP(w, r)
	}), nil
}

// dispatch routes each request to the upstream-compatible API or to the pages.
func (s *Server) dispatch() http.Handler {
	api, pages := s.apiRoutes(), s.pagesHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, ok := strings.CutPrefix(r.URL.Path, s.base)
		first, _, deeper := strings.Cut(strings.TrimPrefix(path, "/"), "/")
		switch first {
		case "api", "ping", "livez", "readyz", "metrics", "render":
		case "config":
			ok = ok && deeper
		default:
			ok = false
		}
		if ok {
			api.ServeHTTP(w, r)
			return
		}
		if s.base != "" && r.URL.Path == s.base+"/" {
			// A proxy may redirect /nsq to /nsq/, so redirecting back would loop.
			r = r.WithContext(r.Context())
			r.URL = &url.URL{Path: s.base, RawQuery: r.URL.RawQuery}
		}
		pages.ServeHTTP(w, r)
	})
}

// apiRoutes returns the handler for everything other than pages and assets.
func (s *Server) apiRoutes() http.Handler {
	rt := httpapi.NewRouter(s.log)
	s.probeRoutes(rt)
	s.stockRoutes(rt)
	s.moreRoutes(rt)
	s.graphiteRoutes(rt)
	s.configRoutes(rt)
	return rt
}

// pagesHandler returns the routes of pages and assets.
func (s *Server) pagesHandler() http.Handler {
	mux := chi.NewMux()
	mux.Use(s.guarded, middleware.RedirectSlashes, middleware.GetHead)
	mux.NotFound(func(w http.ResponseWriter, r *http.Request) {
		s.refuse(w, r, httpapi.NewError(http.StatusNotFound, "NOT_FOUND"))
	})
	mux.Route(s.opts.BasePath, s.pageRoutes)
	return mux
}

// guarded is middleware that sets the security headers of pages and recovers from panics.
func (s *Server) guarded(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			v := recover()
			if v == nil {
				return
			}
			if v == http.ErrAbortHandler {
				panic(v)
			}
			s.log.Error("panic in request", "method", r.Method, "path", r.URL.Path, "remote", r.RemoteAddr,
				"panic", v, "stack", string(debug.Stack()))
			s.refuse(w, r, errPanic)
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

// refuse sends an error response outside the routers: a page to browsers, and the API's JSON
// format to other clients.
func (s *Server) refuse(w http.ResponseWriter, r *http.Request, err error) {
	e, ok := errors.AsType[*httpapi.Error](err)
	if !ok {
		e = errPanic
	}
	header := w.Header()
	maps.Copy(header, e.Header)
	var body []byte
	if strings.Contains(r.Header.Get("Accept"), "text/html") {
		header.Set("Content-Type", "text/html; charset=utf-8")
		header.Set("Content-Security-Policy", contentPolicy)
		header.Set("Cache-Control", "no-store")
		body = s.refusal(r, e)
	} else {
		header["X-Nsq-Content-Type"] = []string{"nsq; version=1.0"}
		header.Set("Content-Type", "application/json; charset=utf-8")
		body, _ = json.Marshal(map[string]string{"message": e.Text}) // a string always has an encoding
	}
	w.WriteHeader(e.Status)
	w.Write(body) // an error means that the client has gone
}
