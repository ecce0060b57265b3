package browser

import (
	"net/http"
	"strings"
	"testing"
)

func TestPoliciesArePreviewedEditedAndDeleted(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	s.channel("orders/billing")
	s.publish("orders", 30)
	long := strings.Repeat("w", 64)
	r := newReader(t, s.base)
	r.sees("/topics/orders/billing", "Depth 60") // the preview uses nsqadmin's last poll
	r.sees("/policies", "No policy yet.")

	// Without JavaScript.
	preview := r.submit(r.get("/policies?edit=1").form(t, "Preview"), "topic", long, "channel", long, "max_attempts", "9", "dead_letter_topic", "d"+long[1:])
	expectPage(t, preview, http.StatusOK, "go-nsq discards a message after 5 attempts")
	expectPage(t, r.submit(preview.form(t, "Set policy")), http.StatusOK, "Set policy "+long)
	r.sees("/policies", "max-attempts=9")

	tb := newTab(t, s.base)
	tb.open("/topics/orders/billing")
	tb.button("Set a policy")
	tb.fill("input[name=max_depth]", "10")
	tb.fill("input[name=max_age]", "soon")
	eval[string](tb, `document.querySelector('select[name=overflow]').value = 'drop-oldest'`)
	tb.expect("422")
	tb.button("Preview")
	tb.see(`"soon" is not a duration`)
	tb.fill("input[name=max_age]", "7d")
	tb.button("Preview")
	tb.see("The size limit discards about 40 messages from orders/billing.")
	tb.button("Cancel")
	tb.until("the form has kept its input", "document.querySelector('input[name=max_age][type=hidden]') === null && document.querySelector('input[name=max_age]')?.value === '7d'")
	s.holds("orders", "billing", func(c channelStats) bool { return c.Depth == 30 })
	tb.button("Preview")
	tb.see("The size limit discards about 40 messages from orders/billing.")
	tb.until("the page is loaded", "document.readyState === 'complete'")
	tb.audit("preview of a policy")
	tb.shot("policy-preview")
	tb.button("Set policy and discard messages")
	tb.see("Set policy orders/billing.")
	s.holds("orders", "billing", func(c channelStats) bool { return c.Depth == 10 })
	r.sees("/topics/orders/billing", "max-age=168h 0 0 40 0")
	r.sees("/", "40 messages dropped")
	r.sees("/activity", "set policy orders/billing to ")

	const selector = "&topic=orders&channel=billing"
	tb.sweep("policies", []string{"/policies", "/policies?edit=1" + selector, "/policies?confirm=delete" + selector, "/topics/orders", "/topics/orders/billing"}, "light", "dark")

	tb.width(1280)
	tb.open("/policies?q=orders")
	tb.button("Delete")
	tb.see("No queued message is discarded now.")
	tb.button("Delete policy")
	tb.see("Deleted policy orders/billing.")
	tb.until("only the other policy is listed", "document.querySelectorAll('tbody tr').length === 1")
}
