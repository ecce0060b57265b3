package browser

import (
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"
)

func TestMessagesArePagedFilteredAndMoved(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	s.channel("orders/billing")
	s.publish("orders", 30)
	body := strings.Repeat("€", 20_000) // nsqd's preview ends inside a character
	s.post(s.NSQDs()[1], "/pub?topic=orders&defer=3600000", body)
	tb := newTab(t, s.base)
	const list = "/waiting?topic=orders&channel=billing"
	tb.open("/topics") // the channel's page has status 503 until nsqadmin has polled the nsqds
	tb.see("orders")
	tb.open("/topics/orders/billing")
	tb.see("Reporting 2 of 2 nsqds")

	tb.open(list)
	seen := make(map[string]bool)
	for _, button := range []string{"Next page", "Next page", ""} {
		tb.until("the page is loaded", "document.readyState === 'complete'")
		keys := eval[[]string](tb, `[...document.querySelectorAll('input[name=message]')].map(e => e.value)`)
		for _, key := range keys {
			seen[key] = true
		}
		if button != "" {
			tb.button(button)
			tb.until("the next page is shown", "document.querySelector('input[name=message]')?.value !== "+quote(keys[0]))
		}
	}
	tb.see("11 messages on this page. This is the last page.")
	if len(seen) != 61 {
		t.Errorf("the pages list %d distinct messages, want 61", len(seen))
	}
	tb.sweep("messages", []string{list, list + "&state=deferred"}, "light", "dark")

	tb.see("1 message on this page.")
	tb.see("€€€")
	tb.see("The download has the whole body.")
	const download = `(() => {
		const r = new XMLHttpRequest()
		r.open('GET', document.querySelector('.message a.btn').href, false)
		r.send()
		return r.responseText
	})()`
	if got := eval[string](tb, download); got != body {
		t.Errorf("downloaded %d bytes, want %d", len(got), len(body))
	}

	tb.click("[data-all]")
	tb.see("1 selected:")
	tb.fill("input[name=to]", "failed")
	tb.press(kb.Enter)
	tb.see("Topic failed does not exist and will be created.")
	tb.audit("confirmation of a move")
	tb.shot("messages-move")
	tb.button("Create topic and move")
	tb.see("to topic failed on 1 nsqd")
	tb.see("No message matches the filter.")
	tb.open("/waiting?topic=failed")
	tb.see("€€€")
}
