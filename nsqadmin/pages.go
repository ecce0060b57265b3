package nsqadmin

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"html/template"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-chi/chi/v5"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/series"
)

// A source provides the data of pages and performs the actions of their forms. pageSource
// implements it.
type source interface {
	healthSource
	view() *clusterinfo.View
	firstView(ctx context.Context) *clusterinfo.View // like view, but waits for the first poll or for ctx to end
	series(k series.Key, m series.Metric, span time.Duration) []series.Point
	nodeRates(address string) (f series.Rates, ok bool)
	clients(ctx context.Context, topic, channel, node string) (stats map[string]*clusterinfo.NodeStats, missing []string)
	identity(r *http.Request) (user string, role auth.Role)
	execute(r *http.Request, a action) ([]clusterinfo.Result, error)
	currentPolicies(ctx context.Context, v *clusterinfo.View) *policy.Document
	peek(r *http.Request, topic string, count int, wait time.Duration) ([]*peekedMessage, error)
	queuedSource
	config() *pageConfig
}

// A pageSource is the source of a running nsqadmin.
type pageSource struct {
	*monitor
	*recorder
	*executor
	*messageReader
	*clientLists
	settings *pageConfig
}

func (pageSource) identity(r *http.Request) (string, auth.Role) { return auth.UserOf(r) }
func (s pageSource) config() *pageConfig                        { return s.settings }

//go:embed assets templates
var embedded embed.FS

// pages are the handlers of all pages.
type pages struct {
	src      source
	verdicts *verdictCache
	base     string // "" or "/admin"
	now      func() time.Time
}

// maxForm bounds the body of a form; the longest is a message to publish.
const maxForm = 1 << 20

// routes adds the pages and assets. Pages are served on GET and their forms on POST. Forms
// respond with a redirect or a page, so they work without JavaScript.
func (p *pages) routes(mux chi.Router) {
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
	both("/policies", p.policies, p.policiesAct)
	get("/nodes", p.nodes)
	both("/nodes/{node}", p.node, p.nodeAct)
	both("/cluster", p.cluster, p.clusterAct)
	both("/lookup", p.lookup, p.lookupAct)
	both("/waiting", p.queued, p.queuedAct)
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
	Problems []problem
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
	Role                                          auth.Role
	LogIn, LogOut                                 string // link targets; "": not offered
	Verdict                                       *verdict
	At, Now                                       time.Time
	Query                                         url.Values
}

// page adapts h to an http.Handler that parses forms and renders the result.
func (p *pages) page(h pageHandler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			r.Body = http.MaxBytesReader(w, r.Body, maxForm)
			if err := r.ParseForm(); err != nil {
				p.render(w, r, p.failure(r, formError(err)))
				return
			}
		}
		pg, err := h(w, r)
		if err == errSent {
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

func (p *pages) cookie(name, value string, maxAge int) *http.Cookie {
	return &http.Cookie{Name: name, Value: value, Path: cmp.Or(p.base, "/"), MaxAge: maxAge, SameSite: http.SameSiteLaxMode}
}

func (p *pages) render(w http.ResponseWriter, r *http.Request, pg *page) {
	v := p.src.view()
	user, role := p.src.identity(r)
	f := &frame{
		page: pg, Base: p.base, Version: p.src.config().version, User: user, Path: r.URL.Path, Assets: assetVersion,
		Role: role, Operator: role >= auth.Operator, Admin: role >= auth.Admin,
		Verdict: p.verdicts.evaluate(p.src, v), At: v.At, Now: p.now(), Query: r.URL.Query(),
	}
	if user == "" && p.src.config().loginEnabled {
		f.LogIn = p.base + "/login?" + url.Values{"back": {r.URL.RequestURI()}}.Encode()
	}
	if user != "" && p.src.config().loginEnabled && r.Header.Get("Authorization") != "" {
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
		f.Curl = "curl -s " + format.ShellQuote(origin(r)+p.base+pg.JSON)
	}
	var b bytes.Buffer
	if err := templates[pg.Template].ExecuteTemplate(&b, "layout", p.with(f)); err != nil {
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

func (p *pages) with(f *frame) scope { return scope{f, p.base} }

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

// maxProblemsListed limits the problems that are listed on the page of their subject.
const maxProblemsListed = 8

// Here returns the most severe problems, and Unlisted the number of remaining ones.
func (p *page) Here() []problem { return p.Problems[:min(len(p.Problems), maxProblemsListed)] }
func (p *page) Unlisted() int   { return max(0, len(p.Problems)-maxProblemsListed) }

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

func (p *pages) setTheme(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 4096)
	theme := r.FormValue("theme")
	if theme != "dark" && theme != "light" {
		theme = ""
	}
	http.SetCookie(w, p.cookie("theme", theme, 365*24*3600))
	http.Redirect(w, r, localRedirect(p.base, r.FormValue("back")), http.StatusSeeOther)
}

var (
	templates    = parse()
	assetBody    = minifyAssets()
	assetVersion = hashAssets()
)

// parse returns a template for each page, combined with the layout.
func parse() map[string]*template.Template {
	layout := template.Must(template.New("").Funcs(functions).ParseFS(embedded, "templates/layout.html", "templates/parts.html"))
	files, err := fs.Glob(embedded, "templates/*.html")
	if err != nil {
		panic(err)
	}
	out := map[string]*template.Template{}
	for _, file := range files {
		name := strings.TrimSuffix(path.Base(file), ".html")
		if name != "layout" && name != "parts" {
			out[name] = template.Must(template.Must(layout.Clone()).ParseFS(embedded, file))
		}
	}
	return out
}

// assets maps the files that browsers load to their content types.
var assets = map[string]string{
	"app.css":  "text/css; charset=utf-8",
	"app.js":   "text/javascript; charset=utf-8",
	"icon.svg": "image/svg+xml",
}

// commentsAndIndent matches the comments and indentation of the script and the stylesheet. In
// those files, two slashes surrounded by spaces always start a comment.
var commentsAndIndent = regexp.MustCompile(`(?m)(^|[ \t]+)// .*$|/\*[^*]*\*/|^\s+`)

// cssSpaces removes insignificant spaces from a stylesheet.
var cssSpaces = strings.NewReplacer(" { ", "{", " }", "}", "; ", ";", ": ", ":", ", ", ",")

// minifyAssets returns the minified assets, keyed by name.
func minifyAssets() map[string][]byte {
	bodies := make(map[string][]byte)
	for name := range assets {
		body, err := embedded.ReadFile("assets/" + name)
		if err != nil {
			panic(err)
		}
		body = commentsAndIndent.ReplaceAll(body, nil)
		if path.Ext(name) == ".css" {
			body = []byte(cssSpaces.Replace(string(body)))
		}
		bodies[name] = body
	}
	return bodies
}

func hashAssets() string {
	h := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(assetBody)) {
		h.Write(assetBody[name])
	}
	return hex.EncodeToString(h.Sum(nil)[:6])
}

// asset serves one of assets. Asset URLs include the content version in their query, so a
// response for the current version may be cached forever. Assets from --dev-static-dir can
// change and are always revalidated.
func (p *pages) asset(w http.ResponseWriter, r *http.Request, name string) {
	kind, ok := assets[name]
	if !ok {
		http.NotFound(w, r)
		return
	}
	dir, body := p.src.config().staticDir, assetBody[name]
	if dir != "" {
		var err error
		if body, err = os.ReadFile(filepath.Join(dir, name)); err != nil {
			http.NotFound(w, r)
			return
		}
	}
	h := w.Header()
	h.Set("Content-Type", kind)
	h.Set("Cache-Control", "no-cache")
	if dir == "" && r.URL.Query().Get("v") == assetVersion {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	w.Write(body) // an error means that the client has gone
}

// functions are the functions available to templates.
var functions = template.FuncMap{
	"int":      formatInteger,
	"num":      number,
	"rate":     format.Rate,
	"signed":   format.SignedRate,
	"size":     formatSize,
	"span":     format.Span,
	"latency":  format.Latency,
	"quantile": format.Quantile,
	"unit":     withUnit,
	"count":    formatCount,
	"list":     format.List,
	"when":     when,
	"day":      func(t time.Time) string { return t.UTC().Format("Monday 2 January 15:04 UTC") },
	"ms":       func(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond },
	"micro":    func(us uint64) time.Duration { return time.Duration(us) * time.Microsecond },
	"msfloat":  func(ms float64) string { return format.Latency(ms * 1e6) },
	"hash":     func(h string) string { return h[:min(len(h), 8)] },
	"args":     func(values ...any) []any { return values },
	"icon":     icon,
	"address":  address,
	"old":      staleStatsNotes,
	"cut":      cutText,
	"code":     withCode,
	"check":    checkStatus,
	"oldest":   oldestAge,
	"bytes":    backlogSize,
	"settings": policySettings,
}

// address formats host:port so that a line break can occur before the port but not within it.
func address(text string) template.HTML {
	host, port := text, ""
	if i := strings.LastIndexByte(text, ':'); i >= 0 {
		host, port = text[:i], text[i:]
	}
	return template.HTML(template.HTMLEscapeString(host) + `<wbr><span class="port">` + template.HTMLEscapeString(port) + `</span>`)
}

// icon refers to a symbol of the layout.
func icon(name any) template.HTML {
	return template.HTML(`<svg class="i" aria-hidden="true"><use href="#i-` + template.HTMLEscapeString(fmt.Sprint(name)) + `"/></svg>`)
}

// withUnit formats a number with its unit in smaller type. An unknown number gets no unit.
func withUnit(number, unit string) template.HTML {
	if number == format.Unknown || unit == "" {
		return template.HTML(template.HTMLEscapeString(number))
	}
	return template.HTML(template.HTMLEscapeString(number) + "<small>" + template.HTMLEscapeString(unit) + "</small>")
}

func toInt64(v any) int64 {
	switch n := v.(type) {
	case int:
		return int64(n)
	case int32:
		return int64(n)
	case int64:
		return n
	case uint64:
		return int64(n)
	case uint32:
		return int64(n)
	}
	panic(fmt.Sprintf("%T is no integer", v))
}

func formatInteger(v any) string {
	if n, ok := v.(uint64); ok {
		return format.Integer(n)
	}
	return format.Integer(toInt64(v))
}

func formatSize(v any) string {
	if n, ok := v.(uint64); ok {
		return format.Bytes(n)
	}
	return format.Bytes(toInt64(v))
}

func formatCount(v any, noun string) string { return format.Count(toInt64(v), noun) }

// number formats an integer for a table. It is exact below one million, and otherwise
// abbreviated with the exact value as a tooltip.
func number(v any) template.HTML {
	n := toInt64(v)
	if abs(n) < 1e6 {
		return template.HTML(format.Integer(n))
	}
	return template.HTML(`<span title="` + format.Integer(n) + `">` + format.Short(float64(n)) + `</span>`)
}

// when formats a time of day in UTC. The script converts it to local time.
func when(t time.Time) template.HTML {
	if t.IsZero() {
		return format.Unknown
	}
	u := t.UTC()
	return template.HTML(fmt.Sprintf(`<time datetime="%s" title="%s UTC">%s</time>`,
		u.Format(time.RFC3339Nano), u.Format("2006-01-02 15:04:05"), u.Format("15:04:05")))
}

// cutText truncates external text to n runes, plus an ellipsis.
func cutText(n int, text string) string {
	runes := []rune(text)
	if len(runes) <= n {
		return text
	}
	return string(runes[:n]) + "…"
}
