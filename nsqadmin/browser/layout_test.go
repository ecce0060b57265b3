package browser

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	"github.com/nsqio/go-nsq"
)

// The sizes of the first screen, in pixels.
const (
	laptopWidth, laptopHeight = 1280, 800
	phoneWidth, phoneHeight   = 390, 844
)

// A box is the position of an element in the window.
type box struct{ Left, Top, Right, Bottom float64 }

// boxes returns the positions of the visible elements that match a CSS selector.
func (tb *tab) boxes(selector string) []box {
	tb.t.Helper()
	return eval[[]box](tb, `[...document.querySelectorAll(`+quote(selector)+`)].filter(e => e.checkVisibility())
		.map(e => e.getBoundingClientRect()).map(r => ({Left: r.left, Top: r.top, Right: r.right, Bottom: r.bottom}))`)
}

// onFirstScreen checks that count visible elements match a CSS selector, and that each is wholly within
// the window. It returns their positions.
func (tb *tab) onFirstScreen(selector string, count int) []box {
	tb.t.Helper()
	boxes, window := tb.boxes(selector), eval[box](tb, "({Right: document.documentElement.clientWidth, Bottom: innerHeight - scrollY})")
	if len(boxes) != count {
		tb.t.Fatalf("%s at %v px shows %d of %s, want %d", tb.path(), window.Right, len(boxes), selector, count)
	}
	for _, b := range boxes {
		if b.Left < 0 || b.Right > window.Right || b.Bottom > window.Bottom {
			tb.t.Errorf("%s: %s is at %+v, outside the first screen of %v × %v px", tb.path(), selector, b, window.Right, window.Bottom)
		}
	}
	return boxes
}

// uncut checks that no table scrolls sideways, and that no number is wider than its cell.
func (tb *tab) uncut(table string) {
	tb.t.Helper()
	if cut := eval[[]string](tb, `[...document.querySelectorAll(`+quote(".scroll:has("+table+"), "+table+" .n")+`)]
		.filter(e => e.scrollWidth > e.clientWidth + 4 * e.matches('th')).map(e => e.scrollWidth + ' px in ' + e.clientWidth + ': ' + e.innerText.slice(0, 60))`); len(cut) > 0 {
		tb.t.Errorf("%s: %s is cut off: %q", tb.path(), table, cut)
	}
}

// freezeWhen waits for a JavaScript expression to be true, and stops the live updates at that moment.
func (tb *tab) freezeWhen(what, expression string) {
	tb.t.Helper()
	tb.until(what, "document.readyState === 'complete' && "+expression+" && !document.querySelector('#live').click()")
}

// shots saves a screenshot in each colour scheme.
func (tb *tab) shots(name string) {
	tb.t.Helper()
	for _, scheme := range []string{"dark", "light"} {
		tb.scheme(scheme)
		tb.shot(name + "-" + scheme)
	}
}

// troubledStack has six problems of two kinds, which are too few of a kind to be grouped, and notes.
func troubledStack(t *testing.T) *stack {
	t.Helper()
	needBrowser(t)
	s := newStack(t)
	s.post(s.Lookupds()[0], "/policy/set", `{"topic":"jobs.*","max_depth":10}`)
	s.post(s.Lookupds()[0], "/policy/set", `{"topic":"orders","max_attempts":5,"dead_letter_topic":"orders.dead"}`)
	s.awaitPolicy("orders.dead")
	s.channel("orders/archive", "orders/billing", "orders/search", "jobs.video/encoder", "jobs.mail/sender", "jobs.sms/sender", "clicks/stats", "clicks/export", "clicks/audit")
	s.consume("orders", "billing", func(*nsq.Message) error { return nil })
	s.consume("clicks", "stats", func(*nsq.Message) error { return nil })
	for _, p := range s.NSQDs() {
		s.post(p, "/channel/pause?topic=orders&channel=search", "")
		s.post(p, "/channel/pause?topic=jobs.sms&channel=sender", "")
	}
	s.publish("clicks", 50)
	s.publish("orders", 1200)
	s.traffic("orders", steady(20))
	for _, topic := range []string{"jobs.video", "jobs.mail", "jobs.sms"} {
		s.publish(topic, 10)
		s.traffic(topic, steady(10))
	}
	return s
}

func TestTableOfNSQDsFitsALaptopDuringAnOutage(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	s.channel("orders/billing")
	s.publish("orders", 50)
	tb := newTab(t, s.base)
	tb.do(chromedp.EmulateViewport(laptopWidth, laptopHeight))
	tb.open("/nodes")
	const table = "table[aria-label=nsqds]"
	tb.until("both nsqds respond", "document.body.innerText.split('responds in').length === 3")

	s.NSQDs()[0].Kill()
	tb.freezeWhen("an nsqd is gone", "document.querySelector('.stale .why')?.innerText.includes('holds undelivered messages')")
	eval[string](tb, "document.querySelector('"+table+" .name a').textContent = 'queue1.example.com:4151'")
	tb.shots("nsqds-outage-1280")
	tb.uncut(table)
}

func TestChecksProblemsAndTablesFitTheFirstScreen(t *testing.T) {
	s := troubledStack(t)
	tb := newTab(t, s.base)
	tb.do(chromedp.EmulateViewport(laptopWidth, laptopHeight))
	tb.open("/")
	const problems = "[data-key=problems] > li"
	tb.freezeWhen("there are six problems and a note", "document.querySelectorAll('"+problems+"').length >= 6 && document.querySelector('[data-key=notes]')")
	tb.shots("first-overview-1280")
	checks, cards := tb.onFirstScreen(".checks li", 5), tb.onFirstScreen(".card", 7)
	lines := tb.onFirstScreen(problems, len(tb.boxes(problems)))
	if checks[4].Bottom > cards[0].Top || cards[6].Bottom > lines[0].Top {
		t.Errorf("the checks are at %v, the rates at %v and the problems at %v; want them in this order", checks, cards, lines)
	}
	for _, line := range lines {
		if height := line.Bottom - line.Top; height > 36 {
			t.Errorf("a problem is %v px high, want one line", height)
		}
	}
	tb.see(fmt.Sprintf("Needs attention %d", len(lines)))
	tb.see(fmt.Sprintf("View all %d problems", len(lines)))

	for _, window := range [][2]int64{{laptopWidth, laptopHeight}, {phoneWidth, phoneHeight}} {
		tb.do(chromedp.EmulateViewport(window[0], window[1]))
		for _, page := range []struct {
			path, table string
			rows        int
		}{
			{"/topics/orders", "table[aria-label=Channels]", 3},
			{"/topics/orders/billing", "table[aria-label=Consumers]", 2},
			{"/topics", "table[aria-label=Topics]", 5},
			{"/channels", "table[aria-label=Channels]", 7},
		} {
			tb.open(page.path)
			tb.freezeWhen("the table is complete", fmt.Sprintf("document.querySelectorAll('%s tbody tr').length >= %d", page.table, page.rows))
			tb.shots(fmt.Sprintf("first-%s-%d", slug(page.path), window[0]))
			if window[0] == phoneWidth {
				page.rows = 1
				tb.onFirstScreen(page.table+" tbody tr:first-child .n", 5)
			}
			rows := tb.onFirstScreen(fmt.Sprintf("%s tbody tr:nth-child(-n+%d)", page.table, page.rows), page.rows)
			for _, chart := range tb.boxes(".chart") {
				if chart.Top < rows[0].Bottom {
					t.Errorf("%s at %d px has a chart above %s", page.path, window[0], page.table)
				}
			}
			tb.uncut(page.table)
			tb.audit(fmt.Sprint(window[0], " px"))
		}
	}
	tb.open("/")
	tb.freezeWhen("there are six problems", "document.querySelectorAll('"+problems+"').length >= 6")
	tb.shots("first-overview-390")
	tb.onFirstScreen(problems+":nth-child(-n+6)", 6)
	tb.audit("six problems")
	for _, width := range []int64{laptopWidth, phoneWidth} {
		tb.width(width)
		tb.open("/activity")
		tb.see("set policy orders")
		tb.shot(fmt.Sprint("activity-", width))
		tb.audit(fmt.Sprint(width, " px"))
	}
}

func TestProblemsComeFirstOnAPhoneAndExpandWithoutJavaScript(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	s.channel("orders/archive")
	s.publish("orders", 10)
	newReader(t, s.base).sees("/", "Channel orders / archive has messages and no consumer")
	const command = "nsqctl channel describe orders archive"
	tb := newTab(t, s.base)
	tb.open("/")
	tb.click("#needs summary")
	tb.see(command)
	s.publish("orders", 10)
	tb.see("40 messages")
	tb.see(command) // a live update leaves the problem expanded
	tb.audit("an expanded problem")
	tb.shots("problem-expanded-1280")

	if _, err := chromedp.Call(tb.ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}); err != nil {
		t.Fatal(err)
	}
	tb.width(phoneWidth)
	tb.open("/")
	tb.gone(command)
	tb.click("#needs summary")
	tb.see(command)
	for _, part := range []string{"b", ".evidence", ".since", ".advice", ".command code"} {
		if b := tb.boxes("#needs li " + part)[0]; b.Bottom > 700 || b.Right-b.Left < 220 {
			t.Errorf("the %s of the first problem is at %+v; want it wide and on the first screen", part, b)
		}
	}
	tb.onFirstScreen("#needs li:first-child > a", 2)
	tb.shot("problem-expanded-390")
}

func TestLongNamesCutNoColumnOfTheTopicAndChannelLists(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	topic, channel := strings.Repeat("wide_", 13)[:64], strings.Repeat("MW", 32)
	s.post(s.Lookupds()[0], "/policy/set", fmt.Sprintf(`{"topic":%q,"channel":%q,"max_depth":1000000}`, topic, channel))
	s.channel(topic+"/"+channel, topic+"/paused")
	s.post(s.NSQDs()[0], "/channel/pause?topic="+topic+"&channel=paused", "")
	s.publish(topic, 30000)
	newReader(t, s.base).sees("/topics", "120,000")
	tb := newTab(t, s.base)
	for _, width := range []int64{laptopWidth, phoneWidth} {
		tb.width(width)
		for _, path := range []string{"/topics?sort=-consumers", "/channels?sort=-consumers", "/topics/" + topic + "?sort=-consumers"} {
			tb.open(path)
			tb.see("no consumer")
			tb.uncut(".queues")
			tb.shot(fmt.Sprintf("long-%.12s-%d", slug(path), width))
		}
	}
}

func TestChannelListSortsAndFiltersBehindABasePath(t *testing.T) {
	needBrowser(t)
	s := newStack(t, "--base-path=/ops/nsq", "--admin-user=alice")
	s.fill()
	tb := newTab(t, s.base)
	listed := func(want string) {
		t.Helper()
		tb.until("the list starts with "+want, "[...document.querySelectorAll('tbody tr')].map(r => r.dataset.key).join(' ').startsWith("+quote(want)+")")
	}
	tb.open("/")
	tb.button("Channels")
	listed("clicks/stats empty.topic/reader orders/archive orders/billing temp#ephemeral/now#ephemeral")
	tb.button("Depth")
	listed("orders/archive orders/billing clicks/stats")
	tb.button("Delay")
	tb.until("the list is sorted by delay", "document.querySelector('[aria-sort=descending]')?.innerText === 'Delay' && document.querySelector('tbody tr').dataset.key.startsWith('orders/')")
	tb.press("/")
	tb.fill("#q", "temp")
	listed("temp#ephemeral/now#ephemeral")
	tb.button("temp#ephemeral/now#ephemeral")
	tb.see("Reporting 2 of 2 nsqds")
}
