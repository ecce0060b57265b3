package browser

import (
	_ "embed"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// auditScript returns one line for each accessibility fault. It checks the WCAG 2.2 AA criteria that
// can be automated, and that the page is not wider than the window.
//
//go:embed audit.js
var auditScript string

// audit fails the test for each finding of auditScript.
func (tb *tab) audit(what string) {
	tb.t.Helper()
	for _, fault := range eval[[]string](tb, auditScript) {
		tb.t.Errorf("%s, %s: %s", tb.path(), what, fault)
	}
}

func TestAuditDetectsAccessibilityFaults(t *testing.T) {
	var body string
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, `<!doctype html><html lang="en"><link rel="icon" href="data:,"><style>.pale { color: #aaa } .dark { color: #333 } .ink { background: #111 }
			.wide { width: 3000px } .box { overflow-x: auto } .far { position: absolute; left: 2000px } .bare { text-decoration: none } .tiny { width: 16px; height: 12px; padding: 0 }</style>`, body)
	}))
	defer srv.Close()
	tb := newTab(t, srv.URL)
	for _, tt := range []struct{ body, want string }{
		{`<main><h1>a</h1><p>well`, ""},
		{`<main><p class="pale">hard to read`, "contrast"},
		{`<main><div class="ink"><p class="dark">hard to read</div>`, "contrast"},
		{`<main><div class="ink"><p class="pale">well</div>`, ""},
		{`<main><div class="wide">x</div>`, "wide in a window"},
		{`<main><div class="box" tabindex="0" aria-label="x" role="region"><div class="wide">x</div></div>`, ""},
		{`<main><div class="box"><div class="wide">x</div></div>`, "nothing that takes the focus"},
		{`<main><div class="box"><div class="wide"><i class="far">x</i></div></div>`, "by i.far"},
		{`<p>x`, "in no part of the page"},
		{`<main><button></button>`, "button has no name"},
		{`<main><input name="a" type="text">`, "input has no name"},
		{`<main><label>a <input name="a" type="text"></label>`, ""},
		{`<main><img src="data:,">`, "img has no name"},
		{`<main><img src="data:," alt="">`, ""},
		{`<main><p aria-label="42">x`, "not read out"},
		{`<main><a href="/a">Open</a><br><br><a href="/b">Open</a>`, "called Open, like a link to another place"},
		{`<main><a href="/a">Open</a><br><br><a href="/b" aria-label="Open b">Open</a>`, ""},
		{`<main><h1>a</h1><h3>b</h3>`, "skips a level"},
		{`<main><i id="a"></i><i id="a"></i>`, "id of another"},
		{`<main><button aria-describedby="a">x</button>`, "refers with aria-describedby to a"},
		{`<main><table aria-label="t"><tr><td>a<td>b</table>`, "no headings"},
		{`<main><table aria-label="t"><tr><th><th>b</table>`, "empty heading"},
		{`<main><table aria-label="t"><tr><th>a<th>b</table>`, ""},
		{`<main><table><tr><th>a<th>b</table>`, "table has no name"},
		{`<main><p>see <a class="bare" href="/a">this</a> page`, "by its colour only"},
		{`<main><p>see <a href="/a">this</a> page`, ""},
		{`<main><button class="tiny" aria-label="a"></button><button class="tiny" aria-label="b"></button>`, "target of 16 × 12 px"},
	} {
		body = tt.body
		tb.open("/")
		if got := strings.Join(eval[[]string](tb, auditScript), "; "); (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.body, got, tt.want)
		}
	}
}
