package browser

import "testing"

func TestRegistryOnlyChannelIsShownAndDeleted(t *testing.T) {
	needBrowser(t)
	s := newStack(t)
	s.channel("orders/billing", "orders/legacy")
	r := newReader(t, s.base)
	r.sees("/topics/orders", "legacy")
	for _, nsqd := range s.NSQDs() {
		s.post(nsqd, "/channel/delete?topic=orders&channel=legacy", "")
	}
	const note = "Channel orders / legacy is in the registry, but not on any nsqd."
	r.sees("/topics/orders/legacy", note)

	tb := newTab(t, s.base)
	tb.open("/topics/orders")
	tb.see("not on any nsqd")
	tb.shot("registry-only-topic")
	tb.sweep("registry-only", []string{"/topics/orders/legacy", "/lookup"}, "light")
	tb.width(1280)
	tb.open("/lookup")
	tb.see("orders / legacy")
	tb.button("Delete")
	tb.see("The queue exists on no nsqd")
	tb.shot("registry-only-confirm")
	tb.fill("dialog input[name=typed]", "legacy")
	tb.button("Delete")
	tb.see("Inactive topics")
	tb.gone("Inactive channels")
}
