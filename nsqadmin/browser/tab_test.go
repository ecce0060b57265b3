package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

const (
	// waitTimeout limits each wait for a page. It is long enough for a busy machine, and is not a
	// performance requirement.
	waitTimeout  = 30 * time.Second
	pollInterval = 50 * time.Millisecond

	// networkChanged aborts the browser's requests, even to loopback, when a network interface is added or
	// removed, as Docker and other tests do. The page then repeats its request.
	networkChanged = "net::ERR_NETWORK_CHANGED"
)

// A tab is a browser window with its own cookies and storage. Any browser error fails the test at its
// end: console errors and warnings, exceptions, failed requests, and violations of the content
// security policy.
type tab struct {
	t    *testing.T
	ctx  context.Context
	base string

	mu       sync.Mutex
	errors   []string
	expected []string
	requests []string // method and URL
}

// newTab opens a tab whose paths are relative to base.
func newTab(t *testing.T, base string) *tab {
	t.Helper()
	needBrowser(t)
	ctx, cancel := chromedp.NewContext(chromium, chromedp.WithNewBrowserContext())
	tb := &tab{t: t, ctx: ctx, base: base, expected: []string{networkChanged}}
	t.Cleanup(func() {
		cancel()
		tb.reportErrors()
	})
	tb.do(chromedp.EmulateViewport(1280, 900))
	if err := chromedp.Listen(ctx, tb.record); err != nil {
		t.Fatal(err)
	}
	return tb
}

// openFilledStack returns a filled stack and a tab for it.
func openFilledStack(t *testing.T) (*stack, *tab) {
	t.Helper()
	needBrowser(t)
	s := newStack(t)
	s.fill()
	return s, newTab(t, s.base)
}

// record receives the tab's events. Each arrives before the response to the test's next command.
func (tb *tab) record(event any) {
	switch e := event.(type) {
	case *network.EventRequestWillBeSent:
		tb.mu.Lock()
		defer tb.mu.Unlock()
		tb.requests = append(tb.requests, e.Request.Method+" "+e.Request.URL)
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError || e.Entry.Level == log.EntryLevelWarning {
			tb.addError(fmt.Sprintf("%s: %s (%s)", e.Entry.Source, e.Entry.Text, e.Entry.URL))
		}
	case *runtime.EventExceptionThrown:
		text := e.ExceptionDetails.Text
		if x := e.ExceptionDetails.Exception; x != nil {
			text += " " + x.Description
		}
		tb.addError("exception: " + text)
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError || e.Type == runtime.ConsoleAPICalledTypeWarning || e.Type == runtime.ConsoleAPICalledTypeAssert {
			var words []string
			for _, arg := range e.Args {
				words = append(words, string(arg.Value)+arg.Description)
			}
			tb.addError("console: " + strings.Join(words, " "))
		}
	}
}

func (tb *tab) addError(text string) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	tb.errors = append(tb.errors, text)
}

// expect allows browser errors that contain text.
func (tb *tab) expect(text string) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	tb.expected = append(tb.expected, text)
}

// reportErrors fails the test for each unexpected browser error.
func (tb *tab) reportErrors() {
	tb.mu.Lock()
	defer tb.mu.Unlock()
next:
	for _, c := range tb.errors {
		for _, e := range tb.expected {
			if strings.Contains(c, e) {
				continue next
			}
		}
		tb.t.Errorf("browser error: %s", c)
	}
}

// requestCount returns the number of requests whose method and URL contain text.
func (tb *tab) requestCount(text string) (n int) {
	tb.mu.Lock()
	defer tb.mu.Unlock()
	for _, r := range tb.requests {
		if strings.Contains(r, text) {
			n++
		}
	}
	return n
}

// do runs actions within waitTimeout.
func (tb *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	tb.t.Helper()
	if chromedp.FromContext(tb.ctx).Target == nil {
		// The context of the first call determines the tab's lifetime.
		if err := chromedp.Do(tb.ctx); err != nil {
			tb.t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(tb.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, actions...); err != nil {
		tb.shot("failed-" + strings.ReplaceAll(tb.t.Name(), "/", "-"))
		tb.t.Fatalf("at %s: %v", tb.path(), err)
	}
}

// open navigates to path and returns the load time.
func (tb *tab) open(path string) time.Duration {
	tb.t.Helper()
	begun := time.Now()
	tb.do(chromedp.Func(func(ctx context.Context, target *chromedp.Target) (err error) {
		for range 5 {
			if _, err = chromedp.Navigate(tb.base+path)(ctx, target); err == nil || !strings.Contains(err.Error(), networkChanged) {
				break
			}
		}
		return err
	}))
	return time.Since(begun)
}

// path returns the tab's current path.
func (tb *tab) path() string {
	where, _ := chromedp.Run(tb.ctx, chromedp.Location())
	return strings.TrimPrefix(where, tb.base)
}

// eval returns the value of a JavaScript expression in the page.
func eval[T any](tb *tab, expression string) T {
	tb.t.Helper()
	ctx, cancel := context.WithTimeout(tb.ctx, waitTimeout)
	defer cancel()
	value, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		tb.t.Fatalf("at %s: %s: %v", tb.path(), expression, err)
	}
	return value
}

// until waits for a JavaScript expression to be true. It tolerates navigation in the meantime.
func (tb *tab) until(what, expression string) {
	tb.t.Helper()
	ctx, cancel := context.WithTimeout(tb.ctx, waitTimeout)
	defer cancel()
	for {
		yes, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("Boolean("+expression+")"))
		if err == nil && yes {
			return
		}
		select {
		case <-ctx.Done():
			tb.shot("failed-" + strings.ReplaceAll(tb.t.Name(), "/", "-"))
			tb.t.Fatalf("at %s, timed out after %v waiting until %s (%s; %v)\n%s", tb.path(), waitTimeout, what, expression, err, tb.text())
		case <-time.After(pollInterval):
		}
	}
}

// see waits until the page shows text, ignoring line breaks.
func (tb *tab) see(text string) {
	tb.t.Helper()
	tb.until("the page shows "+text, shows+".includes("+quote(text)+")")
}

const shows = `document.body.innerText.replace(/\s+/g, ' ')`

// gone waits until the page does not show text.
func (tb *tab) gone(text string) {
	tb.t.Helper()
	tb.until("the page does not show "+text, "!"+shows+".includes("+quote(text)+")")
}

// fact waits until the labelled value name, such as Depth, is want. The number alone could also match
// a time or an address.
func (tb *tab) fact(name, want string) {
	tb.t.Helper()
	tb.until(name+" is "+want, fmt.Sprintf(`[...document.querySelectorAll('.facts div')].some(f =>
		f.querySelector('dt').textContent.trim() === %s && f.querySelector('dd').textContent.trim() === %s)`, quote(name), quote(want)))
}

// text returns the visible text of the page.
func (tb *tab) text() string {
	text, _ := chromedp.Run(tb.ctx, chromedp.Evaluate[string]("document.body.innerText"))
	return text
}

// click clicks the first element that matches a CSS selector.
func (tb *tab) click(selector string) {
	tb.t.Helper()
	tb.do(chromedp.Click(chromedp.CSS(selector)))
}

// button clicks the button or link with exactly this label, which must be reachable with the mouse. It
// finds and clicks the element in one script, because live updates replace elements.
func (tb *tab) button(words string) {
	tb.t.Helper()
	tb.until("there is a button "+words, fmt.Sprintf(`(() => {
		if (document.readyState !== 'complete') return false
		const dialog = document.querySelector('dialog[open]')
		const e = [...document.querySelectorAll('button, a, summary, input[type=submit]')].find(e =>
			(e.innerText || e.value || '').trim() === %s && e.checkVisibility() && !e.disabled && (!dialog || dialog.contains(e)))
		if (!e) return false
		e.scrollIntoView({block: 'center', behavior: 'instant'})
		const box = e.getBoundingClientRect(), top = document.elementFromPoint(box.x + box.width/2, box.y + box.height/2)
		if (!e.contains(top)) return false
		e.click()
		return true
	})()`, quote(words)))
}

// press waits until the page is loaded and presses keys. They share one timestamp, so the page sees
// them in quick succession even on a slow machine. As with a real keyboard, a key that the page
// handles inserts no text.
func (tb *tab) press(keys ...string) {
	tb.t.Helper()
	tb.until("the page is loaded", "document.readyState === 'complete'")
	at := input.TimeSinceEpoch(float64(time.Now().UnixMilli()) / 1000)
	for _, key := range keys {
		tb.do(chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
			r, _ := utf8.DecodeRuneInString(key)
			events := kb.Encode(r)
			down, up := events[0], events[len(events)-1]
			if char := events[1]; len(events) == 3 {
				down.Type, down.Text, down.UnmodifiedText = input.DispatchKeyEventTypeKeyDown, char.Text, char.UnmodifiedText
			}
			for _, e := range []*input.DispatchKeyEventParams{down, up} {
				e.Timestamp = at
				if _, err := cdp.Call(ctx, t, input.DispatchKeyEvent, *e); err != nil {
					return err
				}
			}
			return nil
		}))
	}
}

// fill replaces the text of the field that matches a CSS selector.
func (tb *tab) fill(selector, text string) {
	tb.t.Helper()
	tb.until("there is a field "+selector, fmt.Sprintf(`(() => {
		const e = document.querySelector(%s)
		if (!e || !e.checkVisibility() || e.disabled) return false
		e.focus()
		e.select()
		return document.activeElement === e
	})()`, quote(selector)))
	tb.do(chromedp.Func(func(ctx context.Context, t *chromedp.Target) error {
		_, err := cdp.Call(ctx, t, input.InsertText, input.InsertTextParams{Text: text})
		return err
	}))
}

// scheme sets the system's preferred colour scheme: dark or light.
func (tb *tab) scheme(prefers string) {
	tb.t.Helper()
	_, err := chromedp.Call(tb.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: prefers}},
	})
	if err != nil {
		tb.t.Fatal(err)
	}
}

// width sets the width of the window.
func (tb *tab) width(pixels int64) {
	tb.t.Helper()
	tb.do(chromedp.EmulateViewport(pixels, 900))
}

// shot saves a screenshot in artefacts/browser.
func (tb *tab) shot(name string) {
	tb.t.Helper()
	ctx, cancel := context.WithTimeout(tb.ctx, waitTimeout)
	defer cancel()
	picture, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	if err == nil {
		err = keep(filepath.Join(root, "artefacts", "browser", name+".png"), picture)
	}
	if err != nil {
		tb.t.Logf("picture %s: %v", name, err)
	}
}

// keep writes a file and creates its directory if necessary.
func keep(path string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o644)
}

// quote returns text as a JavaScript string.
func quote(text string) string {
	quoted, err := json.Marshal(text)
	if err != nil {
		panic(err)
	}
	return string(quoted)
}
