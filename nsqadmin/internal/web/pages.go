package web

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/escape"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/series"
)

// A Source provides the data of pages and performs the actions of their forms. *backend.Backend
// implements it and documents the methods.
type Source interface {
	backend.HealthSource
	View() *clusterinfo.View
	FirstView(ctx context.Context) *clusterinfo.View
	Verdict(v *clusterinfo.View) *backend.Verdict
	Series(k series.Key, m series.Metric, span time.Duration) []series.Point
	NodeRates(address string) (f series.Rates, ok bool)
	Clients(ctx context.Context, topic, channel, node string) (stats map[string]*clusterinfo.NodeStats, missing []string)
	Publishers(ctx context.Context, topic string) (publishers []clusterinfo.Publisher, missing []string)
	CurrentPolicies(ctx context.Context, v *clusterinfo.View) *policy.Document
	Execute(r *http.Request, a backend.Action) (backend.Outcome, error)
	Plan(ctx context.Context, actions ...clusterinfo.Action) []*clusterinfo.Plan
	Peek(r *http.Request, topic string, count int, wait time.Duration) ([]*backend.PeekedMessage, error)
	QueuedMessages(r *http.Request, q backend.QueuedQuery) (*backend.QueuedList, error)
	QueuedBody(r *http.Request, q backend.QueuedQuery, id string) ([]byte, error)
	DeadLetters(r *http.Request, s backend.DeadLetterSelection, limit int) (*backend.DeadLetterList, error)
}

// Config holds the options that pages need.
type Config struct {
	BasePath     string // "" or "/admin": the prefix of every link
	Version      string
	MessageView  bool      // peeking is enabled
	LoginEnabled bool      // a users file is configured, so /login is available
	StaticDir    string    // --dev-static-dir; "": use the embedded assets
	Settings     []Setting // for /config, with secrets masked
}

// A Setting is an option with its effective value.
type Setting struct {
	Name, Value, Default string
	Usage                string
}

// Pages holds the handlers of all pages.
type Pages struct {
	src  Source
	cfg  Config
	base string // cfg.BasePath
	now  func() time.Time
}

// New returns the pages that show src.
func New(src Source, cfg Config) *Pages {
	return &Pages{src: src, cfg: cfg, base: cfg.BasePath, now: time.Now}
}

// maxForm bounds the body of a form; the longest is a message to publish.
const maxForm = 1 << 20

// Routes adds the pages and assets. Pages are served on GET and their forms on POST. Forms
// respond with a redirect or a page, so they work without JavaScript.
func (p *Pages) Routes(mux chi.Router) {
	get := func(pattern string, h pageHandler) {
		mux.Method(http.MethodGet, pattern, p.page(h))
	}
	both := func(pattern string, show, act pageHandler) {
		get(pattern, show)
		mux.Method(http.MethodPost, pattern, p.page(act))
	}

	get("/", p.overview)
	both("/topics", p.topics, p.topicsAct)
	both("/topics/{topic}", p.topic, p.topicAct)
	both("/topics/{topic}/{channel}", p.channel, p.channelAct)
	get("/channels", p.channels)
	both("/policies", p.policies, p.policiesAct)
	get("/nodes", p.nodes)
	both("/nodes/{node}", p.node, p.nodeAct)
	both("/cluster", p.cluster, p.clusterAct)
	both("/lookup", p.lookup, p.lookupAct)
	both("/waiting", p.queued, p.queuedAct)
	both("/dead-letters", p.deadLetters, p.deadLettersAct)
	get("/find", p.search)
	both("/known", p.silence, p.silenceAct)
	get("/counter", p.counter)
	get("/activity", p.activity)
	get("/config", p.config)

	mux.Method(http.MethodPost, "/theme", http.HandlerFunc(p.setTheme))
	mux.Method(http.MethodGet, "/static/{file}", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.asset(w, r, chi.URLParam(r, "file"))
	}))
	mux.Method(http.MethodGet, "/favicon.ico", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p.asset(w, r, "icon.svg")
	}))
	mux.NotFound(p.page(p.unknownPath).ServeHTTP)
}

// A pageHandler returns the page to show, or an *httpapi.Error that is rendered as an error
// page.
type pageHandler func(w http.ResponseWriter, r *http.Request) (*page, error)

// A page is the result of a pageHandler.
type page struct {
	Template string // the file in templates without .html
	Title    string
	Nav      string // the highlighted menu entry
	Status   int    // 0 means 200
	JSON     string // path and query of the API equivalent; "" if there is none
	Frozen   bool   // disables live updates, because the page shows one point in time
	Problems []backend.Problem
	Again    time.Duration // reload interval in whole seconds, which works without JavaScript; 0: none
	Data     any

	redirect string // instead of a page
	flash    string // shown once on the page after the redirect
}

// A frame is the data that the layout template adds around a page.
type frame struct {
	*page
	Base, Version, Theme, User, Flash, Curl, Path string
	Assets                                        string // version of the assets
	Operator, Admin                               bool
	Restricted                                    string // why only upstream's actions are offered; "": all are
	Role                                          auth.Role
	LogIn, LogOut                                 string // link targets; "": not offered
	Verdict                                       *backend.Verdict
	At, Now                                       time.Time
	Query                                         url.Values
}

// FullOperator and FullAdmin report whether the user has that role, and may also use what upstream nsqadmin lacks.
func (f *frame) FullOperator() bool { return f.Operator && f.Restricted == "" }
func (f *frame) FullAdmin() bool    { return f.Admin && f.Restricted == "" }

// page adapts h to an http.Handler that parses forms and renders the result.
func (p *Pages) page(h pageHandler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			r.Body = http.MaxBytesReader(w, r.Body, maxForm)
			if err := r.ParseForm(); err != nil {
				p.render(w, r, p.failure(r, formError(err)))
				return
			}
		}

		pg, err := h(w, r)
		if errors.Is(err, errSent) {
			return
		}
		if err != nil {
			pg = p.failure(r, err)
		}

		if pg.redirect != "" {
			if pg.flash != "" {
				http.SetCookie(w, p.cookie("flash", url.QueryEscape(pg.flash), 60))
			}
			http.Redirect(w, r, pg.redirect, http.StatusSeeOther)
			return
		}
		p.render(w, r, pg)
	})
}

// partHeader marks the requests with which app.js fetches a part of a page.
const partHeader = "X-Nsqadmin-Part"

func formError(err error) error {
	if tooBig := (*http.MaxBytesError)(nil); errors.As(err, &tooBig) {
		return httpapi.NewError(http.StatusRequestEntityTooLarge, "BODY_TOO_BIG")
	}
	return httpapi.NewError(http.StatusBadRequest, "INVALID_REQUEST")
}

func (p *Pages) cookie(name, value string, maxAge int) *http.Cookie {
	return &http.Cookie{Name: name, Value: value, Path: cmp.Or(p.base, "/"), MaxAge: maxAge, SameSite: http.SameSiteLaxMode}
}

func (p *Pages) render(w http.ResponseWriter, r *http.Request, pg *page) {
	v := p.src.View()
	user, role := auth.UserOf(r)
	f := &frame{
		page: pg, Base: p.base, Version: p.cfg.Version, User: user, Path: r.URL.Path, Assets: assetVersion(),
		Role: role, Operator: role >= auth.Operator, Admin: role >= auth.Admin,
		Verdict: p.src.Verdict(v), At: v.At, Now: p.now(), Query: r.URL.Query(),
	}

	if denial := auth.HostDenial(r); denial != nil {
		f.Restricted = denial.Error()
	}
	if user == "" && p.cfg.LoginEnabled {
		f.LogIn = p.base + "/login?" + url.Values{"back": {r.URL.RequestURI()}}.Encode()
	}
	if user != "" && p.cfg.LoginEnabled && r.Header.Get("Authorization") != "" {
		f.LogOut = p.base + "/logout"
	}
	if c, err := r.Cookie("theme"); err == nil && (c.Value == "dark" || c.Value == "light") {
		f.Theme = c.Value
	}
	if c, err := r.Cookie("flash"); err == nil && c.Value != "" && r.Header.Get(partHeader) == "" {
		f.Flash, _ = url.QueryUnescape(c.Value)
		http.SetCookie(w, p.cookie("flash", "", -1))
	}
	if pg.JSON != "" {
		f.Curl = "curl -s " + escape.Shell(origin(r)+p.base+pg.JSON)
	}

	var b bytes.Buffer
	if err := templates()[pg.Template].ExecuteTemplate(&b, "layout", p.with(f)); err != nil {
		// Only a mistake in a template leads here; the router logs it and answers 500.
		panic(fmt.Errorf("page %s: %w", pg.Template, err))
	}

	h := w.Header()
	h.Set("Content-Type", "text/html; charset=utf-8")
	h.Set("Cache-Control", "no-store")
	if pg.Again > 0 {
		h.Set("Refresh", strconv.Itoa(int(pg.Again.Seconds()))) // for browsers
		h.Set("Retry-After", h.Get("Refresh"))
	}
	if pg.Status != 0 {
		w.WriteHeader(pg.Status)
	}
	w.Write(b.Bytes()) // an error means that the client has gone
}

// origin returns the scheme and host that the browser used, for commands that the user can
// copy.
func origin(r *http.Request) string {
	scheme := "http"
	if r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" {
		scheme = "https"
	}
	return scheme + "://" + r.Host
}

// scope is the root value of the templates: the frame, with link helpers that add the base
// path.
type scope struct {
	*frame
	base string
}

func (p *Pages) with(f *frame) scope { return scope{f, p.base} }

// Link returns the path of a page from its elements: Link("topics", "a#ephemeral").
func (s scope) Link(elements ...string) string { return s.base + link(elements...) }

// LinkTo is Link for elements in a slice.
func (s scope) LinkTo(elements []string) string { return s.base + link(elements...) }

// Keep returns the query string of this page with the given name-value pairs changed. An empty
// value removes the parameter.
func (s scope) Keep(pairs ...any) string { return "?" + changeQuery(s.Query, pairs...).Encode() }

// link returns the path of a page below the base path.
func link(elements ...string) string {
	var b strings.Builder
	for _, e := range elements {
		b.WriteByte('/')
		b.WriteString(url.PathEscape(e))
	}
	if b.Len() == 0 {
		return "/"
	}
	return b.String()
}

// Ago formats the time elapsed since a Unix time in seconds, with the absolute time as a
// tooltip.
func (s scope) Ago(unix int64) template.HTML {
	t := time.Unix(unix, 0).UTC()
	return template.HTML(`<span title="` + t.Format("2006-01-02 15:04:05") + ` UTC">` + format.Span(max(0, s.Now.Sub(t))) + `</span>`)
}

// maxProblemsListed limits the problems that are listed on the overview, and on the page of their subject.
const maxProblemsListed = 8

// Here returns the most severe problems, and Unlisted the number of remaining ones.
func (p *page) Here() []backend.Problem { return p.Problems[:min(len(p.Problems), maxProblemsListed)] }
func (p *page) Unlisted() int           { return max(0, len(p.Problems)-maxProblemsListed) }

// changeQuery returns a copy of q without "confirm" and with the given name-value pairs changed. An
// empty value removes the parameter.
func changeQuery(q url.Values, pairs ...any) url.Values {
	out := make(url.Values, len(q))
	for k, v := range q {
		if k != "confirm" {
			out[k] = v
		}
	}
	for i := 0; i+1 < len(pairs); i += 2 {
		if value := fmt.Sprint(pairs[i+1]); value == "" {
			out.Del(fmt.Sprint(pairs[i]))
		} else {
			out.Set(fmt.Sprint(pairs[i]), value)
		}
	}
	return out
}

func (p *Pages) setTheme(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 4096)
	theme := r.FormValue("theme")
	if theme != "dark" && theme != "light" {
		theme = ""
	}
	http.SetCookie(w, p.cookie("theme", theme, 365*24*3600))
	http.Redirect(w, r, LocalRedirect(p.base, r.FormValue("back")), http.StatusSeeOther)
}

// LocalRedirect turns the requested redirect target wanted into a path below base, so that a
// request cannot redirect to another site.
func LocalRedirect(base, wanted string) string {
	return base + "/" + strings.TrimLeft(strings.TrimPrefix(wanted, base), "/\\")
}
