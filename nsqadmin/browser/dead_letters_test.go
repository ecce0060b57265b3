package browser

import (
	"strings"
	"testing"

	"github.com/nsqio/go-nsq"
)

func TestDeadLettersAreInspectedReturnedAndDeleted(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	s.channel("orders/billing", "orders/email")
	s.post(s.Lookupds()[0], "/policy/set", `{"topic":"orders","max_attempts":1,"dead_letter_topic":"orders.dead"}`)
	for _, p := range s.NSQDs() {
		newReader(t, "http://"+p.HTTP).until("/policies", "has the policy", func(got *response) bool { return strings.Contains(got.text, "orders.dead") })
	}
	r := newReader(t, s.base)
	for _, channel := range []string{"billing", "email"} {
		s.consume("orders", channel, func(m *nsq.Message) error {
			m.RequeueWithoutBackoff(0)
			return nil
		})
	}
	s.publish("orders", 3)
	const list = "/dead-letters?topic=orders.dead"
	r.sees("/topics/orders.dead", "Depth 12")
	for _, p := range s.NSQDs() { // the consumers would fail the returned messages again
		s.post(p, "/channel/pause?topic=orders&channel=billing", "")
		s.post(p, "/channel/pause?topic=orders&channel=email", "")
	}

	tb := newTab(t, s.base)
	tb.open("/topics/orders.dead")
	tb.button("Inspect and return dead letters")
	tb.see("the oldest 12 of 12")
	tb.sweep("dead-letters", []string{list}, "light", "dark")

	tb.width(1280)
	tb.open(list + "&source=orders/email&contains=number%22:1")
	tb.click("[data-all]")
	tb.see("2 selected:")
	tb.button("Delete selected")
	tb.see("The dead letters from orders/email (2) are permanently removed.")
	tb.button("Delete")
	tb.see("Deleted 2 dead letters on 2 nsqds.")

	tb.open(list)
	tb.button("Return all 10")
	tb.see("Each message returns to its source: orders/billing (6) and orders/email (4).")
	tb.button("Return")
	tb.see("Returned 10 dead letters on 2 nsqds.")
	tb.see("There are no dead letters.")
	s.holds("orders", "billing", func(c channelStats) bool { return c.Depth == 3 })
	s.holds("orders", "email", func(c channelStats) bool { return c.Depth == 2 })
	r.sees("/activity", "redrove 10 dead letters of topic orders.dead")
}
