package browser

import (
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
)

// focusScript returns the name of the focused element. If the focus is not visible, the reason follows
// after ": ". It returns "" if the body or the browser has the focus.
const focusScript = `(() => {
	const e = document.activeElement
	if (!e || e === document.body) return ''
	const name = (e.getAttribute('aria-label') || e.labels?.[0]?.innerText || e.innerText).trim()
	const style = getComputedStyle(e), box = e.getClientRects()[0]
	const top = document.elementFromPoint(box.x + box.width/2, box.y + box.height/2)
	if (style.outlineStyle === 'none' && style.boxShadow === 'none') return name + ': the focus does not show'
	if (!e.contains(top) && !top?.contains(e)) return name + ': the focus is out of sight'
	return name
})()`

// focus returns the name of the focused element, or "" if there is none. It fails the test if the
// focus is not visible.
func (tb *tab) focus() string {
	tb.t.Helper()
	name := eval[string](tb, focusScript)
	if strings.Contains(name, ": the focus ") {
		tb.t.Errorf("%s, at %s", tb.path(), name)
	}
	return name
}

// tabTo presses Tab until the element with that name has the focus.
func (tb *tab) tabTo(name string) {
	tb.t.Helper()
	var passed []string
	for range 100 {
		tb.press(kb.Tab)
		got := tb.focus()
		if got == name {
			return
		}
		passed = append(passed, got)
	}
	tb.t.Fatalf("%s: Tab never reaches %q; it reaches %q", tb.path(), name, passed)
}

// The scenario uses only Tab, Enter, Space and Escape. The user opens a channel that has a problem,
// lists its messages, empties it, and silences the next problem.
func TestProblemIsResolvedWithTheKeyboardOnly(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.open("/")
	tb.see("Channel orders / archive has messages and no consumer.")
	tb.tabTo("Open: Channel orders / archive has messages and no consumer.")
	seen := tb.requestCount(s.base + "/")
	for end := time.Now().Add(waitTimeout); tb.requestCount(s.base+"/") < seen+3 && time.Now().Before(end); {
		time.Sleep(pollInterval)
	}
	if got := tb.focus(); got != "Open: Channel orders / archive has messages and no consumer." {
		t.Errorf("after a refresh %q has the focus, want the same link as before", got)
	}
	tb.press(kb.Enter)
	tb.see("Reporting 2 of 2 nsqds")

	tb.tabTo("Browse queued messages")
	tb.press(kb.Enter)
	tb.see("Queued messages")
	tb.see(`"number": 1`)
	tb.tabTo("archive")
	tb.press(kb.Enter)
	tb.see("Reporting 2 of 2 nsqds")

	tb.tabTo("Empty")
	tb.press(kb.Enter)
	tb.see("Drops 240 messages on 2 nsqds")
	if got := tb.focus(); got != "Cancel" {
		t.Errorf("%q has the focus in a dialog, want Cancel", got)
	}
	tb.press(kb.Escape)
	tb.gone("Drops 240 messages on 2 nsqds")
	if got := tb.focus(); got != "Empty" {
		t.Errorf("after a dialog %q has the focus, want the button that opened it", got)
	}
	tb.press(kb.Enter)
	tb.see("Drops 240 messages on 2 nsqds")
	tb.tabTo("Empty")
	tb.press(" ")
	tb.see("Emptied channel orders / archive on 2 nsqds.")
	s.holds("orders", "archive", func(c channelStats) bool { return c.Depth == 0 })

	node := "Actions on " + s.NSQDs()[0].HTTP
	tb.tabTo(node)
	tb.press(" ")
	tb.see("Pause here")
	tb.press(kb.Escape)
	tb.gone("Pause here")
	if got := tb.focus(); got != node {
		t.Errorf("after a menu %q has the focus, want the button that opened it", got)
	}

	tb.tabTo("Overview")
	tb.press(kb.Enter)
	tb.see("Fastest growing")
	tb.tabTo("Silence: Channel orders / billing has messages and no consumer.")
	tb.press(kb.Enter)
	tb.see("A silence hides a problem from all users")
	tb.tabTo("Silence")
	tb.press(" ")
	tb.see("Silenced 1 problem")
	tb.see("1 silenced problem")
}

func TestKeyboardShortcuts(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.open("/")
	for _, way := range [][2]string{{"t", "/topics"}, {"h", "/channels"}, {"n", "/nodes"}, {"c", "/cluster"}, {"a", "/activity"}, {"o", "/"}} {
		tb.press("g", way[0])
		tb.until("g "+way[0]+" leads to "+way[1], "location.pathname === "+quote(way[1])+" && document.readyState === 'complete'")
	}
	tb.press("?")
	tb.see("next and previous row")
	tb.shot("keys")
	tb.press(kb.Escape)
	tb.gone("next and previous row")

	tb.open("/topics")
	tb.see("orders")
	tb.press("j", "j")
	second := eval[string](tb, "document.activeElement.innerText.trim()")
	if outline := eval[string](tb, "(s => s.outlineStyle + s.boxShadow)(getComputedStyle(document.activeElement))"); outline == "nonenone" {
		t.Error("the focus is not visible")
	}
	tb.shot("keyboard-row")
	tb.press(kb.Enter)
	tb.until("Enter opens the second row", "document.querySelector('h1').innerText.trim() === "+quote(second))

	tb.open("/topics/orders/archive")
	tb.fact("Depth", "240")
	tb.see("Live")
	tb.press(" ")
	tb.see("Frozen")
	s.publish("orders", 500)
	newReader(t, s.base).sees("/topics/orders/archive", "Depth 1,240")
	time.Sleep(3 * time.Second) // a live page would update within a second
	tb.fact("Depth", "240")
	tb.until("the page shows the age of its data", "/^Data from .*, \\d+ s old$/.test(document.querySelector('#age').innerText)")
	tb.shot("frozen")
	tb.press(" ")
	tb.fact("Depth", "1,240")

	// The first Tab reaches the link that skips the menu.
	tb.open("/nodes")
	tb.press(kb.Tab)
	tb.until("the skip link has the focus", "document.activeElement.classList.contains('skip')")
}

func TestTypingOutsideAFieldPerformsNoAction(t *testing.T) {
	_, tb := openFilledStack(t)
	tb.open("/topics/orders/billing")
	tb.see("Live")
	for key := 'a'; key <= 'z'; key++ {
		if key != 'g' { // g starts a navigation shortcut
			tb.press(string(key), strings.ToUpper(string(key)))
		}
	}
	if n := tb.requestCount("POST "); n != 0 {
		t.Errorf("%d POST requests, want 0", n)
	}
}
