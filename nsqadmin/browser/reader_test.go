package browser

import (
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/html"
	"golang.org/x/net/html/atom"
)

// A reader is a browser without JavaScript.
type reader struct {
	t      *testing.T
	base   *url.URL
	http   *http.Client
	header http.Header // added to each request; a nil value removes the header
}

func newReader(t *testing.T, base string) *reader {
	t.Helper()
	at, err := url.Parse(base)
	if err != nil {
		t.Fatal(err)
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &reader{t: t, base: at, http: &http.Client{Jar: jar, Timeout: waitTimeout}}
}

// A response is a page that a reader has loaded.
type response struct {
	status int
	at     *url.URL // after redirects
	kind   string   // media type
	policy string   // Content-Security-Policy
	text   string
	doc    *html.Node
}

func (r *reader) get(target string) *response {
	r.t.Helper()
	to := parseURL(r.t, target)
	if !to.IsAbs() {
		to = parseURL(r.t, r.base.String()+target)
	}
	req, err := http.NewRequest(http.MethodGet, to.String(), nil)
	if err != nil {
		r.t.Fatal(err)
	}
	return r.send(req)
}

func (r *reader) send(req *http.Request) *response {
	r.t.Helper()
	for name, values := range r.header {
		req.Header.Del(name)
		if len(values) > 0 {
			req.Header[name] = values
		}
	}
	return r.response(r.http.Do(req))
}

func (r *reader) response(resp *http.Response, err error) *response {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		r.t.Fatal(err)
	}
	s := &response{status: resp.StatusCode, at: resp.Request.URL, text: string(body)}
	s.kind, _, _ = strings.Cut(resp.Header.Get("Content-Type"), ";")
	s.policy = resp.Header.Get("Content-Security-Policy")
	if s.kind == "text/html" {
		if s.doc, err = html.ParseWithOptions(strings.NewReader(s.text), html.ParseOptionEnableScripting(false)); err != nil {
			r.t.Fatal(err)
		}
	}
	return s
}

func parseURL(t *testing.T, target string) *url.URL {
	t.Helper()
	u, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	return u
}

func attr(n *html.Node, key string) string {
	for _, a := range n.Attr {
		if a.Key == key {
			return a.Val
		}
	}
	return ""
}

func has(n *html.Node, key string) bool {
	return slices.ContainsFunc(n.Attr, func(a html.Attribute) bool { return a.Key == key })
}

// all returns the elements of a kind below n.
func all(n *html.Node, kinds ...atom.Atom) (out []*html.Node) {
	for d := range n.Descendants() {
		if d.Type == html.ElementNode && slices.Contains(kinds, d.DataAtom) {
			out = append(out, d)
		}
	}
	return out
}

// words returns the text of n with single spaces.
func words(n *html.Node) string {
	var b strings.Builder
	for d := range n.Descendants() {
		if d.Type == html.TextNode && d.Parent.DataAtom != atom.Script && d.Parent.DataAtom != atom.Style {
			b.WriteString(d.Data + " ")
		}
	}
	return strings.Join(strings.Fields(b.String()), " ")
}

// links returns the targets of the page's links and assets on the same host.
func (s *response) links() (out []*url.URL) {
	for _, n := range all(s.doc, atom.A, atom.Link, atom.Script, atom.Img) {
		to := attr(n, "href")
		if to == "" {
			to = attr(n, "src")
		}
		u, err := s.at.Parse(to)
		if to == "" || err != nil || u.Host != s.at.Host || u.Scheme == "data" {
			continue
		}
		u.Fragment = ""
		out = append(out, u)
	}
	return out
}

// A form is an HTML form with its field values.
type form struct {
	*html.Node
	method string
	action *url.URL
	fields url.Values // the current values, without those of buttons
}

func (s *response) forms() (out []form) {
	for _, n := range all(s.doc, atom.Form) {
		f := form{Node: n, method: strings.ToUpper(attr(n, "method")), fields: url.Values{}}
		f.action, _ = s.at.Parse(attr(n, "action"))
		for _, in := range all(n, atom.Input, atom.Textarea, atom.Select) {
			kind := attr(in, "type")
			if attr(in, "name") == "" || kind == "submit" || ((kind == "checkbox" || kind == "radio") && !has(in, "checked")) {
				continue
			}
			value := attr(in, "value")
			switch in.DataAtom {
			case atom.Textarea:
				value = words(in)
			case atom.Select:
				for i, o := range all(in, atom.Option) {
					if i == 0 || has(o, "selected") {
						value = attr(o, "value")
					}
				}
			}
			f.fields.Add(attr(in, "name"), value)
		}
		out = append(out, f)
	}
	return out
}

// form returns the form that the button with this label submits, including the button's value.
func (s *response) form(t *testing.T, button string) form {
	t.Helper()
	var labels []string
	for _, f := range s.forms() {
		for _, b := range all(f.Node, atom.Button, atom.Input) {
			label := words(b)
			if b.DataAtom == atom.Input {
				if attr(b, "type") != "submit" {
					continue
				}
				label = attr(b, "value")
			}
			labels = append(labels, label)
			if label == button {
				if name := attr(b, "name"); name != "" {
					f.fields.Add(name, attr(b, "value"))
				}
				return f
			}
		}
	}
	t.Fatalf("no button %q on %s, only %q", button, s.at, labels)
	return form{}
}

// follow loads the target of the link with this label.
func (r *reader) follow(s *response, label string) *response {
	r.t.Helper()
	for _, n := range all(s.doc, atom.A) {
		if words(n) == label {
			to, err := s.at.Parse(attr(n, "href"))
			if err != nil {
				r.t.Fatal(err)
			}
			return r.get(to.String())
		}
	}
	r.t.Fatalf("no link %q on %s", label, s.at)
	return nil
}

// submit sends f, after setting the name-value pairs in filled.
func (r *reader) submit(f form, filled ...string) *response {
	r.t.Helper()
	for i := 0; i+1 < len(filled); i += 2 {
		f.fields.Set(filled[i], filled[i+1])
	}
	if f.method != http.MethodPost {
		u := *f.action
		u.RawQuery = f.fields.Encode()
		return r.get(u.String())
	}
	req, err := http.NewRequest(http.MethodPost, f.action.String(), strings.NewReader(f.fields.Encode()))
	if err != nil {
		r.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Sec-Fetch-Site", "same-origin") // as a browser does
	req.Header.Set("Origin", r.base.Scheme+"://"+r.base.Host)
	return r.send(req)
}

// until reloads a page until ok accepts it.
func (r *reader) until(target, what string, ok func(*response) bool) *response {
	r.t.Helper()
	for end := time.Now().Add(waitTimeout); ; time.Sleep(4 * pollInterval) {
		s := r.get(target)
		if ok(s) {
			return s
		}
		if time.Now().After(end) {
			r.t.Fatalf("timed out after %v waiting until %s %s:\n%s", waitTimeout, target, what, words(s.doc))
		}
	}
}

// sees waits until a page contains text.
func (r *reader) sees(target, text string) *response {
	r.t.Helper()
	return r.until(target, "shows "+text, func(s *response) bool { return strings.Contains(words(s.doc), text) })
}

// validate checks the HTML, the content security policy and the basic accessibility of a page.
func (s *response) validate(t *testing.T) {
	t.Helper()
	for _, f := range illFormed(s.text) {
		t.Errorf("%s: %s", s.at, f)
	}
	if !strings.HasPrefix(s.policy, "default-src 'none';") || strings.Contains(s.policy, "unsafe") || !strings.Contains(s.policy, "frame-ancestors 'none'") {
		t.Errorf("%s: content security policy is %q, want one that denies by default and forbids frames", s.at, s.policy)
	}
	titles, heads, mains := titlesOf(s.doc), all(s.doc, atom.H1), all(s.doc, atom.Main)
	if len(titles) != 1 || words(titles[0]) == "" || len(heads) != 1 || words(heads[0]) == "" || len(mains) != 1 {
		t.Errorf("%s has %d titles, %d h1 headings and %d main elements, want one of each", s.at, len(titles), len(heads), len(mains))
	}
	if roots := all(s.doc, atom.Html); attr(roots[0], "lang") == "" {
		t.Errorf("%s does not declare its language", s.at)
	}
	for _, n := range all(s.doc, atom.Input, atom.Select, atom.Textarea) {
		if kind := attr(n, "type"); kind != "hidden" && kind != "submit" && !s.labelled(n) {
			t.Errorf("%s: the field %s has no label", s.at, attr(n, "name"))
		}
	}
	for _, n := range all(s.doc, atom.A, atom.Button) {
		if words(n) == "" && attr(n, "aria-label") == "" && attr(n, "title") == "" {
			t.Errorf("%s: a %s element has no label (%s)", s.at, n.Data, attr(n, "href"))
		}
	}
	for _, n := range all(s.doc, atom.Img) {
		if !has(n, "alt") {
			t.Errorf("%s: the image %s has no alt attribute", s.at, attr(n, "src"))
		}
	}
	for _, f := range s.forms() {
		if f.action == nil || f.action.Host != s.at.Host {
			t.Errorf("%s: a form is submitted to %v, want the same host", s.at, f.action)
		}
	}
}

// titlesOf returns the title elements of a page, without those of SVG images.
func titlesOf(doc *html.Node) []*html.Node {
	return slices.DeleteFunc(all(doc, atom.Title), func(n *html.Node) bool {
		return n.Parent == nil || n.Parent.DataAtom != atom.Head || n.Namespace != ""
	})
}

// labelled reports whether a field has an accessible name.
func (s *response) labelled(n *html.Node) bool {
	if attr(n, "aria-label") != "" || attr(n, "aria-labelledby") != "" || attr(n, "title") != "" {
		return true
	}
	for p := n.Parent; p != nil; p = p.Parent {
		if p.DataAtom == atom.Label {
			return true
		}
	}
	id := attr(n, "id")
	return id != "" && slices.ContainsFunc(all(s.doc, atom.Label), func(l *html.Node) bool { return attr(l, "for") == id })
}

// visits returns the key under which crawl counts a link. URLs that differ only in their query values
// have the same key.
func visits(u *url.URL) string {
	keys := make([]string, 0, len(u.Query()))
	for k := range u.Query() {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return u.Path + "?" + strings.Join(keys, "&")
}

// crawl calls check for each page that is reachable from "/", and returns the number of pages. It
// visits only a few of the URLs that differ only in their query values.
func (r *reader) crawl(check func(from string, s *response)) (visited int) {
	const alike, most = 4, 600
	seen, counts := make(map[string]bool), make(map[string]int)
	type way struct{ from, to string }
	queue := []way{{"nowhere", r.base.String() + "/"}}
	for len(queue) > 0 && visited < most {
		next := queue[0]
		queue = queue[1:]
		s := r.get(next.to)
		visited++
		check(next.from, s)
		if s.doc == nil {
			continue
		}
		for _, u := range s.links() {
			to := u.String()
			if key := visits(u); !seen[to] && counts[key] < alike {
				seen[to] = true
				counts[key]++
				queue = append(queue, way{s.at.RequestURI(), to})
			}
		}
	}
	return visited
}

// expectPage validates a page and checks its status and text.
func expectPage(t *testing.T, s *response, status int, text string) {
	t.Helper()
	if s.doc == nil {
		t.Fatalf("%s: %d %s, want an HTML page: %.300s", s.at, s.status, s.kind, s.text)
	}
	s.validate(t)
	if s.status != status || !strings.Contains(words(s.doc), text) {
		t.Errorf("%s: %d, want %d and %q: %s", s.at, s.status, status, text, words(s.doc))
	}
}
