package web

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-chi/chi/v5"
	"golang.org/x/net/html"

	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// A site serves the pages of a fake.
type site struct {
	*fake
	t   *testing.T
	mux http.Handler
	cfg *Config
}

// newSite returns the pages of f below the base path. It discards f's cached verdict, so that the
// pages show earlier changes to f's View. Requests come from f's user.
func newSite(t *testing.T, f *fake, base string) *site {
	f.verdicts = backend.VerdictCache{}
	p := New(f, testConfig(base))
	p.now = func() time.Time { return now }
	mux := chi.NewMux()
	mux.Route("/"+strings.TrimPrefix(base, "/"), p.Routes)
	identified := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mux.ServeHTTP(w, auth.WithIdentity(r, auth.Identity{User: f.user, Role: f.role}))
	})
	return &site{f, t, identified, &p.cfg}
}

// A response is an HTTP response from a site.
type response struct {
	path   string
	status int
	header http.Header
	body   string
}

func (s *site) send(method, path string, form url.Values, cookies ...*http.Cookie) *response {
	s.t.Helper()
	r := httptest.NewRequest(method, "http://admin.example"+s.cfg.BasePath+path, strings.NewReader(form.Encode()))
	if form != nil {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	for _, c := range cookies {
		r.AddCookie(c)
	}
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, r)
	return &response{path, w.Code, w.Header(), w.Body.String()}
}

func (s *site) get(path string) *response {
	s.t.Helper()
	return s.send("GET", path, nil)
}

func (s *site) post(path string, pairs ...string) *response {
	s.t.Helper()
	form := url.Values{}
	for i := 0; i+1 < len(pairs); i += 2 {
		form.Add(pairs[i], pairs[i+1])
	}
	return s.send("POST", path, form)
}

// want checks the status of the response, and that its visible text contains each of texts.
func (r *response) want(t *testing.T, status int, texts ...string) {
	t.Helper()
	if r.status != status {
		t.Errorf("%s: status %d, want %d", r.path, r.status, status)
	}
	words := r.text()
	for _, text := range texts {
		if !strings.Contains(words, text) {
			t.Errorf("%s lacks %q in:\n%s", r.path, text, words)
		}
	}
}

// text returns the text of the page with single spaces.
func (r *response) text() string {
	doc, err := html.Parse(strings.NewReader(r.body))
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	for n := range doc.Descendants() {
		if n.Type == html.TextNode {
			b.WriteString(n.Data)
			if n.NextSibling == nil || n.NextSibling.Data == "progress" {
				b.WriteByte(' ')
			}
		}
	}
	return strings.Join(strings.Fields(b.String()), " ")
}

var voidElements = strings.Fields("area base br col embed hr img input link meta source track wbr")

// htmlFaults returns the defects of a page: misnested elements, inline styles and scripts, duplicate IDs,
// and links that leave the base path.
func htmlFaults(body, base string) (out []string) {
	add := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	var open []string
	ids := map[string]bool{}
	z := html.NewTokenizer(strings.NewReader(body))
	for {
		kind := z.Next()
		if kind == html.ErrorToken {
			if z.Err() != io.EOF {
				add("%v", z.Err())
			}
			break
		}
		token := z.Token()
		if kind == html.EndTagToken {
			if len(open) == 0 || open[len(open)-1] != token.Data {
				add("</%s> closes %v", token.Data, open)
				return out
			}
			open = open[:len(open)-1]
			continue
		}
		if kind != html.StartTagToken && kind != html.SelfClosingTagToken {
			continue
		}
		attrs := map[string]string{}
		for _, a := range token.Attr {
			if _, twice := attrs[a.Key]; twice {
				add("<%s> has %s twice", token.Data, a.Key)
			}
			attrs[a.Key] = a.Val
			switch {
			case a.Key == "style" || strings.HasPrefix(a.Key, "on"):
				add("<%s> has %s", token.Data, a.Key)
			case a.Key == "id" && ids[a.Val]:
				add("two elements have the id %s", a.Val)
			case a.Key == "id":
				ids[a.Val] = true
			case a.Key == "href" || a.Key == "src" || a.Key == "action":
				own := strings.HasPrefix(a.Val, base+"/") || a.Val == base || strings.HasPrefix(a.Val, "?") || strings.HasPrefix(a.Val, "#")
				if !own && a.Val != "https://nsq.io/" {
					add("<%s> leads to %s", token.Data, a.Val)
				}
			}
		}
		if token.Data == "style" || (token.Data == "script" && attrs["src"] == "") {
			add("there is a <%s> in the page", token.Data)
		}
		if kind == html.StartTagToken && !slices.Contains(voidElements, token.Data) {
			open = append(open, token.Data)
		}
	}
	if len(open) > 0 {
		add("not closed: %v", open)
	}
	return out
}

func TestHTMLFaultsAreDetected(t *testing.T) {
	for body, want := range map[string]string{
		`<p><b>x</p>`: "closes", `<p style="x">y</p>`: "has style", `<b onclick="x">y</b>`: "has onclick", `<script>x</script>`: "there is a <script>",
		`<b id="a"></b><b id="a"></b>`: "the id a", `<a href="//evil">x</a>`: "leads to", `<p>`: "not closed", `<a href="/b/topics">x</a><br><path/>`: "",
	} {
		if got := strings.Join(htmlFaults(body, "/b"), "; "); (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
}

// allPaths returns the path of each kind of page, including the pages of the objects in f.
func allPaths(f *fake) []string {
	paths := []string{"/", "/topics", "/topics?q=o&f=paused&sort=-depth&page=2", "/topics?q=/(/", "/channels", "/channels?q=o&f=paused&sort=policy&page=2", "/channels?q=/(/", "/nodes", "/nodes?sort=-depth", "/cluster", "/lookup", "/counter",
		"/policies", "/policies?q=/(/", "/policies?edit=1", "/policies?edit=1&topic=orders&channel=billing",
		"/activity", "/activity?kind=leader&q=n2", "/config", "/nowhere", "/topics/absent", "/topics/orders/absent", "/nodes/absent:1"}
	for _, t := range f.v.Topics[:min(len(f.v.Topics), 8)] {
		p := link("topics", t.Name)
		paths = append(paths, p, p+"?span=24h", p+"?tab=messages", p+"?tab=publishers", p+"?tab=consumers", p+"?tab=settings", p+"?confirm=empty", p+"?confirm=delete")
		for _, c := range t.Channels {
			p := link("topics", t.Name, c.Name)
			paths = append(paths, p, p+"?confirm=empty", p+"?confirm=delete")
		}
		for _, n := range t.Nodes {
			paths = append(paths, p+"?confirm=tombstone&node="+n.Node.Address)
		}
	}
	for _, n := range f.v.Nodes[:min(len(f.v.Nodes), 5)] {
		paths = append(paths, link("nodes", n.Address), link("nodes", n.Address)+"?confirm=drain", link("nodes", n.Address)+"?q=ord")
	}
	if c, _ := f.v.Cluster(); c != nil {
		for _, m := range c.Members {
			paths = append(paths, "/cluster?confirm=transfer&node="+m.ID, "/cluster?confirm=remove&node="+m.ID)
		}
	}
	return append(paths, "/topics?confirm=pause", "/topics?confirm=empty&name=orders", "/topics?confirm=delete&q=o")
}
