package browser

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"
	"github.com/nsqio/go-nsq"
)

// slug converts a path to a file name.
func slug(path string) string {
	plain, err := url.PathUnescape(strings.Trim(path, "/"))
	if err != nil || plain == "" {
		return "overview"
	}
	return strings.NewReplacer("/", "-", ":", "-", "#", "", "?", "-", "=", "-", "&", "-", "long-", "", "wide_", "").Replace(plain)
}

// sweep audits each page at desktop and phone widths, in each colour scheme.
func (tb *tab) sweep(name string, paths []string, schemes ...string) {
	tb.t.Helper()
	for _, path := range paths {
		tb.width(1280)
		tb.open(path)
		tb.until("there is a heading", "document.querySelector('h1').innerText !== ''")
		if over := eval[[]string](tb, `[...document.querySelectorAll('.scroll')].filter(e => e.scrollWidth > e.clientWidth).map(e => e.scrollWidth + ' px in ' + e.clientWidth + ': ' + e.innerText.slice(0, 80))`); len(over) > 0 {
			tb.t.Errorf("%s has tables that overflow: %q", path, over)
		}
		for _, width := range []int64{1280, 390} {
			tb.width(width)
			if wide := eval[[]string](tb, `[...document.querySelectorAll('td > a, td > b')].filter(e => e.offsetWidth > (innerWidth > 760 && e.matches('.queues .name > a') ? 480 : 260)).map(e => e.offsetWidth + ' px: ' + e.innerText)`); len(wide) > 0 {
				tb.t.Errorf("%s at %d px has names wider than 260 px, or than 480 px in a wide list of queues: %q", path, width, wide)
			}
			for _, scheme := range schemes {
				tb.scheme(scheme)
				tb.audit(fmt.Sprintf("%s, %d px", scheme, width))
				if scheme == schemes[0] {
					tb.shot(fmt.Sprintf("%s-%s-%s-%d", name, slug(path), scheme, width))
				}
				if dark := eval[bool](tb, "(c => c.match(/[\\d.]+/g).slice(0, 3).every(v => v < 80))(getComputedStyle(document.body).backgroundColor)"); dark != (scheme == "dark") {
					tb.t.Errorf("%s, %s scheme: dark background is %v", path, scheme, dark)
				}
			}
		}
		tb.width(360) // the narrowest phones
		tb.audit("360 px")
	}
}

func TestEveryPagePassesTheAuditInEachSchemeAndWidth(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.open("/topics")
	tb.see("orders")
	tb.sweep("page", append(pagePaths(s, "orders", "archive"), append(confirmationPaths(s, "orders", "archive"), "/waiting?topic=lonely", "/topics/lonely?tab=messages", "/topics/clicks/stats")...), "light", "dark")
}

func TestSearchFiltersWhileTyping(t *testing.T) {
	_, tb := openFilledStack(t)
	tb.open("/topics")
	tb.see("clicks")
	tb.stay()
	listed := func(want string) {
		t.Helper()
		tb.until("the list shows "+want, "[...document.querySelectorAll('tbody tr')].map(r => r.dataset.key).join(' ') === "+quote(want))
	}
	tb.press("/", "o", "r", "d")
	listed("orders")
	tb.until("the URL contains the filter", "location.search.includes('q=ord')")
	tb.press(kb.Backspace, kb.Backspace, kb.Backspace)
	listed("clicks empty.topic lonely orders temp#ephemeral")
	tb.fill("#q", "/^(lone|cli)/")
	listed("clicks lonely")
	tb.fill("#q", "/(/")
	tb.see("Invalid regular expression")
	tb.stayed()
}

func TestPauseAndUnpauseAChannel(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.open("/topics/orders/billing")
	tb.button("Pause")
	tb.see("Paused channel orders / billing on 2 nsqds.")
	s.holds("orders", "billing", func(c channelStats) bool { return c.Paused })
	tb.shot("channel-paused")
	tb.button("Unpause")
	tb.see("Unpaused channel orders / billing on 2 nsqds.")
	s.holds("orders", "billing", func(c channelStats) bool { return !c.Paused })
}

func TestEmptyPreviewsItsEffectAndFocusesCancel(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.open("/topics/orders/archive")
	tb.fact("Depth", "240")
	tb.button("Empty")
	tb.see("Drops 240 messages on 2 nsqds")
	tb.until("Cancel has the focus", "document.activeElement.innerText.trim() === 'Cancel'")
	tb.audit("confirmation dialog")
	tb.shot("confirm-empty")
	tb.press(kb.Enter)
	tb.gone("Drops 240")
	s.holds("orders", "archive", func(c channelStats) bool { return c.Depth == 120 })
	tb.button("Empty")
	tb.see("Drops 240 messages on 2 nsqds")
	tb.press(kb.Escape)
	tb.gone("Drops 240")
	tb.button("Empty")
	tb.see("Drops 240 messages on 2 nsqds")
	tb.button("Empty")
	tb.see("Emptied channel orders / archive on 2 nsqds.")
	s.holds("orders", "archive", func(c channelStats) bool { return c.Depth == 0 })
	tb.open("/activity")
	tb.see("emptied channel archive of topic orders")
	tb.shot("activity")
}

func TestDeleteRequiresTypingTheName(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.open("/topics/lonely")
	tb.button("Delete")
	tb.see("Type lonely to confirm")
	tb.fill("dialog input[name=typed]", "lonel")
	tb.until("the button is disabled", "document.querySelector('dialog button.danger').disabled")
	tb.fill("dialog input[name=typed]", "lonely")
	tb.shot("confirm-delete")
	tb.button("Delete")
	tb.see("Deleted topic lonely")
	tb.until("only the other topics are listed", "document.querySelector('tr[data-key=orders]') && !document.querySelector('tr[data-key=lonely]')")
	for _, p := range s.NSQDs() {
		answer, err := s.Ask(t.Context(), p, "GET", "/stats?format=json&topic=lonely")
		if err != nil || strings.Contains(string(answer.Body), "lonely") {
			t.Errorf("%s still has the topic: %s, %v", p.Name, answer.Body, err)
		}
	}
	tb.expect("404")
	tb.open("/topics/lonely")
	tb.see("There is no topic called lonely.")
	tb.shot("not-found")
}

func TestBulkActionAppliesToSelectedTopics(t *testing.T) {
	_, tb := openFilledStack(t)
	tb.open("/topics")
	tb.see("orders")
	tb.button("Delete")
	tb.see("No topic is selected.")
	tb.button("All 5")
	tb.see("Delete 5 topics?")
	tb.button("Cancel")
	tb.gone("Delete 5 topics?")
	tb.click("tr[data-key=orders] input[type=checkbox]")
	tb.click("tr[data-key=clicks] input[type=checkbox]")
	tb.see("2 selected:")
	tb.button("Pause")
	tb.see("Pause 2 topics?")
	tb.button("Pause 2 topics")
	tb.see("Paused 2 topics.")
	tb.until("both are paused", "['orders', 'clicks'].every(t => document.querySelector(`tr[data-key=${t}] .name`).innerText.toLowerCase().includes('paused'))")
	tb.shot("topics-paused")
}

func TestTombstoneOneNode(t *testing.T) {
	s, tb := openFilledStack(t)
	node := s.NSQDs()[1]
	tb.open("/topics/orders")
	tb.see(node.HTTP)
	row := fmt.Sprintf("tr[data-key=%q]", node.HTTP)
	tb.click(row + " .do summary")
	tb.button("Tombstone")
	tb.see("Tombstone topic orders on nsqd " + node.HTTP + "?")
	tb.shot("confirm-tombstone")
	tb.button("Tombstone")
	tb.see("Tombstoned topic orders on " + node.HTTP)
	for _, l := range s.Lookupds() {
		for end := time.Now().Add(waitTimeout); ; time.Sleep(pollInterval) {
			listed, err := s.Producers(t.Context(), l, "/lookup?topic=orders&consistent=true")
			if err != nil && time.Now().Before(end) {
				continue // an election
			}
			if err != nil || len(listed) != 1 || listed[node.TCP] {
				t.Errorf("%s lists %v for orders, %v; want only the other nsqd", l.Name, listed, err)
			}
			break
		}
	}
}

func TestPublishAndPeek(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.open("/topics/orders?tab=messages")
	tb.fill("textarea[name=body]", `{"hello":"<script>alert(1)</script>"}`)
	tb.fill("input[name=times]", "4")
	tb.button("Publish")
	tb.see("Published")
	tb.open("/topics/orders/archive")
	tb.fact("Depth", "244")
	s.traffic("orders", steady(20))
	tb.open("/topics/orders?tab=messages")
	tb.button("Peek for 3 s")
	tb.see("seen in 3 s")
	tb.see(`"order": 4711`)
	tb.audit("messages")
	tb.shot("peek")
	if depth := eval[int](tb, "document.querySelectorAll('article.message').length"); depth < 1 || depth > 10 {
		t.Errorf("%d messages shown, want 1 to 10", depth)
	}
	tb.until("a reload peeks again", "location.search.includes('peek=1')")
	tb.gone("nsqadmin-peek") // the peek's channel is removed
}

func TestLongNamesDoNotWidenTables(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	long := func(word string) string { return strings.Repeat(word, 64)[:64] }
	topic, channel := long("long-"), long("wide_")
	s.channel(topic+"/"+channel, topic+"/"+long("read_"))
	s.consume(topic, long("read_"), func(*nsq.Message) error { return nil })
	s.post(s.Lookupds()[0], "/topic/create?topic="+long("idle-"), "")
	s.post(s.Lookupds()[0], "/channel/create?topic="+long("idle-")+"&channel="+channel, "")
	s.traffic(topic, steady(50))
	newReader(t, s.base).sees("/topics/"+topic+"/"+channel, "Reporting 2 of 2 nsqds")
	tb := newTab(t, s.base)
	tb.open("/topics/" + topic + "/" + channel)
	tb.button("Pause")
	tb.see("Paused channel " + topic)
	tb.audit("after a pause")
	tb.button("Unpause")
	tb.see("Unpaused channel " + topic)
	newReader(t, s.base).sees("/", "Channel "+topic+" / "+channel+" has messages and no consumer")
	tb.sweep("long-names", append(pagePaths(s, topic, channel), confirmationPaths(s, topic, channel)...), "light")
}

func TestThemeChoicePersists(t *testing.T) {
	_, tb := openFilledStack(t)
	background := func() string { return eval[string](tb, "getComputedStyle(document.body).backgroundColor") }
	tb.scheme("light")
	tb.open("/")
	light := background()
	tb.click("#theme button")
	tb.until("it is dark", "getComputedStyle(document.body).backgroundColor !== "+quote(light))
	dark := background()
	tb.open("/nodes")
	if got := background(); got != dark {
		t.Errorf("the next page is %s, want %s as chosen", got, dark)
	}
	tb.audit("dark by choice on a light system")
	tb.scheme("dark")
	tb.click("#theme button")
	tb.until("it is light", "getComputedStyle(document.body).backgroundColor === "+quote(light))
	tb.audit("light by choice on a dark system")
}

func TestHTMLInNamesIsEscaped(t *testing.T) {
	s, tb := openFilledStack(t)
	tb.expect("404")
	for _, path := range []string{
		"/topics/%3Cimg%20src%3Dx%20onerror%3Dalert(1)%3E", "/topics/orders/%22%3E%3Cscript%3Ealert(1)%3C%2Fscript%3E",
		"/topics?q=%3Cscript%3Ealert(1)%3C%2Fscript%3E", "/nodes/%3Cb%3E", "/%3Csvg%20onload%3Dalert(1)%3E",
	} {
		tb.open(path)
		tb.until("there is a heading", "document.querySelector('h1') !== null")
		if n := eval[int](tb, "document.querySelectorAll('main img, main b > script, main script').length"); n != 0 {
			t.Errorf("%s: %d injected elements, want 0", path, n)
		}
	}
	// A consumer chooses its own client ID and user agent.
	cfg := nsq.NewConfig()
	cfg.ClientID, cfg.UserAgent = "<script>alert(1)</script>", `"><img src=x onerror=alert(1)>`
	cfg.Logger = nil
	consumer, err := nsq.NewConsumer("orders", "billing", cfg)
	if err != nil {
		t.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	if err := consumer.ConnectToNSQD(s.NSQDs()[0].TCP); err != nil {
		t.Fatal(err)
	}
	defer func() { consumer.Stop(); <-consumer.StopChan }()
	tb.open("/topics/orders/billing")
	tb.see(cfg.UserAgent)
	tb.shot("names-of-html")
}
