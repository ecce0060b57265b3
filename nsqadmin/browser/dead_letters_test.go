package browser

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nsqio/go-nsq"
)

// A badDeploy is a pair of consumers, of orders/billing and orders/email, that fail every message until
// they are fixed. Their policy sends the messages to orders.dead.
type badDeploy struct {
	*stack

	mu       sync.Mutex
	fixed    bool
	finished map[string]int // by channel and body, such as "email <b>order 1</b>"
}

// newBadDeploy returns when orders 1 to 3 of the first nsqd, and 4 to 6 of the second, have failed in both
// channels.
func newBadDeploy(t *testing.T, flags ...string) *badDeploy {
	t.Helper()
	needBrowser(t)
	d := &badDeploy{stack: newStack(t, flags...), finished: make(map[string]int)}
	d.channel("orders/billing", "orders/email")
	d.post(d.Lookupds()[0], "/policy/set", `{"topic":"orders","max_attempts":2,"dead_letter_topic":"orders.dead"}`)
	d.awaitPolicy("orders.dead")
	for _, channel := range []string{"billing", "email"} {
		d.consume("orders", channel, func(m *nsq.Message) error {
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.fixed {
				d.finished[channel+" "+string(m.Body)]++
			} else {
				m.RequeueWithoutBackoff(0)
			}
			return nil
		})
	}
	for i := range 6 {
		d.post(d.NSQDs()[i/3], "/pub?topic=orders", order(i+1))
	}
	newReader(t, d.base).sees("/topics/orders.dead", "Depth 12")
	return d
}

func order(number int) string { return fmt.Sprintf("<b>order %d</b>", number) }

func (d *badDeploy) fix() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fixed = true
}

// wantFinished waits until each channel has finished exactly the given orders, each once.
func (d *badDeploy) wantFinished(orders map[string][]int) {
	d.t.Helper()
	want := make(map[string]int)
	for channel, numbers := range orders {
		d.holds("orders", channel, func(c channelStats) bool { return c.Depth == 0 && c.InFlight == 0 })
		for _, n := range numbers {
			want[channel+" "+order(n)] = 1
		}
	}
	for end := time.Now().Add(waitTimeout); ; time.Sleep(pollInterval) {
		d.mu.Lock()
		got := maps.Clone(d.finished)
		d.mu.Unlock()
		if maps.Equal(got, want) {
			return
		}
		if time.Now().After(end) {
			d.t.Fatalf("the consumers finished %v, want %v", got, want)
		}
	}
}

// onDeadLetter clicks the control that matches a CSS selector on the dead letter of an order and channel.
func (tb *tab) onDeadLetter(channel string, number int, selector string) {
	tb.t.Helper()
	tb.until(fmt.Sprint("order ", number, " of ", channel, " is listed"), fmt.Sprintf(`document.readyState === 'complete' && [...document.querySelectorAll('article')].some(a =>
		a.querySelector('b').innerText === %s && a.querySelector('pre').innerText === %s && !a.querySelector(%s).click())`, quote("orders/"+channel), quote(order(number)), quote(selector)))
}

// confirm waits for a confirmation that states effect, presses its button, and waits for result.
func (tb *tab) confirm(effect, button, result string) {
	tb.t.Helper()
	tb.see(effect)
	tb.audit("a confirmation")
	tb.button(button)
	tb.see(result)
}

func TestDeadLettersOfABadDeployReturnToTheirChannelsExactlyOnce(t *testing.T) {
	for _, window := range [][2]int64{{laptopWidth, laptopHeight}, {phoneWidth, phoneHeight}} {
		t.Run(fmt.Sprint(window[0], "px"), func(t *testing.T) {
			d := newBadDeploy(t, "--base-path=/nsq")
			tb := newTab(t, d.base)
			tb.do(chromedp.EmulateViewport(window[0], window[1]))
			tb.open("/topics/orders.dead")
			tb.button("Inspect and return dead letters")
			tb.see("orders/billing attempts 6")
			tb.see("orders/email attempts 6")
			tb.see("failed after 2 attempts")
			tb.see(order(6))
			tb.shots(fmt.Sprint("dead-letters-", window[0]))
			tb.onFirstScreen(".sources tbody tr", 2)
			tb.uncut(".sources")
			tb.audit("dead letters")
			d.fix()

			tb.onDeadLetter("billing", 1, "[type=checkbox]") // the button of one message ignores the checkboxes
			tb.onDeadLetter("email", 1, "[name=redrive]")
			tb.confirm("Each message returns to its source: orders/email (1).", "Return", "Returned 1 dead letter")
			d.wantFinished(map[string][]int{"billing": nil, "email": {1}})
			tb.onDeadLetter("billing", 2, "[name=delete]")
			tb.confirm("The dead letters from orders/billing (1) are permanently removed.", "Delete", "Deleted 1 dead letter")

			tb.onDeadLetter("billing", 3, "[type=checkbox]")
			tb.onDeadLetter("email", 4, "[type=checkbox]")
			tb.see("2 selected:")
			tb.button("Return selected")
			tb.confirm("Each message returns to its source: orders/billing (1) and orders/email (1).", "Return", "Returned 2 dead letters on 2 nsqds.")

			tb.fill("[name=contains]", "order 5")
			tb.button("Filter")
			tb.see("Messages 2")
			tb.click("[data-all]")
			tb.button("Delete selected")
			tb.confirm("The dead letters from orders/billing (1) and orders/email (1) are permanently removed.", "Delete", "Deleted 2 dead letters")
			tb.see("No dead letter matches the filter.")
			tb.button("Clear the filter")

			tb.button("orders/billing")
			tb.button("Return all 3")
			tb.confirm("Each message returns to its source: orders/billing (3).", "Return", "Returned 3 dead letters on 2 nsqds.")
			tb.button("Clear the filter")
			tb.onDeadLetter("email", 6, "[name=redrive]")
			tb.confirm("orders/email (1).", "Return", "Returned 1 dead letter")
			tb.button("Delete all 2")
			tb.confirm("The dead letters from orders/email (2) are permanently removed.", "Delete", "Deleted 2 dead letters")
			tb.see("There are no dead letters.")
			d.wantFinished(map[string][]int{"billing": {1, 3, 4, 6}, "email": {1, 4, 6}})
			newReader(t, d.base).sees("/activity", "redrove 3 dead letters of topic orders.dead")
		})
	}
}

// A paused topic keeps new dead letters in its own queue, and its channel has the earlier ones.
func TestDeadLettersInATopicAndItsChannelAreDownloadedAndReturned(t *testing.T) {
	d := newBadDeploy(t)
	d.channel("orders.dead/kept")
	d.holds("orders.dead", "kept", func(c channelStats) bool { return c.Depth == 6 })
	d.post(d.NSQDs()[0], "/topic/pause?topic=orders.dead", "")
	d.post(d.NSQDs()[0], "/pub?topic=orders", order(7))
	const list = "/dead-letters?topic=orders.dead"
	r := newReader(t, d.base)
	r.sees(list, "Return all 14")
	d.fix()

	tb := newTab(t, d.base)
	tb.sweep("dead-letters", []string{list}, "light", "dark")
	links := eval[[]string](tb, "[...document.querySelectorAll('article a')].map(a => a.getAttribute('href'))")
	if len(links) != 14 {
		t.Errorf("%d dead letters can be downloaded, want 14", len(links))
	}
	for _, link := range links {
		if got := r.get(link); got.status != http.StatusOK || !strings.HasPrefix(got.text, "<b>order ") {
			t.Errorf("%s returns %d %.80q, want the body", link, got.status, got.text)
		}
	}
	tb.button("Return all 14")
	tb.confirm("Each message returns to its source: orders/billing (7) and orders/email (7).", "Return", "Returned 14 dead letters on 2 nsqds.")
	all := []int{1, 2, 3, 4, 5, 6, 7}
	d.wantFinished(map[string][]int{"billing": all, "email": all})
}
